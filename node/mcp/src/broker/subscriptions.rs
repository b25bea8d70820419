//! The resources to which the clients of a connection have subscribed. They outlive the connection, so that its
//! replacement can subscribe again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use serde_json::json;
use tokio::sync::watch;
use tollgate_api::mcp::{Fields, LISTEN};
use tollgate_pipeline::CheckedMessage;

use super::Connection;
use crate::transport::{Backoff, CALL_TIMEOUT, SHORT_TIMEOUT};

/// The max number of subscriptions on one connection, counting each client.
const MAX_SUBSCRIPTIONS: usize = 10_000;
/// The max length of a subscribed URI.
const MAX_URI_BYTES: usize = 2_048;

/// The clients of each URI. Watchers are notified only when the set of URIs changes.
#[derive(Clone, Default)]
pub(super) struct Subscriptions(watch::Sender<BTreeMap<String, BTreeSet<String>>>);

impl Subscriptions {
    /// Returns `false` at a limit.
    pub(super) fn add(&self, client: &str, uri: &str) -> bool {
        let count: usize = self.0.borrow().values().map(BTreeSet::len).sum();
        let has_room = count < MAX_SUBSCRIPTIONS && uri.len() <= MAX_URI_BYTES;
        if has_room {
            self.0.send_if_modified(|all| {
                let is_new = !all.contains_key(uri);
                all.entry(uri.to_owned()).or_default().insert(client.to_owned());
                is_new
            });
        }
        has_room
    }

    /// Returns whether no client of `uri` is left.
    pub(super) fn remove(&self, client: &str, uri: &str) -> bool {
        self.retain(|other_uri, other| (other_uri, other) != (uri, client));
        !self.0.borrow().contains_key(uri)
    }

    pub(super) fn remove_client(&self, client: &str) {
        self.retain(|_, other| other != client);
    }

    fn retain(&self, keep: impl Fn(&str, &str) -> bool) {
        self.0.send_if_modified(|all| {
            let before = all.len();
            all.retain(|uri, clients| {
                clients.retain(|client| keep(uri, client));
                !clients.is_empty()
            });
            all.len() != before
        });
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.borrow().is_empty()
    }

    /// Whether `client` has subscribed to `uri` or to a resource that contains it.
    pub(super) fn covers(&self, client: &str, uri: &str) -> bool {
        let contains = |parent: &str| {
            let rest = uri.strip_prefix(parent.trim_end_matches('/'));
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['/', '#', '?']))
        };
        self.0.borrow().iter().any(|(parent, clients)| clients.contains(client) && contains(parent))
    }

    pub(super) fn uris(&self) -> Vec<String> {
        self.0.borrow().keys().cloned().collect()
    }
}

/// Whether a stateless client's filter selects a `list_changed` notification.
pub(crate) fn selects_list_change(filter: &Fields, method: &str) -> bool {
    // For example, `notifications/tools/list_changed` is selected by `"toolsListChanged": true`.
    let list = method.strip_prefix("notifications/").and_then(|rest| rest.strip_suffix("/list_changed"));
    list.and_then(|list| filter.get(&format!("{list}ListChanged"))).is_some_and(|value| value.get() == "true")
}

/// Subscribes to resources on a session-based server.
pub(super) async fn subscribe(connection: &Arc<Connection>, uris: Vec<String>) {
    for uri in uris {
        // The connection replaces the ID 0 with one of its own.
        let request = CheckedMessage::request(&0, "resources/subscribe", &json!({"uri": uri}));
        if let Err(failure) = connection.request(request, SHORT_TIMEOUT).await {
            return tracing::debug!(?failure, "cannot subscribe to an MCP resource");
        }
    }
}

/// Keeps a subscription open on a stateless server, and renews it when the resources change. Returns if the server
/// rejects it.
pub(super) async fn listen(connection: &Arc<Connection>) {
    let mut changes = connection.subscriptions.0.subscribe();
    let mut backoff = Backoff::new();
    loop {
        changes.mark_unchanged();
        let filter = json!({
            "toolsListChanged": true,
            "promptsListChanged": true,
            "resourcesListChanged": true,
            "resourceSubscriptions": connection.subscriptions.uris(),
        });
        let request = CheckedMessage::request(&0, LISTEN, &json!({"notifications": filter}));
        let started = Instant::now();
        tokio::select! {
            response = connection.request(request, CALL_TIMEOUT) => {
                if response.is_ok_and(|response| response.error().is_some()) {
                    return;
                }
                backoff.wait(started.elapsed()).await;
            }
            _ = changes.changed() => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_hears_only_of_its_own_resources() {
        let subscriptions = Subscriptions::default();
        assert!(subscriptions.add("ann", "file:///a") && subscriptions.add("bob", "file:///a"));
        assert!(!subscriptions.remove("bob", "file:///a"), "ann is left");
        let rows = [("ann", "file:///a", true), ("ann", "file:///a/b", true), ("ann", "file:///ab", false)];
        for (client, uri, want) in rows.into_iter().chain([("bob", "file:///a", false)]) {
            assert_eq!(subscriptions.covers(client, uri), want, "{client} {uri}");
        }
        subscriptions.remove_client("ann");
        assert!(subscriptions.is_empty());
    }
}
