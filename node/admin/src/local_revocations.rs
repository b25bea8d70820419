//! A local revocation disables a key on the reachable nodes while the leader cannot commit its deletion. This module
//! spreads such revocations, commits them when the leader is reachable, and drops them once their keys are deleted. A
//! node without revocations sends nothing.
//!
//! Every node that has a revocation tries to commit it, because any of them may be lost. Only the first write succeeds.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use http::StatusCode;
use tokio::runtime::Handle;
use tollgate_config::revocation::Revocation;
use tollgate_pipeline::state::gateway::Gateway;
use tollgate_runtime::clock;

use crate::revocation::peers;
use crate::{Admin, keys};

const INTERVAL: Duration = Duration::from_secs(1);
/// The delay before the next attempt to delete a key whose deletion was rejected.
const REJECTED_RETRY_DELAY: Duration = Duration::from_mins(1);

/// Never returns. Blocks, so it needs its own thread.
pub(crate) fn run(admin: &Admin, runtime: &Handle) {
    let Gateway { member, config, .. } = &*admin.gateway;
    // When to retry each rejected deletion, by the hash of its key.
    let mut retry_at: BTreeMap<String, Instant> = BTreeMap::new();
    loop {
        std::thread::sleep(INTERVAL);
        if let Err(error) = config.revocations.remove(|one| peers::is_obsolete(&config.latest(), one)) {
            tracing::warn!("cannot drop the revocations of deleted keys: {error}");
        }
        let mut pending = config.revocations.all();
        if pending.is_empty() {
            continue;
        }
        runtime.block_on(peers::exchange(member, config));
        // The leader is still unreachable, so nothing can be committed.
        if member.partition_reason().is_some() {
            continue;
        }
        retry_at.retain(|_, at| *at > Instant::now());
        pending.retain(|revocation| !retry_at.contains_key(&revocation.hash));
        for revocation in pending {
            match commit(admin, runtime, &revocation) {
                Outcome::Deleted => {}
                Outcome::Rejected => {
                    _ = retry_at.insert(revocation.hash, Instant::now() + REJECTED_RETRY_DELAY);
                }
                Outcome::Failed => break,
            }
        }
    }
}

enum Outcome {
    Deleted,
    /// The resources that would delete the key are invalid.
    Rejected,
    /// The leader is unreachable, or the configuration has changed.
    Failed,
}

/// Deletes the revoked key from its Consumer.
fn commit(admin: &Admin, runtime: &Handle, revocation: &Revocation) -> Outcome {
    let active = admin.gateway.config.latest();
    let Some(record) = active.snapshot.consumers.by_hash(&revocation.hash) else {
        return Outcome::Deleted; // Or this node lags and does not know the key yet.
    };
    // The deletion names the key. In any later revision, that name may belong to a new key.
    match runtime.block_on(keys::delete(admin, record, active.view.revision, &author(revocation))) {
        Ok(_) => {
            tracing::info!(key = %record.key, "deleted a key that was revoked during a partition");
            Outcome::Deleted
        }
        Err(error) if error.has_status(StatusCode::UNPROCESSABLE_ENTITY) => {
            let reason = error.message.replace('\n', " ");
            tracing::warn!(key = %record.key, %reason, "a revoked key stays disabled: remove it from its Consumer");
            Outcome::Rejected
        }
        Err(_) => Outcome::Failed,
    }
}

fn author(Revocation { by, node, at_ms, .. }: &Revocation) -> String {
    format!("{by} (on node {node} at {}, during a partition)", clock::format_time(*at_ms))
}
