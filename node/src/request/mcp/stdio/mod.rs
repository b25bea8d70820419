//! Runs the stdio MCP servers that are listed in `mcpServers` files. [`bridge`] exposes each one over HTTP, so that it
//! is reached like any other MCP server.

mod bridge;
mod process;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use tokio::task::JoinHandle;

use crate::config::mcp_servers::{McpServersFile, Program};
use crate::config::read_files_as_is;

/// Interval between reads of the files.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Starts and stops stdio servers to match the files. Never returns.
pub(crate) async fn run(files: Vec<PathBuf>) {
    let mut running: BTreeMap<Program, JoinHandle<()>> = BTreeMap::new();
    loop {
        let mut wanted = Vec::new();
        for file in read_files_as_is(&files) {
            let parsed = file.text.ok().and_then(|text| McpServersFile::parse(&text));
            wanted.extend(parsed.into_iter().flat_map(|parsed| parsed.programs()));
        }
        for (_, task) in running.extract_if(.., |program, _| !wanted.contains(program)) {
            task.abort(); // This also kills the process.
        }
        for program in wanted {
            running.entry(program.clone()).or_insert_with(|| tokio::spawn(bridge::serve(program)));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
