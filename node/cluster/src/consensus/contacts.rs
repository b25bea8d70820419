//! Keeps the addresses of a group's voters in a file beside the Raft log. A node whose log is unusable needs them to
//! report its journal. The file is only a hint: mutual TLS confirms each address.

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use openraft::Raft;
use openraft::async_runtime::WatchReceiver;
use tokio::task::spawn_blocking;
use tollgate_runtime::ticks::next_tick;

use crate::raft::forward::Forward;
use crate::raft::state_machine::StateMachine;
use crate::raft::types::{Member, Types};

const FILE: &str = "contacts";
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Other nodes that can say who leads a group, by ID.
pub(crate) type Contacts = BTreeMap<u64, Member>;

/// Reads the contacts in a group's directory. A missing or damaged file has none.
pub(crate) fn load(directory: &Path) -> Contacts {
    let bytes = fs::read(directory.join(FILE)).unwrap_or_default();
    postcard::from_bytes(&bytes).unwrap_or_default()
}

/// Rewrites the file whenever the voters change. A node that uses a regional group without being a member knows only
/// its leader.
pub(super) async fn keep_current(directory: PathBuf, raft: Raft<Types, StateMachine>, forward: Forward) {
    let mut stored = Contacts::new();
    loop {
        let (local_id, members) = {
            let metrics = raft.metrics();
            let metrics = metrics.borrow_watched();
            (metrics.id, Arc::clone(&metrics.membership_config))
        };
        let voters = members.voter_ids().filter_map(|node| Some((node, members.get_node(&node)?.clone())));
        let mut contacts: Contacts = voters.collect();
        contacts.extend(forward.known_leader().map(|leader| (leader.node, leader.member)));
        contacts.remove(&local_id);

        if !contacts.is_empty() && contacts != stored {
            let directory = directory.clone();
            let bytes = postcard::to_vec(&contacts).expect("postcard can serialize members");
            // A failed write is repeated in the next pass. Readiness reports a failing disk.
            if let Ok(Ok(())) = spawn_blocking(move || replace(&directory, &bytes)).await {
                stored = contacts;
            }
        }
        next_tick(POLL_INTERVAL).await;
    }
}

fn replace(directory: &Path, bytes: &[u8]) -> io::Result<()> {
    let draft = directory.join(FILE).with_extension("new");
    let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&draft)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(&draft, directory.join(FILE))
}
