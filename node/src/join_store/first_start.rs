//! Decides whether a node with an empty data directory founds a new cluster or joins the existing one.
//!
//! The node polls the join store (`--join-store`), a directory or bucket that all machines share. If the store has a
//! join token and addresses, the node joins. If it stays empty, the node tries to *claim* it, by atomically creating
//! its `founder` file with a random text. The node whose text is in that file founds the cluster.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use std::{fs, io};

use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tollgate_cluster::identity::directory::{Directory, REMOVED_MARKER};
use tollgate_cluster::identity::node_identity::NodeIdentity;
use tollgate_cluster::identity::token::JoinToken;
use tollgate_cluster::member::Member;

use super::{CHECK_INTERVAL, DIRECTORY, FOUNDER, JoinStore, POLL_INTERVAL};

/// The file in the data directory by which a node recognizes its own `founder` after a crash.
const OWN_CLAIM: &str = "founder";
/// A store is claimed only after it has been empty for this long. If somebody has emptied the store of a running
/// cluster, that cluster fills it again sooner.
const CLAIM_AFTER: Duration = CHECK_INTERVAL.saturating_mul(2);

/// The join store of a node that is starting. If a founder drops this before it calls `maintain`, its start has failed.
/// The claim is then given up, so that another machine can found the cluster.
pub(crate) struct OpenStore {
    store: Arc<JoinStore>,
    data: PathBuf,
    is_founding: bool,
}

/// What a node with an empty data directory does.
pub(crate) enum FirstStart {
    /// Found a new cluster.
    Found,
    /// Join the cluster through one of these addresses.
    Join { token: JoinToken, addresses: Vec<String> },
}

/// Whether a new node is allowed to found the cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Founding {
    Allowed,
    /// A learner cannot be the first voter.
    Never,
}

/// What a new node finds in the store.
enum Finding {
    Decided(FirstStart),
    /// Another node has claimed the store, but the token or the addresses are missing.
    Incomplete,
    Empty,
}

impl OpenStore {
    pub(crate) fn new(store: Arc<JoinStore>, data: &Path, is_founding: bool) -> Self {
        Self { store, data: data.to_owned(), is_founding }
    }

    /// Keeps the store current, on a thread of its own, until the member is dropped.
    pub(crate) fn maintain(mut self, member: Weak<Member>) -> Result<(), String> {
        self.is_founding = false;
        // If this file stayed, a data directory that later lost only its identity would found a second cluster.
        let _absent_after_a_restart = fs::remove_file(self.data.join(OWN_CLAIM));
        Arc::clone(&self.store).maintain(member)
    }

    /// Lets another machine found the cluster. Blocks.
    fn give_up_founding(&self) -> io::Result<()> {
        // First mark this node as removed. Otherwise its disk would run a second cluster at the next start.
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
    /// Decides whether a new node founds the cluster. Otherwise waits until it can join.
    pub(crate) async fn first_start(
        self: &Arc<Self>,
        data: &Path,
        founding: Founding,
    ) -> Result<FirstStart, String> {
        let claim = own_claim(data)?;
        let location = &self.location;
        let mut empty_since: Option<Instant> = None;
        let mut last_warning = String::new();
        loop {
            let may_claim = empty_since.is_some_and(|since| since.elapsed() >= CLAIM_AFTER);
            let this = Arc::clone(self);
            let claim = claim.clone();
            let finding = spawn_blocking(move || this.look(&claim, may_claim))
                .await
                .map_err(|error| error.to_string())?;

            let warning = match finding {
                Ok(Finding::Decided(start)) => return Ok(start),
                Ok(Finding::Empty) if founding == Founding::Allowed => {
                    if empty_since.is_none() {
                        tracing::info!(
                            "{location} is empty: founding a cluster, unless a running one fills it"
                        );
                        empty_since = Some(Instant::now());
                    }
                    sleep(POLL_INTERVAL).await;
                    continue;
                }
                Ok(Finding::Empty | Finding::Incomplete) => format!(
                    "waiting for the cluster's join token and addresses in {location}. If that cluster no longer exists, delete {location}/{DIRECTORY}"
                ),
                Err(error) => format!("cannot read or write --join-store {location}: {error}"),
            };
            empty_since = None;
            if warning != last_warning {
                tracing::warn!("{warning}");
                last_warning = warning;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Reads the store. With `may_claim`, first tries to claim it if it has no token. Blocks.
    fn look(&self, claim: &str, may_claim: bool) -> io::Result<Finding> {
        if let Some(token) = self.token()? {
            let addresses = self.addresses()?;
            if addresses.is_empty() {
                return Ok(Finding::Incomplete);
            }
            return Ok(Finding::Decided(FirstStart::Join { token, addresses }));
        }
        if may_claim {
            self.store.put_if_absent(FOUNDER, claim.to_owned().into())?;
        }
        // The file may exist because of an earlier attempt by this node, so its content decides.
        Ok(match self.text(FOUNDER)? {
            Some(founder) if founder == claim => Finding::Decided(FirstStart::Found),
            Some(_) => Finding::Incomplete,
            None => Finding::Empty,
        })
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
