//! Runs the LiteLLM proxy with one worker, which is its default, and without a database, API keys or request logs.
//! It runs as the Python proxy, or with its Rust gateway in front.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::chat::{CLIENT_KEY, Model};
use crate::http1::find;
use crate::pypi;
use crate::targets::{Launcher, Limits};

/// Names a `litellm` program to use instead of installing one.
const BINARY_VARIABLE: &str = "TOLLGATE_BENCH_LITELLM";
const INSTALLER: &str = include_str!("install_litellm.py");

pub(crate) const LIMITS: Limits = Limits {
    max_connections: 16,
    min_window: Duration::from_secs(3),
    drain_time: Duration::from_secs(1),
    rewrites_responses: true,
};

/// Returns the `litellm` program, installing it if needed.
pub(crate) fn binary() -> Result<PathBuf, String> {
    pypi::given(BINARY_VARIABLE)
        .unwrap_or_else(|| pypi::run(Command::new("python3").args(["-c", INSTALLER])).map(PathBuf::from))
}

/// Writes the configuration and returns the command that runs LiteLLM at `address`.
pub(crate) fn command(binary: &Path, address: SocketAddr, launcher: &Launcher) -> Result<Command, String> {
    configure(binary, address, launcher, &json!({}))
}

fn configure(
    binary: &Path,
    address: SocketAddr,
    launcher: &Launcher,
    settings: &Value,
) -> Result<Command, String> {
    let models = Model::ALL.map(|model| {
        let (provider, prefix) = if model.is_anthropic() { ("anthropic", "") } else { ("openai", "/v1") };
        let model = model.name();
        let api_base = format!("http://{}{prefix}", launcher.upstream);
        let params =
            json!({"model": format!("{provider}/{model}"), "api_base": api_base, "api_key": "bench"});
        json!({"model_name": model, "litellm_params": params})
    });
    let file = launcher.directory.join("litellm.yaml");
    std::fs::write(&file, json!({"model_list": models, "general_settings": settings}).to_string())
        .map_err(|error| format!("{}: {error}", file.display()))?;
    let mut command = Command::new(binary);
    command.arg("--config").arg(file);
    command.args(["--host", &address.ip().to_string(), "--port", &address.port().to_string()]);
    // Without the first variable, LiteLLM downloads its price list at startup.
    command.env("LITELLM_LOCAL_MODEL_COST_MAP", "True").env("LITELLM_LOG", "ERROR");
    command.env("LITELLM_TELEMETRY_DISABLED", "true").env("AWS_EC2_METADATA_DISABLED", "true");
    // LiteLLM's documented setting for local use without keys. It listens on loopback.
    command.env("LITELLM_DANGEROUSLY_PERMIT_WEAK_OR_UNSET_MASTER_KEY", "true");
    Ok(command)
}

/// Like `command`, with the Rust gateway in front.
pub(crate) fn rust_command(
    binary: &Path,
    address: SocketAddr,
    launcher: &Launcher,
) -> Result<Command, String> {
    // It serves only requests whose key it can check itself.
    let mut command = configure(binary, address, launcher, &json!({"master_key": CLIENT_KEY}))?;
    command.env("LITELLM_RUST_FIRST", "true");
    Ok(command)
}

/// Fails unless the Rust gateway serves the request itself. It passes what it does not support to Python.
pub(crate) async fn check_rust(address: SocketAddr, request: &[u8]) -> Result<(), String> {
    let read = async {
        let mut stream = TcpStream::connect(address).await?;
        stream.write_all(request).await?;
        let mut head = Vec::new();
        while find(&head, b"\r\n\r\n").is_none() && stream.read_buf(&mut head).await? > 0 {}
        std::io::Result::Ok(String::from_utf8_lossy(&head).into_owned())
    };
    let head = read.await.map_err(|error| error.to_string())?;
    if head.contains("x-litellm-gateway: rust") { Ok(()) } else { Err(format!("not served in Rust: {head}")) }
}
