//! Shares a generated admin token through a Secret, so that all nodes accept the same token and the Helm chart
//! need not render anything random.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use kube::api::{Patch, PatchParams};
use rand::distr::{Alphanumeric, SampleString as _};
use serde_json::json;
use tokio::runtime::Runtime;

use super::client::{Activity, ConnectError};

/// The key of the token in the Secret's data.
const KEY: &str = "token";
/// The key of a second token that is valid while the first is being replaced.
const PREVIOUS_KEY: &str = "previous-token";
/// This many random letters and digits have 256 bits of entropy.
const TOKEN_CHARS: usize = 43;
const WAIT_TIMEOUT: Duration = Duration::from_mins(2);
const READ_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Why the admin token cannot be loaded from the named Secret.
#[derive(Debug, thiserror::Error)]
#[error("--admin-token-secret {secret}: {source}")]
pub struct AdminTokenError {
    secret: String,
    source: Cause,
}

#[derive(Debug, thiserror::Error)]
enum Cause {
    #[error(transparent)]
    Connect(ConnectError),
    #[error(transparent)]
    Request(Box<kube::Error>),
    #[error("the API server has not responded within {} s", READ_TIMEOUT.as_secs())]
    TimedOut,
    #[error("it has no `{KEY}`")]
    Empty,
    #[error("cannot write {}: {source}", path.display())]
    Save { path: PathBuf, source: io::Error },
}

/// The Secret with the admin token. All methods block.
pub struct AdminSecret {
    name: String,
    api: Api<Secret>,
    runtime: Runtime,
    /// A file with a copy of the token. Commands in the pod read it, and so does this node if it starts while the API
    /// server is unreachable.
    copy: Option<PathBuf>,
}

impl AdminSecret {
    /// Connects to the API server of the pod or of KUBECONFIG.
    pub fn connect(name: &str, copy: Option<PathBuf>) -> Result<Self, AdminTokenError> {
        let name = name.to_owned();
        match super::connect(&Activity::default()) {
            Ok((runtime, connection)) => {
                Ok(Self { name, api: Api::default_namespaced(connection.client), runtime, copy })
            }
            Err(error) => Err(AdminTokenError { secret: name, source: Cause::Connect(error) }),
        }
    }

    /// Returns the valid tokens when the node starts. The first node to find none generates one.
    pub fn load(&self) -> Result<Vec<String>, AdminTokenError> {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        let saved = self.saved();
        loop {
            let result = self.runtime.block_on(read_or_generate(&self.api, &self.name));
            match result.map_err(|error| self.error(Cause::Request(error.into()))) {
                Ok(tokens) => return self.save(&tokens).map(|()| tokens),
                Err(error) if !saved.is_empty() => {
                    tracing::warn!("using the saved admin token: {error}");
                    return Ok(vec![saved]);
                }
                Err(error) if Instant::now() > deadline => return Err(error),
                Err(error) => tracing::info!("waiting: {error}"),
            }
            std::thread::sleep(RETRY_DELAY);
        }
    }

    /// Returns the tokens that are valid now.
    pub fn read(&self) -> Result<Vec<String>, AdminTokenError> {
        let get = async { tokio::time::timeout(READ_TIMEOUT, self.api.get(&self.name)).await };
        let secret = self.runtime.block_on(get).map_err(|_| self.error(Cause::TimedOut))?;
        let secret = secret.map_err(|error| self.error(Cause::Request(error.into())))?;
        let tokens = tokens_of(&secret).ok_or_else(|| self.error(Cause::Empty))?;
        // A failed save is only logged. Otherwise a full disk would keep a replaced token valid.
        if let Err(error) = self.save(&tokens) {
            tracing::warn!("{error}");
        }
        Ok(tokens)
    }

    fn saved(&self) -> String {
        self.copy.as_ref().and_then(|path| fs::read_to_string(path).ok()).unwrap_or_default()
    }

    /// Saves the first token. A needless write is avoided, because the disk may be full.
    fn save(&self, tokens: &[String]) -> Result<(), AdminTokenError> {
        match (&self.copy, tokens.first()) {
            (Some(path), Some(token)) if *token != self.saved() => write_private(path, token)
                .map_err(|source| self.error(Cause::Save { path: path.clone(), source })),
            (_, _) => Ok(()),
        }
    }

    fn error(&self, source: Cause) -> AdminTokenError {
        AdminTokenError { secret: self.name.clone(), source }
    }
}

fn write_private(path: &Path, text: &str) -> io::Result<()> {
    if let Some(directory) = path.parent() {
        DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    }
    OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(path)?
        .write_all(text.as_bytes())
}

/// The token, followed by the previous one if there is any.
fn tokens_of(secret: &Secret) -> Option<Vec<String>> {
    let value = |key: &str| {
        let ByteString(bytes) = secret.data.as_ref()?.get(key)?;
        let text = String::from_utf8_lossy(bytes).trim().to_owned();
        if text.is_empty() { None } else { Some(text) }
    };
    let mut tokens = vec![value(KEY)?];
    tokens.extend(value(PREVIOUS_KEY));
    Some(tokens)
}

async fn read_or_generate(api: &Api<Secret>, name: &str) -> kube::Result<Vec<String>> {
    let secret = api.get(name).await?;
    if let Some(tokens) = tokens_of(&secret) {
        return Ok(tokens);
    }

    let token = Alphanumeric.sample_string(&mut rand::rng(), TOKEN_CHARS);
    // Conditional on the resource version, so that only one node's token is stored.
    let body = json!({"metadata": {"resourceVersion": secret.metadata.resource_version}, "stringData": {KEY: token}});
    api.patch(name, &PatchParams::default(), &Patch::Merge(&body)).await?;
    Ok(vec![token])
}
