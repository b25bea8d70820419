//! Servers of tools as other programs list them: `mcpServers`, JSON that most agents read. It stands for manifests; programs that
//! it names run here, and are reached like any server ([`bridge`]).

mod bridge;
mod process;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use tokio::task::JoinHandle;

use crate::config::mcp_servers::{Listed, Program};
use crate::config::read_files_as_is;

/// How often the files are looked at.
const LOOK: Duration = Duration::from_secs(2);

/// Runs the programs that these files name, as long as they name them. It never ends by itself.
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
                task.abort(); // Its process ends with it.
            }
            stays
        });
        for program in wanted {
            running.entry(program.clone()).or_insert_with(|| tokio::spawn(bridge::serve(program)));
        }
        tokio::time::sleep(LOOK).await;
    }
}
