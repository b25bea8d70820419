//! Runs the LiteLLM proxy with one worker, which is its default, and without a database, API keys or request logs.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use serde_json::json;

use crate::chat::Model;
use crate::pypi;
use crate::targets::{Launcher, Limits};

/// Names a `litellm` program to use instead of installing one.
const BINARY_VARIABLE: &str = "TOLLGATE_BENCH_LITELLM";
const PACKAGE: &str = "litellm[proxy]==1.106.2";

pub(crate) const LIMITS: Limits = Limits {
    max_connections: 16,
    min_window: Duration::from_secs(3),
    drain_time: Duration::from_secs(1),
    rewrites_responses: true,
};

/// Returns the `litellm` program, installing it if needed.
pub(crate) fn binary() -> Result<PathBuf, String> {
    pypi::given(BINARY_VARIABLE).unwrap_or_else(|| Ok(pypi::install(PACKAGE)?.join("bin/litellm")))
}

/// Writes the configuration and returns the command that runs LiteLLM at `address`.
pub(crate) fn command(binary: &Path, address: SocketAddr, launcher: &Launcher) -> Result<Command, String> {
    let api_base = format!("http://{}/v1", launcher.upstream);
    let models = Model::ALL.map(|model| {
        let model = model.name();
        let params = json!({"model": format!("openai/{model}"), "api_base": api_base, "api_key": "bench"});
        json!({"model_name": model, "litellm_params": params})
    });
    let file = launcher.folder.join("litellm.yaml");
    std::fs::write(&file, json!({"model_list": models}).to_string())
        .map_err(|error| format!("{}: {error}", file.display()))?;
    let mut command = Command::new(binary);
    command.arg("--config").arg(file);
    command.args(["--host", &address.ip().to_string(), "--port", &address.port().to_string()]);
    // Without the first variable, LiteLLM downloads its price list at startup.
    command.env("LITELLM_LOCAL_MODEL_COST_MAP", "True").env("LITELLM_LOG", "ERROR");
    // LiteLLM's documented setting for local use without keys. It listens on loopback.
    command.env("LITELLM_DANGEROUSLY_PERMIT_WEAK_OR_UNSET_MASTER_KEY", "true");
    Ok(command)
}
