//! Recovers the usage that an ended regional group never reported to the global ledger, and only then deletes this
//! node's copy of the group. The unreported ledger rows are in two places, so there are two steps:
//!
//! 1. One former voter submits the rows in the group's Raft log. Before that, it *lists the sessions*: it publishes the
//!    number of the last batch that the group received from each node's wallet.
//! 2. Every node waits for that list, and submits the rows in its own journals that came after its listed batch.
//!
//! Every step can be repeated, so a restart starts again. See [`tollgate_ratelimit::quota_state::regions::EndedGroup`].
//!
//! A group is identified by a `SessionId`. `setup.global` is this node's replica of the cluster-wide state.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::{fs, io};

use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tollgate_ratelimit::journal::BootId;
use tollgate_ratelimit::quota_state::command::{NodeId, SessionId};
use tollgate_ratelimit::quota_state::limits::MAX_BATCH_ROWS;
use tollgate_ratelimit::quota_state::regions::{EndedGroup, RegionCommand};
use tollgate_ratelimit::{Outcome, Row, RowKey};

use super::{LocalGroup, POLL_INTERVAL, Setup};
use crate::consensus::Consensus;
use crate::state::State;
use crate::transport::Handlers;
use crate::wallet::{unreported_rows, write_until_applied};

/// Recovers the rows of a group, and removes its directory. `stopped` is the group if it ran in this process.
pub(super) async fn run(setup: Arc<Setup>, group: SessionId, stopped: Option<Arc<LocalGroup>>) {
    if let Some(wallet) = stopped.as_ref().and_then(|stopped| stopped.wallet.get()) {
        let has_running_requests = || {
            let (_admitted, open) = wallet.leases().reservations();
            open > 0
        };
        while has_running_requests() {
            sleep(POLL_INTERVAL).await; // Running requests still write their usage to the journal.
        }
    }
    let directory = setup.directory(group);
    let recovered = async {
        recover_log(&setup, group, stopped).await?;
        recover_journals(&setup, group).await?;
        fs::remove_dir_all(&directory)
    };
    match Box::pin(recovered).await {
        Ok(()) => tracing::info!(group = group.0, "the regional group has ended"),
        // The directory is already gone, so there is nothing to recover.
        Err(_) if !directory.exists() => {}
        Err(error) => tracing::error!(
            group = group.0,
            "cannot recover the usage of an ended regional group from {}: {error}; this is tried again at the next start",
            directory.display()
        ),
    }
}

/// If this node was a voter, lists the group's sessions and submits the rows in its log.
async fn recover_log(setup: &Setup, group: SessionId, stopped: Option<Arc<LocalGroup>>) -> io::Result<()> {
    let by = NodeId(setup.peers.local_id());
    // This node has work only if it was a voter, and no other voter has listed the sessions.
    let is_ours =
        |ended: &EndedGroup| ended.voters.contains(&by) && ended.listed_by.is_none_or(|node| node == by);
    let Some(ended) = ended_group(setup, group).filter(is_ours) else { return Ok(()) };

    let state = match stopped {
        Some(stopped) => stopped.consensus.final_state().await,
        None => read_log(setup, group).await,
    };
    // `local_copy` is the group's quota state according to this node's log. `ended.reports` is the number of its
    // reports that the global state has applied, so the unreported rows are those that came after them.
    let local_copy = state.as_ref().ok().map(State::quota);
    let from_log = local_copy.and_then(|quota_state| {
        let rows = quota_state.borrower()?.unreported_rows(ended.reports)?;
        Some((rows, quota_state.last_sequences()))
    });

    // The other nodes wait for the list, so an empty one is sent if the log is unreadable or out of date.
    let (rows, sessions) = from_log.unwrap_or_else(|| (Vec::new(), BTreeMap::new()));
    write_until_applied(&setup.global_forward, RegionCommand::ListSessions { group, by, sessions }.into())
        .await;
    // Several voters may have sent a list. Only the one whose list was accepted submits its rows.
    if wait_for_list(setup, group).await.is_some_and(|ended| ended.listed_by == Some(by)) {
        let chunks = rows.chunks(MAX_BATCH_ROWS).map(<[_]>::to_vec).collect();
        submit(setup, group, None, chunks).await?;
    }
    // An unreadable log is still an error, which keeps the directory.
    state.map(drop)
}

/// Replays this node's log of a group that does not run in this process.
async fn read_log(setup: &Setup, group: SessionId) -> io::Result<State> {
    let name = setup.identity.lock().name();
    let peers = setup.peers.for_group(group.0);
    let directory = setup.directory(group);
    // The group is opened only to read its log, so its RPC handlers are never served.
    let mut unused = Handlers::default();
    let consensus = Consensus::open(&directory, (name, &setup.member), peers, &mut unused)
        .await
        .map_err(io::Error::other)?;
    consensus.stop().await;
    consensus.final_state().await
}

/// Submits the rows in this node's journals that the group had not received.
async fn recover_journals(setup: &Setup, group: SessionId) -> io::Result<()> {
    let Some(EndedGroup { sessions, .. }) = wait_for_list(setup, group).await else { return Ok(()) };
    let directory = setup.directory(group);
    // The machine's boot ID tells the replay whether a reboot may have lost unflushed records.
    let boot = BootId(setup.identity.lock().boot_id());
    let journals = spawn_blocking(move || unreported_rows(&directory, boot, &sessions))
        .await
        .map_err(io::Error::other)??;
    for (session, chunks) in journals {
        submit(setup, group, Some(session), chunks).await?;
    }
    Ok(())
}

/// Waits until the group's sessions are listed, or no voter is left to list them. Returns `None` if the global state
/// has no record of the group.
async fn wait_for_list(setup: &Setup, group: SessionId) -> Option<EndedGroup> {
    loop {
        let ended = ended_group(setup, group)?;
        let is_registered =
            |voter: &NodeId| setup.global.with_state(|state| state.nodes().node(voter.0).is_some());
        if ended.listed_by.is_some() || !ended.voters.iter().any(is_registered) {
            return Some(ended);
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Submits rows in numbered chunks. `source` is the session whose journal they are from, or `None` for the group's log.
async fn submit(
    setup: &Setup,
    group: SessionId,
    source: Option<SessionId>,
    chunks: Vec<Vec<(RowKey, Row)>>,
) -> io::Result<()> {
    for (chunk, rows) in (0..).zip(chunks) {
        let count = rows.len();
        let command = RegionCommand::RecoverRows { group, source, chunk, rows };
        if let Outcome::Rejected(rejected) = write_until_applied(&setup.global_forward, command.into()).await
        {
            return Err(io::Error::other(rejected));
        }
        tracing::info!(
            group = group.0,
            rows = count,
            "recovered usage that an ended regional group had not reported"
        );
    }
    Ok(())
}

/// The global quota state's record of an ended group.
fn ended_group(setup: &Setup, group: SessionId) -> Option<EndedGroup> {
    setup.global.with_state(|state| state.quota().ended_group(group).cloned())
}
