//! Clients of the Raft simulator that compete to refresh one user's grant for an MCP server, and the user who connects
//! and disconnects meanwhile. A refresh token is a number, and the provider must see each at most once.
//!
//! The functions that return an `Option` return `None` once the run has found a violation.

use std::sync::Arc;

use tollgate_cluster::state::ciphertext::Ciphertext;
use tollgate_cluster::state::mcp_grants::{Claim, GrantChange, GrantKey, StoredGrant};
use tollgate_cluster::state::{Applied, Proposal};
use tollgate_ratelimit::time::Timestamp;

use super::client::propose;
use super::world::{World, sleep};
use crate::properties::Violation;

const KEY: GrantKey = GrantKey { owner: [1; 16], server: [1; 16] };

/// Refreshes the grant until the run ends. Now and then, it plays the user.
pub(super) async fn run(world: World) {
    while world.is_open() {
        sleep(world.with_rng(|rng| rng.delay_ms(300))).await;
        if step(&world).await.is_none() {
            return;
        }
    }
}

async fn step(world: &World) -> Option<()> {
    let draw = world.with_rng(|rng| rng.below(10));
    match read(world) {
        Some(grant) if draw == 0 => {
            change(world, GrantChange::Delete { version: grant.version }).await.map(drop)
        }
        // This also tries a claimed grant, which a node with an outdated replica would do.
        Some(grant) if draw > 2 => refresh(world, &grant).await,
        // A `Put` is never repeated. If its outcome is unknown, the user connects again and gets a new token.
        Some(_) | None => {
            let put = |_| Proposal::McpGrant(KEY, Box::new(GrantChange::Put(issue(world))));
            propose(world, put).await.map(drop)
        }
    }
}

async fn refresh(world: &World, grant: &StoredGrant) -> Option<()> {
    let id = world.with_rng(|rng| rng.below(u64::MAX));
    let claim = Claim { id, at: Timestamp(0) };
    if !change(world, GrantChange::Claim { version: grant.version, claim }).await? {
        return Some(());
    }

    let draw = world.with_rng(|rng| rng.below(10));
    let is_unreachable = draw < 2;
    if is_unreachable {
        return change(world, GrantChange::Finish { claim: id, content: grant.content.clone() })
            .await
            .map(drop);
    }
    if !world.with(|world| world.truth.spent_tokens.insert(grant.content.0.clone())) {
        world.fail(Violation::new("a refresh token is spent once", format!("{:?}", grant.content.0)));
    }
    world.with(|world| world.stats.refreshes += 1);
    sleep(world.with_rng(|rng| rng.delay_ms(200))).await;
    let is_lost = draw == 2;
    if is_lost {
        return Some(());
    }
    change(world, GrantChange::Finish { claim: id, content: issue(world) }).await.map(drop)
}

/// The grant on a random node, whose replica may be outdated.
fn read(world: &World) -> Option<Arc<StoredGrant>> {
    let running = world.all_running();
    if running.is_empty() {
        return None;
    }
    let (_, node) = &running[world.with_rng(|rng| rng.index(running.len()))];
    node.replica.with_state(|state| state.mcp_grants().get(&KEY).cloned())
}

/// A new refresh token.
fn issue(world: &World) -> Ciphertext {
    world.with(|world| {
        world.truth.issued_tokens += 1;
        Ciphertext(world.truth.issued_tokens.to_le_bytes().to_vec())
    })
}

/// Returns whether the last attempt was applied.
async fn change(world: &World, change: GrantChange) -> Option<bool> {
    let (_, applied) = propose(world, |_| Proposal::McpGrant(KEY, Box::new(change.clone()))).await?;
    Some(applied == Applied::Nothing)
}
