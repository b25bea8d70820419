//! Runs Tollgate as in production: the release binary, a manifest directory, routing by model, a provider credential,
//! metering, metrics and an access log file.

use std::fmt::Write as _;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::chat::Model;
use crate::process::free_address;
use crate::targets::Launcher;

/// Names a binary to measure instead of the one that Cargo built.
const BINARY_VARIABLE: &str = "TOLLGATE_BENCH_GATEWAY";

const ACCESS_LOG: &str = "tollgate-access.log";

/// Returns the binary to measure.
pub(crate) fn binary() -> Result<PathBuf, String> {
    let given = std::env::var_os(BINARY_VARIABLE).map(PathBuf::from);
    let built = option_env!("CARGO_BIN_EXE_tollgate").map(PathBuf::from);
    let path =
        given.or(built).ok_or_else(|| format!("cargo built no binary, and {BINARY_VARIABLE} is not set"))?;
    if path.is_file() { Ok(path) } else { Err(format!("{} is not a file", path.display())) }
}

/// Writes the manifests and returns the command that runs Tollgate at `address`, with additional `resources`.
pub(crate) fn command(
    binary: &Path,
    address: SocketAddr,
    launcher: &Launcher,
    resources: &str,
) -> Result<Command, String> {
    let manifests = launcher.directory.join("manifests");
    let file = manifests.join("bench.yaml");
    std::fs::create_dir_all(&manifests)
        .and_then(|()| std::fs::write(&file, manifest(launcher.upstream) + resources))
        .map_err(|error| format!("{}: {error}", file.display()))?;
    let mut command = Command::new(binary);
    command.arg("run").arg("-f").arg(&manifests);
    command.args(["--listen", &address.to_string(), "--admin", &free_address()?.to_string()]);
    command.args(["--workers", &launcher.workers.to_string()]);
    command.arg("--access-log").arg(launcher.directory.join(ACCESS_LOG));
    command.args(["--cluster", &free_address()?.to_string()]);
    command.env("TOLLGATE_DATA", launcher.directory.join(format!("data-{}", address.port())));
    Ok(command)
}

/// Truncates the access log, which would fill the disk in a long run. Returns its previous size in bytes.
pub(crate) fn truncate_access_log(launcher: &Launcher) -> usize {
    let path = launcher.directory.join(ACCESS_LOG);
    let Ok(file) = std::fs::OpenOptions::new().write(true).open(path) else {
        return 0;
    };
    let length = file.metadata().map_or(0, |metadata| metadata.len());
    // The gateway appends, so it continues at the new end. A failure to truncate does not invalidate the run.
    let _emptied = file.set_len(0);
    usize::try_from(length).unwrap_or(usize::MAX)
}

/// A manifest that routes every model to the provider.
pub(crate) fn manifest(upstream: SocketAddr) -> String {
    OWN_RESOURCES.to_owned() + &routing(upstream)
}

/// The resources that Envoy AI Gateway gets too. The route's `spec` is last.
pub(crate) fn routing(upstream: SocketAddr) -> String {
    let mut text =
        ROUTING.replace("ADDRESS", &upstream.ip().to_string()).replace("PORT", &upstream.port().to_string());
    for (backend, is_anthropic) in [("provider", false), ("messages", true)] {
        writeln!(
            text,
            "  - timeouts: {{request: 10m}}\n    backendRefs: [{{name: {backend}}}]\n    matches:"
        )
        .expect("writing to a string cannot fail");
        for model in Model::ALL.into_iter().filter(|model| model.is_anthropic() == is_anthropic) {
            writeln!(text, "    - headers: [{{type: Exact, name: x-ai-eg-model, value: {}}}]", model.name())
                .expect("writing to a string cannot fail");
        }
    }
    text
}

const OWN_RESOURCES: &str = "\
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: tollgate}
spec: {controllerName: tollgate.dev/gateway}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: bench}
spec:
  gatewayClassName: tollgate
  listeners: [{name: http, protocol: HTTP, port: 1975}]
---
apiVersion: tollgate.dev/v1alpha1
kind: PriceList
metadata: {name: bench}
spec:
  prices: [{models: ['bench*'], perMillionTokens: {input: '3', output: '15'}}]
";

const ROUTING: &str = "\
---
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: Backend
metadata: {name: provider, namespace: default}
spec:
  endpoints: [{ip: {address: 'ADDRESS', port: PORT}}]
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {name: provider, namespace: default}
spec:
  schema: {name: OpenAI}
  backendRef: {group: gateway.envoyproxy.io, kind: Backend, name: provider}
---
apiVersion: v1
kind: Secret
metadata: {name: provider, namespace: default}
stringData: {apiKey: bench-provider-key}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: BackendSecurityPolicy
metadata: {name: provider, namespace: default}
spec:
  type: APIKey
  apiKey: {secretRef: {name: provider}}
  targetRefs: [{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: provider}]
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {name: messages, namespace: default}
spec:
  schema: {name: Anthropic}
  backendRef: {group: gateway.envoyproxy.io, kind: Backend, name: provider}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: BackendSecurityPolicy
metadata: {name: messages, namespace: default}
spec:
  type: AnthropicAPIKey
  anthropicAPIKey: {secretRef: {name: provider}}
  targetRefs: [{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: messages}]
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIGatewayRoute
metadata: {name: bench, namespace: default}
spec:
  parentRefs: [{group: gateway.networking.k8s.io, kind: Gateway, name: bench}]
  rules:
";
