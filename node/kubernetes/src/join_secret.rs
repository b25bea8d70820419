//! Shares the join token through a Secret. The bootstrap node writes the token and all other nodes read it. A token in
//! the Secret marks the cluster as existing, so no node bootstraps a second cluster after losing its persistent volume.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use kube::api::{Patch, PatchParams};
use serde_json::json;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::{Instant, sleep, timeout};
use tollgate_cluster::identity::token::JoinToken;

use super::client::{self, Activity, ConnectError};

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
    pub own_address: Option<SocketAddr>,
}

/// Why the join token cannot be read from or written to the named Secret.
#[derive(Debug, thiserror::Error)]
#[error("--join-secret {secret}: {source}")]
pub struct JoinSecretError {
    secret: String,
    source: Cause,
}

#[derive(Debug, thiserror::Error)]
enum Cause {
    #[error(transparent)]
    Request(Box<kube::Error>),
    #[error("{KEY}: expected one line of ASCII")]
    NotText,
    /// `reason` never contains the token.
    #[error("{KEY}: {reason}")]
    InvalidToken { reason: String },
    #[error("the Secret has no token, but a node at {address} is running and may be in a cluster")]
    PeerIsRunning { address: SocketAddr },
    #[error("the Secret has no token yet; --bootstrap-node writes it")]
    NoToken,
    #[error("the token belongs to another cluster, so two clusters exist")]
    TwoClusters,
    #[error("not replacing another cluster's token")]
    ForeignToken,
}

impl From<kube::Error> for Cause {
    fn from(error: kube::Error) -> Self {
        Self::Request(error.into())
    }
}

impl JoinSecret {
    /// Refers to the named Secret in the default namespace of the pod or of KUBECONFIG.
    pub async fn connect(name: &str) -> Result<Self, ConnectError> {
        let client = client::connect(&Activity::default()).await?;
        Ok(Self { api: Api::default_namespaced(client.client), name: name.to_owned() })
    }

    /// Waits until the Secret has a token or this node may bootstrap the cluster. It may bootstrap if it is the
    /// designated node, there is no token, and no other node is listening at the join addresses.
    pub async fn start_action(&self, settings: &JoinSettings<'_>) -> Result<StartAction, JoinSecretError> {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        let mut last_message = String::new();
        loop {
            let reason = match self.token().await {
                Ok(Some(token)) => return Ok(StartAction::Join(token)),
                Ok(None) if settings.is_bootstrap_node => match reachable_peer(settings).await {
                    None => return Ok(StartAction::Bootstrap),
                    Some(address) => Cause::PeerIsRunning { address },
                },
                Ok(None) => Cause::NoToken,
                Err(reason) => reason,
            };
            let error = self.with_context(reason);
            if Instant::now() > deadline {
                return Err(error);
            }
            let message = error.to_string();
            if message != last_message {
                tracing::info!("waiting: {message}");
                last_message = message;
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
                    return tracing::error!("{}", self.with_context(Cause::TwoClusters));
                }
                Ok(None) => self.write_if_absent(&token).await.err(),
                Err(reason) => Some(reason),
            };
            if let Some(reason) = failed {
                tracing::info!("cannot write the join token, retrying: {}", self.with_context(reason));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Replaces this cluster's previous token. Retries until the API server is reachable.
    pub async fn replace(self, token: JoinToken) {
        loop {
            let reason = match self.token().await {
                Ok(Some(existing)) if existing.cluster != token.cluster => {
                    return tracing::error!("{}", self.with_context(Cause::ForeignToken));
                }
                Ok(_) => match self.put(&token, None).await {
                    Ok(()) => return,
                    Err(reason) => reason,
                },
                Err(reason) => reason,
            };
            tracing::info!("cannot write the new join token, retrying: {}", self.with_context(reason));
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn token(&self) -> Result<Option<JoinToken>, Cause> {
        let secret = self.api.get(&self.name).await?;
        parse_token(secret.data.as_ref())
    }

    async fn write_if_absent(&self, token: &JoinToken) -> Result<(), Cause> {
        let secret = self.api.get(&self.name).await?;
        if parse_token(secret.data.as_ref())?.is_some() {
            return Ok(());
        }
        // Conditional on the resource version, so that a concurrent write is not overwritten.
        self.put(token, secret.metadata.resource_version.as_deref()).await
    }

    /// Writes the token. If `version` is given, this fails unless the Secret still has that resource version.
    async fn put(&self, token: &JoinToken, version: Option<&str>) -> Result<(), Cause> {
        let body = json!({"metadata": {"resourceVersion": version}, "stringData": {KEY: token.to_string()}});
        self.api.patch(&self.name, &PatchParams::default(), &Patch::Merge(&body)).await?;
        Ok(())
    }

    fn with_context(&self, source: Cause) -> JoinSecretError {
        JoinSecretError { secret: self.name.clone(), source }
    }
}

fn parse_token(data: Option<&BTreeMap<String, ByteString>>) -> Result<Option<JoinToken>, Cause> {
    let Some(ByteString(bytes)) = data.and_then(|data| data.get(KEY)) else { return Ok(None) };
    let text = std::str::from_utf8(bytes).map_err(|_| Cause::NotText)?;
    if text.trim().is_empty() {
        return Ok(None);
    }
    text.parse().map(Some).map_err(|reason| Cause::InvalidToken { reason })
}

/// Returns the address of another node that accepts connections at a `--join` name.
async fn reachable_peer(settings: &JoinSettings<'_>) -> Option<SocketAddr> {
    for name in settings.join {
        // The name does not resolve until a pod has an address.
        let Ok(addresses) = lookup_host(name).await else { continue };
        for address in addresses.filter(|address| Some(*address) != settings.own_address) {
            if let Ok(Ok(_stream)) = timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await {
                return Some(address);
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
            assert_eq!(parse_token(data.as_ref()).unwrap(), None, "{why}");
        }
        let broken = BTreeMap::from([(KEY.to_owned(), ByteString(b"tollgate-join-v1.x".to_vec()))]);
        assert!(
            parse_token(Some(&broken)).unwrap_err().to_string().starts_with("token: expected a join token"),
            "an invalid token is not treated as missing"
        );
    }
}
