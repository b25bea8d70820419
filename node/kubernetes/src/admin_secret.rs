//! Shares a generated admin token through a Secret, so that the chart renders nothing random.

use std::fs::{DirBuilder, OpenOptions};
use std::io::Write as _;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use kube::api::{Patch, PatchParams};
use rand::distr::{Alphanumeric, SampleString as _};
use serde_json::json;

use super::client::Activity;

/// The file in the data folder from which commands in the pod read the token.
pub(super) const TOKEN_FILE: &str = "admin-token";
/// The key of the token in the Secret's data.
const KEY: &str = "token";
/// 256 bits.
const TOKEN_CHARS: usize = 43;
const WAIT_TIMEOUT: Duration = Duration::from_mins(2);
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Returns the Secret's token, and saves it in the data folder. The first node to find none generates it.
pub fn load_admin_token(name: &str, data: &Path) -> Result<String, String> {
    let with_context = |error: String| format!("--admin-token-secret {name}: {error}");
    let (runtime, connection) = super::connect(&Activity::default()).map_err(with_context)?;
    let (api, deadline) = (Api::default_namespaced(connection.client), Instant::now() + WAIT_TIMEOUT);
    let path = data.join(TOKEN_FILE);
    let saved = std::fs::read_to_string(&path).ok().filter(|token| !token.is_empty());
    let token = loop {
        match runtime.block_on(read_or_generate(&api, name)) {
            Ok(token) => break token,
            Err(error) if saved.is_some() => {
                tracing::warn!("using the saved admin token: {}", with_context(error.to_string()));
                return Ok(saved.unwrap_or_default());
            }
            Err(error) if Instant::now() > deadline => return Err(with_context(error.to_string())),
            Err(error) => tracing::info!("waiting: {}", with_context(error.to_string())),
        }
        std::thread::sleep(RETRY_DELAY);
    };
    if saved.as_ref() == Some(&token) {
        return Ok(token); // The disk may be full.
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
    save().map_err(|error| with_context(format!("cannot write {}: {error}", path.display())))?;
    Ok(token)
}

async fn read_or_generate(api: &Api<Secret>, name: &str) -> kube::Result<String> {
    let secret = api.get(name).await?;
    let stored =
        secret.data.as_ref().and_then(|data| data.get(KEY)).map(|bytes| String::from_utf8_lossy(&bytes.0));
    if let Some(token) = stored.as_deref().map(str::trim).filter(|token| !token.is_empty()) {
        return Ok(token.to_owned());
    }
    let token = Alphanumeric.sample_string(&mut rand::rng(), TOKEN_CHARS);
    // Conditional on the resource version, so that only one node's token is stored.
    let body = json!({"metadata": {"resourceVersion": secret.metadata.resource_version}, "stringData": {KEY: token}});
    api.patch(name, &PatchParams::default(), &Patch::Merge(&body)).await?;
    Ok(token)
}
