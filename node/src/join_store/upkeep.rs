//! Keeps the join store current while a node runs, and writes again what has been deleted from it.
//!
//! The join store (`--join-store`) is a shared directory or bucket, in which new machines find the cluster. The leader
//! writes the nodes' addresses there, and the node that has the current join token writes that token. A node that is
//! cut off from the cluster writes neither, and contacts the stored addresses instead.

use std::io;
use std::net::ToSocketAddrs as _;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use tollgate_cluster::gossip::view::ServingState;
use tollgate_cluster::identity::token::JoinToken;
use tollgate_cluster::member::Member;

use super::{
    ADDRESSES, CHECK_INTERVAL, DIRECTORY, FOUNDER, JoinStore, MAX_ADDRESSES, POLL_INTERVAL, TOKEN,
    create_directory,
};

/// The pause after an error, and between two searches for other nodes.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// What this node has written to the store, so that it writes only changes.
#[derive(Default)]
struct Published {
    has_founder: bool,
    token: Option<String>,
    addresses: Vec<String>,
    /// When the store was last checked for lost files.
    checked_at: Option<Instant>,
    has_warned_of_no_token: bool,
}

impl JoinStore {
    /// Keeps the store current, on a thread of its own, until the member is dropped.
    pub(super) fn maintain(self: Arc<Self>, member: Weak<Member>) -> Result<(), String> {
        let run = move || {
            let mut published = Published::default();
            while let Some(member) = member.upgrade() {
                let pause = self.update(&member, &mut published).unwrap_or_else(|error| {
                    tracing::warn!("cannot update --join-store {}: {error}", self.location);
                    RETRY_INTERVAL
                });
                drop(member);
                std::thread::sleep(pause);
            }
        };
        let spawned = std::thread::Builder::new().name("join-store".to_owned()).spawn(run);
        spawned.map(drop).map_err(|error| format!("cannot start a thread for --join-store: {error}"))
    }

    /// Writes what has changed. Returns the time until the next update. Blocks.
    fn update(&self, member: &Member, published: &mut Published) -> io::Result<Duration> {
        let cluster = member.node.name().cluster;
        let is_responsible = member.node.is_leader() || published.token.is_some();
        if is_responsible && published.checked_at.is_none_or(|at| at.elapsed() >= CHECK_INTERVAL) {
            self.forget_lost_files(published)?;
        }
        if !published.has_founder {
            // A cluster that existed before its store must keep new machines from founding another.
            self.store.put_if_absent(FOUNDER, format!("cluster {cluster}").into())?;
            published.has_founder = true;
        }
        // This node is cut off, so it looks for the other nodes at the stored addresses.
        if member.partition_reason().is_some() {
            let addresses = self.addresses()?;
            let resolved = addresses.iter().filter_map(|address| address.to_socket_addrs().ok()?.next());
            member.node.gossip().contact(resolved.collect());
            return Ok(RETRY_INTERVAL);
        }

        self.publish(member, published)?;
        Ok(POLL_INTERVAL)
    }

    /// Writes the addresses and the token if they have changed, unless the store belongs to another cluster. Blocks.
    fn publish(&self, member: &Member, published: &mut Published) -> io::Result<()> {
        let cluster = member.node.name().cluster;
        let token = current_token(member)?.map(|token| token.to_string());
        let addresses = if member.node.is_leader() { serving_addresses(member) } else { Vec::new() };
        let has_new_token = token.is_some() && token != published.token;
        let has_new_addresses = !addresses.is_empty() && addresses != published.addresses;
        if (has_new_token || has_new_addresses)
            && let Some(other) = self.token()?.filter(|stored| stored.cluster != cluster)
        {
            return Err(io::Error::other(format!(
                "it belongs to another cluster, {}. If that one no longer exists, delete `{DIRECTORY}` in the store",
                other.cluster
            )));
        }
        if has_new_addresses {
            self.store.put(ADDRESSES, addresses.join("\n").into())?;
        }
        published.addresses = addresses;
        if has_new_token && let Some(token) = &token {
            self.store.put(TOKEN, token.clone().into())?;
        }
        published.token = token;
        Ok(())
    }

    /// Makes `update` write again what has been deleted from the store. Blocks.
    fn forget_lost_files(&self, published: &mut Published) -> io::Result<()> {
        let is_first_check = published.checked_at.replace(Instant::now()).is_none();
        if self.text(FOUNDER)?.is_none() {
            // This restores the directory's permissions, if it was deleted.
            create_directory(&self.location).map_err(io::Error::other)?;
            published.has_founder = false;
        }
        if self.addresses()?.is_empty() {
            published.addresses.clear();
        }
        let lacks_token = self.text(TOKEN)?.is_none();
        // At the first check, this node has not tried to publish its token yet.
        let cannot_write_token = lacks_token && published.token.is_none() && !is_first_check;
        if cannot_write_token && !published.has_warned_of_no_token {
            tracing::warn!(
                "--join-store has no join token, so no machine can join; run `tollgate rotate join-token`"
            );
        }
        published.has_warned_of_no_token = cannot_write_token;
        if lacks_token {
            published.token = None;
        }
        Ok(())
    }
}

/// The join token, if this node has it and it has not been replaced.
fn current_token(member: &Member) -> io::Result<Option<JoinToken>> {
    let Some(token) = member.node.identity().token().map_err(io::Error::other)? else { return Ok(None) };
    let current = member.node.replica().with_state(|state| state.cluster()?.secrets.join_token);
    Ok((current == Some(token.hash().0)).then_some(token))
}

/// The addresses of the newest nodes that serve, which an autoscaler tends to keep longest.
fn serving_addresses(member: &Member) -> Vec<String> {
    let view = member.node.gossip().peers().borrow().clone();
    let serving = view.values().rev().filter(|peer| peer.status.serving_state == ServingState::Serving);
    serving.take(MAX_ADDRESSES).map(|peer| peer.info.member.address.clone()).collect()
}
