//! Shares a generated admin token through a Secret, so that the chart renders nothing random.

use std::fs::{DirBuilder, OpenOptions};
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

use super::client::{Activity, ConnectError};

/// The file in the data directory from which commands in the pod read the token.
pub(super) const TOKEN_FILE: &str = "admin-token";
/// The key of the token in the Secret's data.
const KEY: &str = "token";
/// This many random letters and digits have 256 bits of entropy.
const TOKEN_CHARS: usize = 43;
const WAIT_TIMEOUT: Duration = Duration::from_mins(2);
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
    #[error("cannot write {}: {source}", path.display())]
    Save { path: PathBuf, source: io::Error },
}

/// Returns the Secret's token, and saves it in the data directory. The first node to find none generates it.
pub fn load_admin_token(name: &str, data: &Path) -> Result<String, AdminTokenError> {
    let with_context = |source| AdminTokenError { secret: name.to_owned(), source };
    let (runtime, connection) =
        super::connect(&Activity::default()).map_err(Cause::Connect).map_err(with_context)?;
    let api = Api::default_namespaced(connection.client);
    let deadline = Instant::now() + WAIT_TIMEOUT;
    let path = data.join(TOKEN_FILE);
    let saved = std::fs::read_to_string(&path).ok().filter(|token| !token.is_empty());

    let token = loop {
        let result = runtime.block_on(read_or_generate(&api, name));
        match result.map_err(|error| with_context(Cause::Request(error.into()))) {
            Ok(token) => break token,
            Err(error) if saved.is_some() => {
                tracing::warn!("using the saved admin token: {error}");
                return Ok(saved.unwrap_or_default());
            }
            Err(error) if Instant::now() > deadline => return Err(error),
            Err(error) => tracing::info!("waiting: {error}"),
        }
        std::thread::sleep(RETRY_DELAY);
    };

    if saved.as_ref() == Some(&token) {
        return Ok(token); // Avoid a needless write, because the disk may be full.
    }
    let save = || {
        DirBuilder::new().recursive(true).mode(0o700).create(data)?;
        OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(&path)?
            .write_all(token.as_bytes())
    };
    save().map_err(|source| with_context(Cause::Save { path, source }))?;
    Ok(token)
}

async fn read_or_generate(api: &Api<Secret>, name: &str) -> kube::Result<String> {
    let secret = api.get(name).await?;
    if let Some(ByteString(bytes)) = secret.data.as_ref().and_then(|data| data.get(KEY)) {
        let stored = String::from_utf8_lossy(bytes);
        if !stored.trim().is_empty() {
            return Ok(stored.trim().to_owned());
        }
    }

    let token = Alphanumeric.sample_string(&mut rand::rng(), TOKEN_CHARS);
    // Conditional on the resource version, so that only one node's token is stored.
    let body = json!({"metadata": {"resourceVersion": secret.metadata.resource_version}, "stringData": {KEY: token}});
    api.patch(name, &PatchParams::default(), &Patch::Merge(&body)).await?;
    Ok(token)
}
