//! The Helm chart: its CRDs match the binary's, an API server accepts its output, and its role covers exactly the
//! watched kinds. Nodes started with its arguments form one cluster and stay in it.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::autoscaling::v2::HorizontalPodAutoscaler;
use k8s_openapi::api::core::v1::{Secret, Service, ServiceAccount};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::api::rbac::v1::{ClusterRole, ClusterRoleBinding, Role, RoleBinding};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use tollgate_harness::gateway::Settings;
use tollgate_harness::kubernetes::{Kubernetes, NEEDS};
use tollgate_harness::python::{Script, Venv};
use tollgate_harness::skip::{PYTHON, skip};
use tollgate_harness::{Gateway, Process, until};

/// The error for a kind that a bare API server lacks: an operator installs it, or its API group is disabled.
const UNKNOWN_KIND: &str = "no matches for kind";

fn chart() -> PathBuf {
    PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/chart"))
}

/// The objects that Helm renders from the chart, or the reason why Helm is unavailable.
fn rendered(values: &str) -> Result<Vec<Value>, String> {
    let venv = Venv::prepare("helm")?;
    let chart = chart();
    let environment = [("TEST_CHART", chart.to_str().unwrap()), ("TEST_VALUES", values)];
    let timeout = Duration::from_mins(1);
    let objects = venv.run(&Script { name: "render_chart.py", environment: &environment, timeout }).unwrap();
    Ok(serde_json::from_str(&objects).unwrap_or_else(|error| panic!("{error}: {objects}")))
}

#[tokio::test]
async fn chart_crds_match_the_crds_command() {
    let (code, printed) = Process::run(&["crds"], &[]).await;
    assert_eq!(code, 0, "{printed}");
    let files = ["ai-gateway-crds/crds.yaml", "crds/tollgate.yaml"];
    let kept = files.map(|file| std::fs::read_to_string(chart().join(file)).unwrap()).concat();
    assert!(kept.trim_end() == printed.trim_end(), "regenerate with deploy/update-chart-crds");
}

#[tokio::test]
async fn what_it_renders_is_taken_by_an_api_server() {
    let kubernetes = match Kubernetes::start().await {
        Ok(kubernetes) => kubernetes,
        Err(reason) => return skip(&reason, NEEDS),
    };
    for values in ["default", "full"] {
        let all = match rendered(values) {
            Ok(all) => all,
            Err(reason) => return skip(&reason, PYTHON),
        };
        let mut accepted = BTreeSet::new();
        // The API server already has the CRDs.
        for one in all.into_iter().filter(|one| one["kind"] != "CustomResourceDefinition") {
            let kind = one["kind"].as_str().unwrap().to_owned();
            match kubernetes.try_kubectl(&["apply", "--dry-run=server", "-f", "-"], &one.to_string()) {
                Ok(output) => {
                    assert!(output.contains("(server dry run)") && !output.contains("Warning"), "{output}");
                    accepted.insert(kind);
                }
                Err(output) => assert!(output.contains(UNKNOWN_KIND), "{values}: {output}\n{one}"),
            }
        }
        println!("{values}: {accepted:?}");
        for kind in ["Secret", "Service", "GatewayClass", "StatefulSet", "ClusterRole"] {
            assert!(accepted.contains(kind), "{kind} was not tried: {accepted:?}");
        }
    }
}

/// Every rendered field is valid: a round trip through the Kubernetes API types loses nothing.
#[test]
fn it_has_no_fields_that_kubernetes_does_not_know() {
    for values in ["default", "full"] {
        let all = match rendered(values) {
            Ok(all) => all,
            Err(reason) => return skip(&reason, PYTHON),
        };
        let mut kinds = BTreeSet::new();
        for one in all {
            let kind = one["kind"].as_str().unwrap().to_owned();
            let known = match kind.as_str() {
                "ServiceAccount" => read::<ServiceAccount>(&one),
                "Secret" => read::<Secret>(&one),
                "Service" => read::<Service>(&one),
                "StatefulSet" => read::<StatefulSet>(&one),
                "HorizontalPodAutoscaler" => read::<HorizontalPodAutoscaler>(&one),
                "PodDisruptionBudget" => read::<PodDisruptionBudget>(&one),
                "NetworkPolicy" => read::<NetworkPolicy>(&one),
                "Role" => read::<Role>(&one),
                "RoleBinding" => read::<RoleBinding>(&one),
                "ClusterRole" => read::<ClusterRole>(&one),
                "ClusterRoleBinding" => read::<ClusterRoleBinding>(&one),
                // Not of Kubernetes itself, or checked by an API server in other tests.
                "GatewayClass" | "ServiceMonitor" | "CustomResourceDefinition" => one.clone(),
                other => panic!("unexpected kind: {other}"),
            };
            assert_eq!(known, one, "{values}");
            kinds.insert(kind);
        }
        assert_eq!(kinds.len(), if values == "full" { 14 } else { 12 }, "{kinds:?}");
    }
}

#[test]
fn with_a_wrapping_key_the_admin_token_stays_off_the_volume() {
    for (values, is_wrapped) in [("default", false), ("full", true)] {
        let all = match rendered(values) {
            Ok(all) => all,
            Err(reason) => return skip(&reason, PYTHON),
        };
        let pod =
            all.iter().find(|one| one["kind"] == "StatefulSet").unwrap()["spec"]["template"].to_string();
        for part in ["TOLLGATE_WRAPPING_KEY", "--admin-token-file=/run/tollgate/", r#""medium":"Memory""#] {
            assert_eq!(pod.contains(part), is_wrapped, "{values}: {part}");
        }
        assert_eq!(pod.contains("/data/admin-token"), !is_wrapped, "{values}");
    }
}

#[test]
fn rendering_twice_gives_the_same_objects_in_the_release_namespace() {
    let (first, second) = match (rendered("full"), rendered("full")) {
        (Ok(first), Ok(second)) => (first, second),
        (Err(reason), _) | (_, Err(reason)) => return skip(&reason, PYTHON),
    };
    assert!(first.len() == second.len() && first.iter().all(|one| second.contains(one)));
    let cluster_scoped = ["ClusterRole", "ClusterRoleBinding", "GatewayClass", "CustomResourceDefinition"];
    for one in first.iter().filter(|one| !cluster_scoped.iter().any(|kind| one["kind"] == *kind)) {
        assert_eq!(one["metadata"]["namespace"], "default", "{}", one["kind"]);
    }
}

fn read<T: DeserializeOwned + Serialize>(object: &Value) -> Value {
    let read: T = serde_json::from_value(object.clone()).unwrap_or_else(|error| panic!("{error}: {object}"));
    serde_json::to_value(read).unwrap()
}

#[test]
fn the_role_covers_exactly_the_watched_kinds() {
    let all = match rendered("default") {
        Ok(all) => all,
        Err(reason) => return skip(&reason, PYTHON),
    };
    let plural = |kind: &str| {
        let name = kind.to_lowercase();
        match name.strip_suffix('y') {
            Some(stem) if !stem.ends_with('a') => format!("{stem}ies"),
            None if name.ends_with('s') => format!("{name}es"),
            Some(_) | None => format!("{name}s"),
        }
    };
    let kinds = tollgate_crds::kinds();
    let mut wanted: BTreeSet<(String, String)> =
        kinds.iter().map(|kind| (kind.group.to_owned(), plural(kind.kind))).collect();
    let with_status = |kind: &&tollgate_crds::Kind| {
        ![
            "Secret",
            "ConfigMap",
            "Service",
            "EndpointSlice",
            "Pod",
            "Namespace",
            "ReferenceGrant",
            "EnvoyProxy",
            "InferenceObjective",
        ]
        .contains(&kind.kind)
    };
    let with_status = kinds.iter().filter(with_status);
    wanted.extend(with_status.map(|kind| (kind.group.to_owned(), format!("{}/status", plural(kind.kind)))));
    let role = all.iter().find(|one| one["kind"] == "ClusterRole").unwrap();
    let mut granted = BTreeSet::new();
    for rule in role["rules"].as_array().unwrap() {
        for resource in rule["resources"].as_array().unwrap() {
            let resource = resource.as_str().unwrap();
            let verbs =
                if resource.ends_with("/status") { json!(["patch"]) } else { json!(["list", "watch"]) };
            assert_eq!(rule["verbs"], verbs, "{resource}");
            granted.insert((rule["apiGroups"][0].as_str().unwrap().to_owned(), resource.to_owned()));
        }
    }
    assert_eq!(granted, wanted);
}

/// A node as the chart starts it.
async fn pod(kubernetes: &Kubernetes, (name, data): (&str, &str), ports: &[u16]) -> Gateway {
    let index = usize::from(name.as_bytes()[name.len() - 1] - b'0');
    let cluster = format!("127.0.0.1:{}", ports[index]);
    let peers: Vec<String> = ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
    let mut arguments = vec!["--cluster", &cluster, "--data", data, "--node", name, "--founder", "pod-0"];
    arguments.extend(["--join-secret", "tg-join", "--kubernetes=off", "--voters", "3", "--join"]);
    arguments.extend(peers.iter().map(String::as_str));
    let kubeconfig = kubernetes.kubeconfig();
    let variables = [("KUBECONFIG", kubeconfig.as_str())];
    Gateway::with(Settings { arguments: &arguments, variables: &variables, ..Settings::default() }).await
}

async fn voters(node: &Gateway) -> BTreeSet<u64> {
    let nodes = node.admin_json("/v1/nodes").await;
    let voters = nodes.as_array().unwrap().iter().filter(|node| node["role"] == "voter");
    voters.map(|node| node["id"].as_u64().unwrap()).collect()
}

#[tokio::test]
async fn pods_become_one_cluster_and_a_founder_without_its_volume_joins_it() {
    let kubernetes = match Kubernetes::start().await {
        Ok(kubernetes) => kubernetes,
        Err(reason) => {
            return skip(&reason, NEEDS);
        }
    };
    kubernetes.apply("apiVersion: v1\nkind: Secret\nmetadata: {name: tg-join}\n");
    let [zero, one, two, new] = [(); 4].map(|()| tollgate_harness::ports::reserve());
    let ports = [zero, one, two];
    let data = [(); 4].map(|()| tempfile::tempdir().unwrap());
    let [first, second, third, fresh] = [0, 1, 2, 3].map(|at: usize| data[at].path().to_str().unwrap());
    let (founder, one, two) = tokio::join!(
        pod(&kubernetes, ("pod-0", first), &ports),
        pod(&kubernetes, ("pod-1", second), &ports),
        pod(&kubernetes, ("pod-2", third), &ports),
    );
    until("three voters", async || (voters(&one).await.len() == 3).then_some(())).await;
    let ids = voters(&two).await;

    // A new token takes the old one's place in the Secret: the next pod joins with it.
    let in_the_secret =
        || kubernetes.kubectl(&["get", "secret", "tg-join", "-o", "jsonpath={.data.token}"], "");
    let old = in_the_secret();
    let admin = format!("http://{}", one.admin.address);
    let (code, output) = Process::run(&["rotate", "join-token", "--admin", &admin], &[]).await;
    assert!(code == 0, "{output}");
    until("the new token in the Secret", async || (in_the_secret() != old).then_some(())).await;

    // Its volume is lost. A new pod has a new address, too.
    drop(founder);
    let ports = [new, ports[1], ports[2]];
    let again = pod(&kubernetes, ("pod-0", fresh), &ports).await;
    let status = again.admin_json("/v1/status").await;
    let id = status["cluster"]["node"].as_u64().unwrap();
    assert!(!ids.contains(&id), "it is a new node of the same cluster: {status}");
    until("the others to know it", async || {
        let nodes = one.admin_json("/v1/nodes").await;
        nodes.as_array().unwrap().iter().any(|node| node["id"] == id).then_some(())
    })
    .await;

    // With no token and no volume while the cluster is running, the founder must not create a second cluster.
    drop(again);
    kubernetes.kubectl(
        &["patch", "secret", "tg-join", "--type=json", "-p", r#"[{"op":"remove","path":"/data"}]"#],
        "",
    );
    let empty = tempfile::tempdir().unwrap();
    let peers = ports.map(|port| format!("127.0.0.1:{port}"));
    let arguments = ["run", "--listen", "127.0.0.1:0", "--admin", "127.0.0.1:0", "--cluster", &peers[0]];
    let arguments =
        [&arguments[..], &["--node", "pod-0", "--founder", "pod-0", "--join-secret", "tg-join"]].concat();
    let data = ["--data", empty.path().to_str().unwrap(), "--join", &peers[0], &peers[1], &peers[2]];
    let kubeconfig = kubernetes.kubeconfig();
    let mut waits = Process::start(&[&arguments[..], &data].concat(), &[("KUBECONFIG", &kubeconfig)]);
    waits.announced("may be in a").await;
    assert!(!empty.path().join("identity").exists());
}
