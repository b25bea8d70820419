//! Publishes changes of the replicated state to subscribers on this node.

use std::sync::Arc;

use tokio::sync::{broadcast, watch};
use tollgate_ratelimit::quota_state::outcome::LeaseNotification;

use crate::raft::state_machine::Event;
use crate::state::Section;

/// Notifications buffered for a slow subscriber. They are hints: losing one causes a delay, never an incorrect result.
const MAX_NOTIFICATIONS: usize = 1_024;

/// Publishes state changes and lease notifications. Clones share the channels.
#[derive(Clone, Debug)]
pub struct Events {
    changes: watch::Sender<Changes>,
    /// Apart from `changes`, whose subscribers reload the configuration.
    mcp_grants: watch::Sender<()>,
    notifications: broadcast::Sender<Arc<[LeaseNotification]>>,
}

/// The number of changes to each part of the state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// Changes to the cluster settings.
    pub cluster: u64,
    /// Changes to the registered nodes.
    pub nodes: u64,
    /// Changes to the configuration resources.
    pub resources: u64,
}

impl Default for Events {
    fn default() -> Self {
        Self {
            changes: watch::Sender::default(),
            mcp_grants: watch::Sender::default(),
            notifications: broadcast::Sender::new(MAX_NOTIFICATIONS),
        }
    }
}

impl Events {
    /// Subscribes to the change counters.
    pub fn changes(&self) -> watch::Receiver<Changes> {
        self.changes.subscribe()
    }

    /// Signals when a user connects to an MCP server, or is disconnected.
    pub fn mcp_grants(&self) -> watch::Receiver<()> {
        self.mcp_grants.subscribe()
    }

    /// Subscribes to lease notifications. Every node receives the notifications for all wallets.
    pub fn notifications(&self) -> broadcast::Receiver<Arc<[LeaseNotification]>> {
        self.notifications.subscribe()
    }

    /// Publishes an event of the state machine.
    pub fn publish(&self, event: Event) {
        match event {
            Event::Notifications(notifications) => {
                let _no_subscribers = self.notifications.send(notifications.into());
            }
            Event::Changed(Section::Cluster) => self.changes.send_modify(|changes| changes.cluster += 1),
            Event::Changed(Section::Nodes) => self.changes.send_modify(|changes| changes.nodes += 1),
            Event::Changed(Section::Resources) => self.changes.send_modify(|changes| changes.resources += 1),
            Event::Changed(Section::McpGrants) => self.mcp_grants.send_replace(()),
            Event::Replaced => {
                self.changes.send_modify(|changes| {
                    changes.cluster += 1;
                    changes.nodes += 1;
                    changes.resources += 1;
                });
                self.mcp_grants.send_replace(());
            }
        }
    }
}
