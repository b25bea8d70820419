//! Registers this node in its Kubernetes cluster, and decides whether it is that cluster's watcher.
//!
//! The leader watches its own cluster. In every other cluster, any node replaces a watcher that is gone, is draining or
//! cannot reach the API server. See `config::clusters` for the registry.
//!
//! A cluster's *watcher* is the one node that mirrors its resources into the store. The *registry* is the replicated
//! list of Kubernetes clusters, with their nodes and watchers.
//! The *data format* is the version of the replicated state.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tollgate_cluster::formats;
use tollgate_cluster::gossip::view::ServingState;
use tollgate_cluster::state::Proposal;
use tollgate_cluster::state::nodes::NodeRemoval;
use tollgate_cluster::transport::CallError;
use tollgate_cluster::wallet::clock;
use tollgate_config::Store;
use tollgate_config::clusters::{Applicant, ClusterNumber, Registry};
use tollgate_config::store::{StoreView, StoreWriteError};

use super::client::ClusterIdError;
use super::services;
use super::{STORE_TIMEOUT, Shared};

/// How long a watcher may be absent from gossip before another node replaces it.
const TAKEOVER_DELAY: Duration = Duration::from_secs(3);
/// How often a watcher checks that its API server is reachable and still the same.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The max delay after a failure. It is random, because all nodes of a cluster may be writing at once.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(2);

/// The right to mirror a Kubernetes cluster into the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Appointment {
    /// Before data format 5, the leader mirrors its API server as the only cluster.
    Leader { term: u64 },
    Watcher {
        cluster: ClusterNumber,
        /// Increases with each new watcher, so that a node that is appointed again has a new appointment.
        epoch: u64,
        /// Whether this is the config cluster, whose resources are served. Any other is a standby cluster.
        is_config: bool,
    },
}

impl Appointment {
    /// This node's appointment according to `view`.
    pub(super) fn current(shared: &Shared, view: &StoreView) -> Option<Self> {
        let node = &shared.member.node;
        if !shared.store.supports_registry() {
            return node.leader_term().map(|term| Self::Leader { term });
        }
        let (cluster, record) = view.registry.cluster_of(node.id())?;
        let is_config = cluster == view.registry.config;
        (record.watcher == Some(node.id())).then_some(Self::Watcher {
            cluster,
            epoch: record.epoch,
            is_config,
        })
    }

    pub(super) fn is_current(self, shared: &Shared) -> bool {
        Self::current(shared, &shared.store.view()) == Some(self)
    }

    /// The number of the Kubernetes cluster to mirror. Before data format 5 there is only one, which has the number 0.
    pub(super) const fn cluster(self) -> ClusterNumber {
        match self {
            Self::Leader { .. } => 0,
            Self::Watcher { cluster, .. } => cluster,
        }
    }

    pub(super) const fn is_standby(self) -> bool {
        matches!(self, Self::Watcher { is_config: false, .. })
    }
}

/// Keeps this node's entry in the registry up to date.
pub(super) struct Registration {
    shared: Arc<Shared>,
    /// The ID of this node's API server, and when it last responded with it.
    cluster_id: Option<(String, Instant)>,
    /// When the watcher was last seen in gossip.
    watcher_seen_at: Instant,
    last_error: String,
}

/// Why this node's entry in the registry is not up to date.
#[derive(Debug, thiserror::Error)]
enum RegistrationError {
    #[error(transparent)]
    ClusterId(#[from] ClusterIdError),
    #[error(transparent)]
    Call(#[from] CallError),
    #[error(transparent)]
    Write(#[from] StoreWriteError),
}

impl Registration {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self { shared, cluster_id: None, watcher_seen_at: Instant::now(), last_error: String::new() }
    }

    /// Updates the registry in an endless loop. An error that repeats is logged only once.
    pub(super) async fn run(mut self) {
        loop {
            let result = if self.shared.store.supports_registry() { self.update().await } else { Ok(()) };
            let message = result.err().map(|error| error.to_string());
            if let Some(error) = &message {
                if self.last_error != *error {
                    tracing::warn!("cannot register in the Kubernetes cluster: {error}");
                }
                tokio::time::sleep(MAX_RETRY_DELAY.mul_f64(0.5 + rand::random::<f64>() / 2.0)).await;
            }
            self.last_error = message.unwrap_or_default();
            tokio::time::sleep(super::POLL_INTERVAL).await;
        }
    }

    /// Writes the registry if this node's entry is outdated, and otherwise removes the nodes that this one has
    /// replaced. A watcher also checks its API server periodically, and marks its cluster as unreachable if that fails.
    async fn update(&mut self) -> Result<(), RegistrationError> {
        let view = self.shared.store.view();
        let node = self.shared.member.node.id();
        let is_watcher = Appointment::current(&self.shared, &view).is_some();
        let takes_over = !is_watcher && self.should_take_over(&view.registry);
        // The API server is not asked for its ID again while the registry is right for the last known one. Only a
        // watcher also asks periodically.
        let is_up_to_date = self.cluster_id.as_ref().is_some_and(|(id, checked_at)| {
            let is_check_due = is_watcher && checked_at.elapsed() >= CHECK_INTERVAL;
            !is_check_due && self.desired_registry(&view, id, takes_over) == view.registry
        });
        if is_up_to_date {
            return self.forget_predecessors(&view.registry).await;
        }

        let id = self.shared.connection.cluster_id().await;
        let mut next = view.registry.clone();
        if let Ok(id) = &id {
            next = self.desired_registry(&view, id, takes_over);
            self.cluster_id = Some((id.clone(), Instant::now()));
        } else if let Some(cluster) = next.clusters.values_mut().find(|cluster| cluster.watcher == Some(node))
        {
            cluster.is_unreachable = true;
        }
        if next != view.registry {
            let store = Arc::clone(&self.shared.store);
            let write = async move { write_registry(&store, &view, &next).await };
            // `None` means that the node is shutting down, which is no error.
            self.shared.on_cluster_runtime(write).await.unwrap_or(Ok(()))?;
        }
        // Report a failed check only now, after the registry has recorded it.
        id?;
        Ok(())
    }

    /// The registry as it should be, with this node registered and removed nodes gone.
    fn desired_registry(&self, view: &StoreView, cluster_id: &str, takes_over: bool) -> Registry {
        let Shared { member, options, pod, .. } = &*self.shared;
        let mut next = view.registry.clone();
        // Remove the nodes that are no longer members. After a restore from a backup, these include the former ones.
        member
            .node
            .replica()
            .with_state(|state| next.remove_nodes(|node| state.nodes().node(node).is_none()));
        next.register(&Applicant {
            node: member.node.id(),
            cluster_id,
            cluster_name: options.kubernetes_cluster.as_deref(),
            region: &member.node.member().region,
            pod: pod.as_deref(),
            platform_namespaces: &options.platform_namespaces,
            takes_over,
        });
        let is_config_watcher =
            next.clusters.get(&next.config).is_some_and(|one| one.watcher == Some(member.node.id()));
        if is_config_watcher && self.shared.store.has_format(formats::GATEWAY_PORTS) {
            services::assign_ports(&mut next, options.service_per_gateway.as_ref(), view);
        }
        next
    }

    /// Whether this node should replace its cluster's watcher: it is the leader, or the watcher is failing.
    fn should_take_over(&mut self, registry: &Registry) -> bool {
        let node = &self.shared.member.node;
        let Some((_, cluster)) = registry.cluster_of(node.id()) else { return node.is_leader() };
        let peers = node.gossip().peers();
        // This is `None` for a node that gossip does not see.
        let serving_state = |id: u64| peers.borrow().get(&id).map(|peer| peer.status.serving_state);
        let is_out_of_service =
            |state: Option<ServingState>| state.is_some_and(|state| state != ServingState::Serving);
        let watcher_state = cluster.watcher.and_then(serving_state);
        if watcher_state.is_some() {
            self.watcher_seen_at = Instant::now();
        }

        let is_watcher_failing = cluster.is_unreachable
            || is_out_of_service(watcher_state)
            || self.watcher_seen_at.elapsed() > TAKEOVER_DELAY;
        let is_eligible = !is_out_of_service(serving_state(node.id()));
        is_eligible && (node.is_leader() || is_watcher_failing)
    }

    /// Removes from the Tollgate cluster one node that ran in this pod before it lost its volume, so that this node can
    /// take its vote. A node that gossip still sees is left alone.
    async fn forget_predecessors(&self, registry: &Registry) -> Result<(), RegistrationError> {
        let local = &self.shared.member.node;
        let mut all =
            registry.cluster_of(local.id()).into_iter().flat_map(|(_, own)| own.predecessors(local.id()));
        let Some(node) = all.find(|node| !local.gossip().peers().borrow().contains_key(node)) else {
            return Ok(());
        };
        tracing::warn!(node, "removing the node that ran in this pod before it lost its volume");
        let forward = local.forward().clone();
        let removal = NodeRemoval { node, at: clock::stamp() };
        let write = async move {
            forward.write_idempotent(Proposal::Forget(removal), STORE_TIMEOUT).await?;
            forward.catch_up(STORE_TIMEOUT).await
        };
        self.shared.on_cluster_runtime(write).await.transpose()?;
        Ok(())
    }
}

/// Removes a node that no longer uses Kubernetes from the registry, so that it does not stay a watcher.
pub(super) async fn deregister(store: Arc<Store>, node: u64) {
    loop {
        let view = store.view();
        let mut next = view.registry.clone();
        next.remove_nodes(|other| other == node);
        // A replica that lags may not show the node's entry yet, so its absence counts only after catching up.
        if next == view.registry && store.has_caught_up() {
            return;
        }
        if next == view.registry || write_registry(&store, &view, &next).await.is_err() {
            tokio::time::sleep(MAX_RETRY_DELAY).await;
        }
    }
}

/// Replaces the registry of `view` with `next`. After a conflict, it catches up and succeeds without writing, so that
/// the caller decides again with the newer registry.
async fn write_registry(store: &Store, view: &StoreView, next: &Registry) -> Result<(), RegistrationError> {
    match store.write_registry(view, next, STORE_TIMEOUT).await {
        Ok(_) => Ok(()),
        Err(StoreWriteError::Conflict(_)) => Ok(store.catch_up(STORE_TIMEOUT).await?),
        Err(error @ (StoreWriteError::Refused(_) | StoreWriteError::Unreachable(_))) => Err(error.into()),
    }
}
