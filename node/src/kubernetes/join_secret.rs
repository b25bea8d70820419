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

use super::client::{self, Pulses};
use crate::settings::Run;

/// The key of the token in the Secret's data.
const KEY: &str = "token";
/// Long enough for nodes that start together. After a timeout, the node exits and is restarted.
const WAIT: Duration = Duration::from_mins(2);
const LOOK: Duration = Duration::from_millis(500);
/// Timeout for checking whether another node is listening.
const REACH: Duration = Duration::from_secs(2);

/// The Secret that holds the join token.
#[derive(Clone)]
pub(crate) struct JoinSecret {
    api: Api<Secret>,
    name: String,
}

/// What a node with an empty data directory should do.
pub(crate) enum Entry {
    Found,
    Join(JoinToken),
}

impl JoinSecret {
    /// Refers to the named Secret in the default namespace of the pod or of KUBECONFIG.
    pub(crate) async fn of(name: &str) -> Result<Self, String> {
        let client = client::connect(&Pulses::default()).await?;
        Ok(Self { api: Api::default_namespaced(client), name: name.to_owned() })
    }

    /// Waits until the Secret has a token or this node may bootstrap the cluster. It may bootstrap if it is the
    /// designated node, there is no token, and no other node is listening at the join addresses.
    pub(crate) async fn entry(&self, run: &Run) -> Result<Entry, String> {
        let deadline = Instant::now() + WAIT;
        let founds = run.founder.as_ref().is_some_and(|founder| *founder == run.node());
        let mut last = String::new();
        loop {
            let why = match self.token().await {
                Ok(Some(token)) => return Ok(Entry::Join(token)),
                Ok(None) if founds => match answering(run).await {
                    None => return Ok(Entry::Found),
                    Some(address) => format!("no token, but {address} is up and may be in a cluster"),
                },
                Ok(None) => "no token yet; the bootstrap node (--founder) writes it".to_owned(),
                Err(why) => why,
            };
            if Instant::now() > deadline {
                return Err(self.said(&why));
            }
            if why != last {
                tracing::info!("waiting: {}", self.said(&why));
                last = why;
            }
            sleep(LOOK).await;
        }
    }

    /// Writes the token unless the Secret already has one. Retries until the API server is reachable.
    pub(crate) async fn publish(self, token: JoinToken) {
        loop {
            let failed = match self.token().await {
                Ok(Some(there)) if there.cluster == token.cluster => return,
                Ok(Some(_)) => {
                    return tracing::error!(
                        "{}",
                        self.said("the token belongs to another cluster, so two clusters exist")
                    );
                }
                Ok(None) => self.write(&token).await.err(),
                Err(why) => Some(why),
            };
            if let Some(why) = failed {
                tracing::info!("cannot write the join token, retrying: {}", self.said(&why));
            }
            sleep(LOOK).await;
        }
    }

    /// Replaces this cluster's previous token. Retries until the API server is reachable.
    pub(crate) async fn replace(self, token: JoinToken) {
        loop {
            let why = match self.token().await {
                Ok(Some(there)) if there.cluster != token.cluster => {
                    return tracing::error!("{}", self.said("not replacing another cluster's token"));
                }
                Ok(_) => match self.put(&token, None).await {
                    Ok(()) => return,
                    Err(why) => why,
                },
                Err(why) => why,
            };
            tracing::info!("cannot write the new join token, retrying: {}", self.said(&why));
            sleep(LOOK).await;
        }
    }

    async fn token(&self) -> Result<Option<JoinToken>, String> {
        let secret = self.api.get(&self.name).await.map_err(|error| error.to_string())?;
        read(secret.data.as_ref())
    }

    async fn write(&self, token: &JoinToken) -> Result<(), String> {
        let secret = self.api.get(&self.name).await.map_err(|error| error.to_string())?;
        if read(secret.data.as_ref())?.is_some() {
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

    fn said(&self, why: &str) -> String {
        format!("--join-secret {}: {why}", self.name)
    }
}

fn read(data: Option<&BTreeMap<String, ByteString>>) -> Result<Option<JoinToken>, String> {
    let Some(ByteString(bytes)) = data.and_then(|data| data.get(KEY)) else { return Ok(None) };
    let text = std::str::from_utf8(bytes).map_err(|_| format!("{KEY}: expected one line of ASCII"))?;
    if text.trim().is_empty() {
        return Ok(None);
    }
    text.parse().map(Some).map_err(|why: String| format!("{KEY}: {why}"))
}

/// Returns the address of another node that accepts connections at a `--join` name.
async fn answering(run: &Run) -> Option<String> {
    for name in &run.join {
        // The name does not resolve until a pod has an address.
        let Ok(addresses) = lookup_host(name).await else { continue };
        for address in addresses.filter(|address| Some(*address) != run.cluster) {
            if let Ok(Ok(_stream)) = timeout(REACH, TcpStream::connect(address)).await {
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
    fn what_is_in_the_secret() {
        let rows = [
            // data                  why
            (None, "made empty"),
            (Some(("other", "x")), "another key"),
            (Some((KEY, " \n")), "no token yet"),
        ];
        for (entry, why) in rows {
            let data = entry
                .map(|(key, text)| BTreeMap::from([(key.to_owned(), ByteString(text.as_bytes().to_vec()))]));
            assert_eq!(read(data.as_ref()), Ok(None), "{why}");
        }
        let broken = BTreeMap::from([(KEY.to_owned(), ByteString(b"tollgate-join-v1.x".to_vec()))]);
        assert!(
            read(Some(&broken)).unwrap_err().starts_with("token: expected a join token"),
            "never taken for none"
        );
    }
}
