//! Runs the official MCP conformance suite. Every scenario that passes directly must also pass through one node, and
//! through three nodes behind a round-robin load balancer.

use tollgate_harness::Gateway;
use tollgate_harness::child::Server;
use tollgate_harness::cluster::Cluster;
use tollgate_harness::conformance::{Report, Scenario, Suite, regressions};
use tollgate_harness::manifest::GATEWAY;
use tollgate_harness::npm::NPM;
use tollgate_harness::python::Venv;
use tollgate_harness::skip::{PYTHON, skip};

/// The last protocol revision with sessions, and the number of passing scenarios (all of them).
const SESSIONS: (&str, usize) = ("2025-11-25", 33);
/// The first stateless revision. One further scenario, for an extension, has no check yet.
const STATELESS: (&str, usize) = ("2026-07-28", 49);

/// The client scenarios for each revision, excluding OAuth.
const CLIENT_SCENARIOS: [(&str, &[&str]); 2] = [
    (
        SESSIONS.0,
        &[
            "initialize",
            "tools_call",
            "elicitation-sep1034-client-defaults",
            "sse-retry",
            "json-schema-2020-12-preservation",
        ],
    ),
    (
        STATELESS.0,
        &[
            "tools_call",
            "request-metadata",
            "sep-2322-client-request-state",
            "http-standard-headers",
            "http-custom-headers",
            "http-invalid-tool-headers",
            "json-schema-ref-no-deref",
            "json-schema-2020-12-preservation",
        ],
    ),
];

/// A route to the suite's mock server.
const ROUTE: &str = "
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: tollgate}
spec: {controllerName: tollgate.dev/gateway}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: tollgate}
spec:
  gatewayClassName: tollgate
  listeners: [{name: http, protocol: HTTP, port: 1975}]
---
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: Backend
metadata: {name: suite}
spec: {endpoints: [{ip: {address: 127.0.0.1, port: SERVER_PORT}}]}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: MCPRoute
metadata: {name: suite}
spec:
  parentRefs: [{name: tollgate}]
  prefixMode: Never
  backendRefs: [{group: gateway.envoyproxy.io, kind: Backend, name: suite, path: SERVER_PATH}]
";

/// Returns `None` and skips the test if a dependency is unavailable.
fn prepare() -> Option<(Suite, Venv)> {
    let suite = Suite::prepare().map_err(|reason| skip(&reason, NPM)).ok()?;
    let venv = Venv::prepare("mcp").map_err(|reason| skip(&reason, PYTHON)).ok()?;
    Some((suite, venv))
}

/// Runs a revision's scenarios against a new server.
fn report(suite: &Suite, venv: &Venv, revision: &str, flags: &[&str]) -> Report {
    let server = Server::start(venv.command("mcp_server.py").args(flags), &["listening on "]);
    suite.test_server(revision, &format!("{}/mcp", server.url(0)))
}

/// Prints the failed checks.
fn print_failures(revision: &str, name: &str, scenario: &Scenario) {
    for (check, reason) in &scenario.failed {
        println!("{revision} {name}: {check}: {reason}");
    }
}

/// A server that responds with plain JSON cannot send notifications or requests before its response. The comparison
/// must report exactly those scenarios.
#[test]
fn comparison() {
    let Some((suite, venv)) = prepare() else { return };
    let direct = report(&suite, &venv, SESSIONS.0, &[]);
    assert_eq!(regressions(&direct, &direct), [""; 0]);
    let lost = regressions(&direct, &report(&suite, &venv, SESSIONS.0, &["--json"]));
    let mut scenarios: Vec<_> = lost.iter().map(|line| line.split_once(':').unwrap().0).collect();
    scenarios.dedup();
    let expected = [
        "elicitation-sep1034-defaults",
        "elicitation-sep1330-enums",
        "server-sse-multiple-streams",
        "server-sse-polling",
        "tools-call-elicitation",
        "tools-call-sampling",
        "tools-call-with-logging",
        "tools-call-with-progress",
    ];
    assert_eq!(scenarios, expected, "{}", lost.join("\n"));
}

/// Builds a manifest with `route` and a backend on these local ports.
fn manifest_for(ports: &[u16], route: &str) -> String {
    let endpoints: Vec<_> =
        ports.iter().map(|port| format!("{{ip: {{address: 127.0.0.1, port: {port}}}}}")).collect();
    let endpoints = endpoints.join(", ");
    let backend = "apiVersion: gateway.envoyproxy.io/v1alpha1\nkind: Backend\nmetadata: {name: there}\n";
    format!("{GATEWAY}---\n{backend}spec: {{endpoints: [{endpoints}]}}\n---\n{route}")
}

const TOOLS: &str = "apiVersion: aigateway.envoyproxy.io/v1beta1
kind: MCPRoute
metadata: {name: tools}
spec: {parentRefs: [{name: tollgate}], prefixMode: Never, backendRefs: [{group: gateway.envoyproxy.io, kind: Backend, name: there}]}
";
/// A round-robin route.
const ROUND_ROBIN: &str = "apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: balancer}
spec:
  parentRefs: [{name: tollgate}]
  rules: [{backendRefs: [{group: gateway.envoyproxy.io, kind: Backend, name: there}]}]
";

#[tokio::test(flavor = "multi_thread")]
async fn through_one_node_and_through_three() {
    let Some((suite, venv)) = prepare() else { return };
    let server = Server::start(&mut venv.command("mcp_server.py"), &["listening on "]);
    let port = |url: &str| url.rsplit(':').next().unwrap().parse().unwrap();
    let manifest = manifest_for(&[port(server.url(0))], TOOLS);
    let one = Gateway::start(&manifest).await;
    let three = Cluster::start(3, &manifest).await;
    let nodes: Vec<u16> = three.running().map(|node| node.client.address.port()).collect();
    let balancer = Gateway::start(&manifest_for(&nodes, ROUND_ROBIN)).await;
    for (revision, expected) in [SESSIONS, STATELESS] {
        let run =
            |url: &str| tokio::task::block_in_place(|| suite.test_server(revision, &format!("{url}/mcp")));
        let direct = run(server.url(0));
        for (name, scenario) in &direct {
            print_failures(revision, name, scenario);
        }
        let passing = direct.values().filter(|scenario| scenario.passes()).count();
        assert_eq!(passing, expected, "{revision} without a gateway");
        for (gateway, what) in [(&one, "one node"), (&balancer, "three nodes")] {
            let through = run(&format!("http://{}", gateway.client.address));
            assert_eq!(regressions(&direct, &through), [""; 0], "{revision} through {what}");
        }
    }
}

#[test]
fn client() {
    let Some((suite, venv)) = prepare() else { return };
    let directory = tempfile::tempdir().unwrap();
    let manifest = directory.path().join("route.yaml");
    std::fs::write(&manifest, ROUTE).unwrap();
    let mut drive = venv.command("mcp_drive.py");
    drive.arg("--gateway").arg(env!("CARGO_BIN_EXE_tollgate")).arg(&manifest);
    let mut failing = Vec::new();
    for (revision, scenarios) in CLIENT_SCENARIOS {
        for name in scenarios {
            let scenario = suite.test_client(revision, name, &drive);
            print_failures(revision, name, &scenario);
            if !scenario.passes() {
                failing.push((revision, name));
            }
        }
    }
    assert_eq!(failing, []);
}
