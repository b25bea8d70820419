//! Starts the background tasks of a node.

use std::net::SocketAddr;
use std::sync::Arc;

use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::credentials::CredentialKeeper;
use super::expiry::Expiry;
use super::format_upgrade::FormatUpgrade;
use super::gossip_setup::track_key_rotation;
use super::maintenance::{self, Controller};
use super::{Node, RETRY_DELAY, Settings, WRITE_TIMEOUT, discovery, links, liveness};
use crate::consensus::{Consensus, clock_check};
use crate::critical;
use crate::raft::forward::Forward;
use crate::raft::replica::Replica;
use crate::regional::{self, Groups};
use crate::state::Proposal;
use crate::state::cluster::{Change, Setting};
use crate::transport::{ForeignCall, Keys};

pub(super) fn spawn(
    node: &Node,
    settings: &Settings,
    keys: Keys,
    foreign_calls: watch::Receiver<Option<ForeignCall>>,
) -> Vec<JoinHandle<()>> {
    let Node { identity, keyring, gossip, groups, .. } = node;
    let Consensus { peers, raft, forward, replica, events, .. } = &node.global;
    // The controller maintains the Raft membership.
    let controller = Controller { raft: raft.clone(), replica: replica.clone(), view: gossip.peers() };
    let expiry = Expiry {
        raft: raft.clone(),
        replica: replica.clone(),
        forward: forward.clone(),
        view: gossip.peers(),
    };
    // The upgrade task raises the cluster's data format once all nodes support a newer one.
    let upgrade = FormatUpgrade {
        format: settings.max_format(),
        raft: raft.clone(),
        node: peers.local_id(),
        replica: replica.clone(),
        forward: forward.clone(),
        peer_query: node.peer_query.clone(),
    };
    let credentials = CredentialKeeper {
        identity: Arc::clone(identity),
        keyring: keyring.clone(),
        tls: keys,
        replica: replica.clone(),
        forward: forward.clone(),
        log: node.global.log.clone(),
        claim: node.claim.clone(),
    };

    let mut tasks = vec![
        critical::spawn("format upgrade", upgrade.run()),
        critical::spawn("membership", controller.run()),
        critical::spawn("claim", node.claim.clone().keep()),
        critical::spawn("probation", Arc::clone(&node.probation).watch(foreign_calls, replica.clone())),
        critical::spawn(
            "fail-open audit",
            Arc::clone(&node.fail_open).audit(forward.clone(), replica.clone()),
        ),
        critical::spawn("node expiry", expiry.run()),
        critical::spawn("clock check", clock_check::run(peers.clone(), replica.clone())),
        critical::spawn("regional groups", Groups::run(Arc::downgrade(groups))),
        critical::spawn(
            "regional lifecycle",
            regional::lifecycle::run(raft.clone(), Arc::clone(&groups.setup)),
        ),
        critical::spawn(
            "discovery",
            discovery::run(Arc::clone(gossip), replica.clone(), settings.join.clone()),
        ),
        critical::spawn(
            "liveness",
            liveness::track_incarnations(replica.clone(), Arc::clone(&node.past_incarnations)),
        ),
        critical::spawn(
            "peer addresses",
            maintenance::track_addresses(gossip.peers(), (replica.clone(), events.changes()), peers.clone()),
        ),
        critical::spawn("certificate renewal", credentials.run(events.changes())),
        critical::spawn("progress", node.track_progress()),
        critical::spawn(
            "closed ports",
            links::log_closed_udp(Arc::clone(gossip), node.member.address.clone()),
        ),
        critical::spawn(
            "key rotation",
            track_key_rotation(
                replica.clone(),
                (Arc::clone(identity), keyring.clone()),
                events.clone(),
                Arc::clone(gossip),
            ),
        ),
    ];
    if let Some(name) = settings.listener.advertise.clone().filter(|name| name.parse::<SocketAddr>().is_err())
    {
        tasks.push(critical::spawn("own name", discovery::follow_own_name(Arc::clone(gossip), name)));
    }
    if let Some(voters) = settings.voters {
        tasks.push(tokio::spawn(set_desired_voters(forward.clone(), replica.clone(), voters)));
    }
    tasks
}

/// Sets the desired number of voters if it differs. Retries until the change is applied.
async fn set_desired_voters(forward: Forward, replica: Replica, voters: u8) {
    loop {
        let known =
            replica.with_state(|state| state.cluster().map(|cluster| (cluster.revision, cluster.voters)));
        if let Some((expects, current)) = known {
            if current == voters {
                return;
            }
            // The change applies only if the settings still have the revision `expects`. The next pass of the loop
            // checks the result.
            let change = Change { expects, setting: Setting::Voters(voters) };
            if let Err(error) = forward.write(Proposal::Change(Box::new(change)), WRITE_TIMEOUT).await {
                tracing::info!("cannot change the desired number of voters yet: {error}");
            }
        }
        sleep(RETRY_DELAY).await;
    }
}
