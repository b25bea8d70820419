//! `--join-store`: a shared directory or bucket through which machines with one command line form one cluster.
//!
//! An empty disk cannot tell a first boot from a partition, so the decision is made outside the node. The store has
//! three files:
//!
//! - `founder` is created once, atomically. Only its creator founds a cluster.
//! - `token` is the join token. The node that has the current one writes it.
//! - `addresses` lists nodes to join through. The leader keeps it current.

use std::net::ToSocketAddrs as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use std::{fs, io};

use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tollgate_cluster::gossip::view::ServingState;
use tollgate_cluster::identity::directory::{Directory, REMOVED_MARKER};
use tollgate_cluster::identity::node_identity::NodeIdentity;
use tollgate_cluster::identity::token::JoinToken;
use tollgate_cluster::member::Member;
use tollgate_upstream::store::Store;

/// The subdirectory with the three files. In a shared directory, only its owner can read it.
const DIRECTORY: &str = "join";
const FOUNDER: &str = "founder";
const TOKEN: &str = "token";
const ADDRESSES: &str = "addresses";
/// The file in the data directory by which a node recognizes its own `founder` after a crash.
const OWN_CLAIM: &str = "founder";
const MAX_ADDRESSES: usize = 8;
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The pause after an error, and between two searches for other nodes.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// How often the leader and the node with the token look whether the store has lost their files.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// An existing member starts without the store if that takes longer than this to respond.
const MEMBER_START_TIMEOUT: Duration = Duration::from_secs(2);

/// The store of one cluster.
pub(crate) struct JoinStore {
    location: String,
    store: Store,
}

/// The store of a node that is starting. If a founder drops it, its start has failed, and another machine may found
/// the cluster instead.
pub(crate) struct OpenStore {
    store: Arc<JoinStore>,
    data: PathBuf,
    is_founding: bool,
}

/// What a node with an empty data directory does.
pub(crate) enum FirstStart {
    Found,
    Join { token: JoinToken, addresses: Vec<String> },
}

/// Whether a new node is allowed to found the cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Founding {
    Allowed,
    /// A learner cannot be the first voter.
    Never,
}

/// What this node has written to the store.
#[derive(Default)]
struct Published {
    has_founder: bool,
    token: Option<String>,
    addresses: Vec<String>,
    /// When the store was last compared with this.
    checked_at: Option<Instant>,
    has_warned_of_no_token: bool,
}

impl OpenStore {
    pub(crate) fn new(store: Arc<JoinStore>, data: &Path, is_founding: bool) -> Self {
        Self { store, data: data.to_owned(), is_founding }
    }

    /// Keeps the store current, on a thread of its own, until the member is dropped.
    pub(crate) fn maintain(mut self, member: Weak<Member>) -> Result<(), String> {
        self.is_founding = false;
        Arc::clone(&self.store).maintain(member, &self.data)
    }

    /// Blocks.
    fn give_up_founding(&self) -> io::Result<()> {
        // The marker comes first. Without it, this disk would run a second cluster at its next start.
        if NodeIdentity::exists_in(&self.data) {
            fs::File::create(self.data.join(REMOVED_MARKER))?.sync_all()?;
            fs::File::open(&self.data)?.sync_all()?;
        }
        self.store.store.delete(FOUNDER)
    }
}

impl Drop for OpenStore {
    fn drop(&mut self) {
        if !self.is_founding {
            return;
        }
        // The store blocks, which it must not do on a thread of an async runtime.
        let given_up = std::thread::scope(|scope| scope.spawn(|| self.give_up_founding()).join());
        if let Ok(Err(error)) = given_up {
            tracing::error!(
                "cannot let another machine found the cluster; delete `{DIRECTORY}` in --join-store: {error}"
            );
        }
    }
}

impl JoinStore {
    /// Opens the store. A directory must exist, so that a typo does not give each machine a store of its own.
    pub(crate) fn open(location: &str) -> Result<Arc<Self>, String> {
        let failed = |error| format!("--join-store: {error}");
        Store::open(location).map_err(failed)?;
        let store = Store::create(&format!("{}/{DIRECTORY}", location.trim_end_matches('/')), 0o700)
            .map_err(failed)?;
        Ok(Arc::new(Self { location: location.to_owned(), store }))
    }

    /// Decides whether a new node founds the cluster. Otherwise waits until it can join.
    pub(crate) async fn first_start(
        self: &Arc<Self>,
        data: &Path,
        founding: Founding,
    ) -> Result<FirstStart, String> {
        let claim = own_claim(data)?;
        let mut last_message = String::new();
        loop {
            let this = Arc::clone(self);
            let claim = claim.clone();
            let decided = spawn_blocking(move || this.decide(&claim, founding))
                .await
                .map_err(|error| error.to_string())?;
            let message = match decided {
                Ok(Some(start)) => return Ok(start),
                Ok(None) => format!(
                    "waiting for the cluster's join token and addresses in {0}. If that cluster no longer exists, delete {0}/{DIRECTORY}",
                    self.location
                ),
                Err(error) => format!("cannot read or write --join-store {}: {error}", self.location),
            };
            if message != last_message {
                tracing::warn!("{message}");
                last_message = message;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns `None` while the node has to wait. Blocks.
    fn decide(&self, claim: &str, founding: Founding) -> io::Result<Option<FirstStart>> {
        if let Some(token) = self.token()? {
            let addresses = self.addresses()?;
            return Ok((!addresses.is_empty()).then_some(FirstStart::Join { token, addresses }));
        }
        if founding == Founding::Never {
            return Ok(None);
        }
        // The file may exist because of an earlier attempt by this node, so its content decides.
        self.store.put_if_absent(FOUNDER, claim.to_owned().into())?;
        let is_founder = self.text(FOUNDER)?.is_some_and(|founder| founder == claim);
        Ok(is_founder.then_some(FirstStart::Found))
    }

    /// The addresses through which an existing member finds its peers, even if all that it knows are gone.
    pub(crate) async fn seeds(self: &Arc<Self>) -> Vec<String> {
        let this = Arc::clone(self);
        let read = timeout(MEMBER_START_TIMEOUT, spawn_blocking(move || this.addresses())).await;
        if let Ok(Ok(Ok(addresses))) = read { addresses } else { Vec::new() }
    }

    fn maintain(self: Arc<Self>, member: Weak<Member>, data: &Path) -> Result<(), String> {
        // With this file, a data directory that loses only its identity would found a second cluster.
        let _absent_after_a_restart = fs::remove_file(data.join(OWN_CLAIM));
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
        if member.partition_reason().is_some() {
            let addresses = self.addresses()?;
            let resolved = addresses.iter().filter_map(|address| address.to_socket_addrs().ok()?.next());
            member.node.gossip().contact(resolved.collect());
            return Ok(RETRY_INTERVAL);
        }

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
        Ok(POLL_INTERVAL)
    }

    /// Makes `update` write again what has been deleted from the store. Blocks.
    fn forget_lost_files(&self, published: &mut Published) -> io::Result<()> {
        let is_first_check = published.checked_at.replace(Instant::now()).is_none();
        if self.text(FOUNDER)?.is_none() {
            // This restores the directory's permissions, if it was deleted.
            Store::create(&format!("{}/{DIRECTORY}", self.location.trim_end_matches('/')), 0o700)
                .map_err(io::Error::other)?;
            published.has_founder = false;
        }
        if self.addresses()?.is_empty() {
            published.addresses.clear();
        }
        let lacks_token = self.text(TOKEN)?.is_none();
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

    fn token(&self) -> io::Result<Option<JoinToken>> {
        let Some(text) = self.text(TOKEN)? else { return Ok(None) };
        text.parse().map(Some).map_err(|error| io::Error::other(format!("{DIRECTORY}/{TOKEN}: {error}")))
    }

    fn addresses(&self) -> io::Result<Vec<String>> {
        let text = self.text(ADDRESSES)?.unwrap_or_default();
        Ok(text.split_whitespace().take(MAX_ADDRESSES).map(str::to_owned).collect())
    }

    fn text(&self, name: &str) -> io::Result<Option<String>> {
        Ok(self.store.get(name)?.map(|bytes| String::from_utf8_lossy(&bytes).trim().to_owned()))
    }
}

/// The text that this node writes to `founder`. It stays the same until the node has an identity.
fn own_claim(data: &Path) -> Result<String, String> {
    let _lock = Directory::open(data).map_err(|error| error.to_string())?;
    let path = data.join(OWN_CLAIM);
    if let Ok(claim) = fs::read_to_string(&path)
        && !claim.is_empty()
    {
        return Ok(claim);
    }
    let claim = format!("{:032x}", rand::random::<u128>());
    let stored = fs::write(&path, &claim).and_then(|()| fs::File::open(&path)?.sync_all());
    stored.map_err(|error| format!("{}: {error}", path.display()))?;
    Ok(claim)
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
