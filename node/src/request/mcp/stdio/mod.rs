//! Runs the stdio MCP servers that are listed in `mcpServers` files. [`bridge`] exposes each one over HTTP, so that it
//! is reached like any other MCP server.

mod bridge;
mod process;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use tokio::task::JoinHandle;

use crate::config::mcp_servers::{Listed, Program};
use crate::config::read_files_as_is;

/// Interval between reads of the files.
const LOOK: Duration = Duration::from_secs(2);

/// Starts and stops stdio servers to match the files. Never returns.
pub(crate) async fn run(files: Vec<PathBuf>) {
    let mut running: BTreeMap<Program, JoinHandle<()>> = BTreeMap::new();
    loop {
        let mut wanted = Vec::new();
        for file in read_files_as_is(&files) {
            let listed = file.text.ok().and_then(|text| Listed::read(&text));
            wanted.extend(listed.into_iter().flat_map(|listed| listed.programs()));
        }
        running.retain(|program, task| {
            let stays = wanted.contains(program);
            if !stays {
                task.abort(); // This also kills the process.
            }
            stays
        });
        for program in wanted {
            running.entry(program.clone()).or_insert_with(|| tokio::spawn(bridge::serve(program)));
        }
        tokio::time::sleep(LOOK).await;
    }
}
