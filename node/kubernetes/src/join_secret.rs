//! Shares the join token through a Secret. The bootstrap node writes the token and all other nodes read it. A token in
//! the Secret marks the cluster as existing, so no node bootstraps a second cluster after losing its persistent volume.

use std::collections::BTreeMap;
use std::time::Duration;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use kube::api::{Patch, PatchParams};
use serde_json::json;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::{Instant, sleep, timeout};
use tollgate_cluster::identity::token::JoinToken;

use super::client::{self, Activity};

/// The key of the token in the Secret's data.
const KEY: &str = "token";
/// Long enough for nodes that start together. After a timeout, the node exits and is restarted.
const WAIT_TIMEOUT: Duration = Duration::from_mins(2);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Timeout for checking whether another node is listening.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The Secret that holds the join token.
#[derive(Clone)]
pub struct JoinSecret {
    api: Api<Secret>,
    name: String,
}

/// What a node with an empty data directory should do.
pub enum StartAction {
    Bootstrap,
    Join(JoinToken),
}

/// How a node finds its cluster.
pub struct JoinSettings<'a> {
    pub is_bootstrap_node: bool,
    /// The names of other nodes.
    pub join: &'a [String],
    pub own_address: Option<std::net::SocketAddr>,
}

impl JoinSecret {
    /// Refers to the named Secret in the default namespace of the pod or of KUBECONFIG.
    pub async fn connect(name: &str) -> Result<Self, String> {
        let client = client::connect(&Activity::default()).await?;
        Ok(Self { api: Api::default_namespaced(client.client), name: name.to_owned() })
    }

    /// Waits until the Secret has a token or this node may bootstrap the cluster. It may bootstrap if it is the
    /// designated node, there is no token, and no other node is listening at the join addresses.
    pub async fn start_action(&self, settings: &JoinSettings<'_>) -> Result<StartAction, String> {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        let mut last_reason = String::new();
        loop {
            let reason = match self.token().await {
                Ok(Some(token)) => return Ok(StartAction::Join(token)),
                Ok(None) if settings.is_bootstrap_node => match reachable_peer(settings).await {
                    None => return Ok(StartAction::Bootstrap),
                    Some(address) => format!(
                        "the Secret has no token, but a node at {address} is running and may be in a cluster"
                    ),
                },
                Ok(None) => {
                    "the Secret has no token yet; the bootstrap node (--founder) writes it".to_owned()
                }
                Err(reason) => reason,
            };
            if Instant::now() > deadline {
                return Err(self.with_context(&reason));
            }
            if reason != last_reason {
                tracing::info!("waiting: {}", self.with_context(&reason));
                last_reason = reason;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Writes the token unless the Secret already has one. Retries until the API server is reachable.
    pub async fn publish(self, token: JoinToken) {
        loop {
            let failed = match self.token().await {
                Ok(Some(existing)) if existing.cluster == token.cluster => return,
                Ok(Some(_)) => {
                    return tracing::error!(
                        "{}",
                        self.with_context("the token belongs to another cluster, so two clusters exist")
                    );
                }
                Ok(None) => self.write_if_absent(&token).await.err(),
                Err(reason) => Some(reason),
            };
            if let Some(reason) = failed {
                tracing::info!("cannot write the join token, retrying: {}", self.with_context(&reason));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Replaces this cluster's previous token. Retries until the API server is reachable.
    pub async fn replace(self, token: JoinToken) {
        loop {
            let reason = match self.token().await {
                Ok(Some(existing)) if existing.cluster != token.cluster => {
                    return tracing::error!("{}", self.with_context("not replacing another cluster's token"));
                }
                Ok(_) => match self.put(&token, None).await {
                    Ok(()) => return,
                    Err(reason) => reason,
                },
                Err(reason) => reason,
            };
            tracing::info!("cannot write the new join token, retrying: {}", self.with_context(&reason));
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn token(&self) -> Result<Option<JoinToken>, String> {
        let secret = self.api.get(&self.name).await.map_err(|error| error.to_string())?;
        parse_token(secret.data.as_ref())
    }

    async fn write_if_absent(&self, token: &JoinToken) -> Result<(), String> {
        let secret = self.api.get(&self.name).await.map_err(|error| error.to_string())?;
        if parse_token(secret.data.as_ref())?.is_some() {
            return Ok(());
        }
        // Conditional on the resource version, so that a concurrent write is not overwritten.
        self.put(token, secret.metadata.resource_version.as_deref()).await
    }

    async fn put(&self, token: &JoinToken, version: Option<&str>) -> Result<(), String> {
        let body = json!({"metadata": {"resourceVersion": version}, "stringData": {KEY: token.to_string()}});
        let written = self.api.patch(&self.name, &PatchParams::default(), &Patch::Merge(&body)).await;
        written.map(|_| ()).map_err(|error| error.to_string())
    }

    fn with_context(&self, reason: &str) -> String {
        format!("--join-secret {}: {reason}", self.name)
    }
}

fn parse_token(data: Option<&BTreeMap<String, ByteString>>) -> Result<Option<JoinToken>, String> {
    let Some(ByteString(bytes)) = data.and_then(|data| data.get(KEY)) else { return Ok(None) };
    let text = std::str::from_utf8(bytes).map_err(|_| format!("{KEY}: expected one line of ASCII"))?;
    if text.trim().is_empty() {
        return Ok(None);
    }
    text.parse().map(Some).map_err(|reason: String| format!("{KEY}: {reason}"))
}

/// Returns the address of another node that accepts connections at a `--join` name.
async fn reachable_peer(settings: &JoinSettings<'_>) -> Option<String> {
    for name in settings.join {
        // The name does not resolve until a pod has an address.
        let Ok(addresses) = lookup_host(name).await else { continue };
        for address in addresses.filter(|address| Some(*address) != settings.own_address) {
            if let Ok(Ok(_stream)) = timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await {
                return Some(address.to_string());
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_token_is_none_and_an_invalid_one_is_an_error() {
        let rows = [
            // data                  why
            (None, "made empty"),
            (Some(("other", "x")), "another key"),
            (Some((KEY, " \n")), "no token yet"),
        ];
        for (entry, why) in rows {
            let data = entry
                .map(|(key, text)| BTreeMap::from([(key.to_owned(), ByteString(text.as_bytes().to_vec()))]));
            assert_eq!(parse_token(data.as_ref()), Ok(None), "{why}");
        }
        let broken = BTreeMap::from([(KEY.to_owned(), ByteString(b"tollgate-join-v1.x".to_vec()))]);
        assert!(
            parse_token(Some(&broken)).unwrap_err().starts_with("token: expected a join token"),
            "an invalid token is not treated as missing"
        );
    }
}
