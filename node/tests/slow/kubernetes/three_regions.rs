//! Runs the manual's commands for three regions with Helm and three API servers. In place of a kubelet, the test starts
//! the first pod of each StatefulSet as a process.

use std::path::Path;
use std::process::Command;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD as BASE64;
use serde_json::Value;

use super::{helm, started};
use tollgate_harness::kubernetes::Kubernetes;
use tollgate_harness::{Process, ports, until};

const REGIONS: [&str; 3] = ["eu", "us", "ap"];
const MANUAL: &str = include_str!("../../../../deploy/docs/kubernetes.md");

fn block(start: &str) -> &'static str {
    MANUAL[MANUAL.find(start).unwrap()..].split("```").next().unwrap()
}

fn get(kubernetes: &Kubernetes, kind: &str, name: &str) -> Option<Value> {
    let json = kubernetes.try_kubectl(&["get", "-n", "tollgate", kind, name, "-o", "json"], "").ok()?;
    serde_json::from_str(&json).ok()
}

fn token(kubernetes: &Kubernetes, secret: &str) -> String {
    let secret = get(kubernetes, "secret", secret).unwrap();
    String::from_utf8(BASE64.decode(secret["data"]["token"].as_str().unwrap()).unwrap()).unwrap()
}

/// Starts pod 0 once Helm has created the StatefulSet. Only its addresses and its volume's path are replaced.
async fn run_pod(kubernetes: &Kubernetes, (region, address): (&str, &str), volume: &Path) -> Process {
    let set = until("the StatefulSet", async || {
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        get(kubernetes, "statefulset", "tollgate")
    })
    .await;
    let container = &set["spec"]["template"]["spec"]["containers"][0];
    let pod_address = format!("127.0.1.{}", 1 + REGIONS.iter().position(|one| *one == region).unwrap());
    let local = |argument: &Value| match argument.as_str().unwrap().split_once('=') {
        Some(("--data", _)) => format!("--data={}", volume.display()),
        // The port stays, because the Gateway's status says whether the Service leads to its listener.
        Some(("--listen", all)) => format!("--listen={pod_address}:{}", all.rsplit(':').next().unwrap()),
        Some(("--admin", _)) => "--admin=127.0.0.1:0".to_owned(),
        Some(("--cluster", _)) => format!("--cluster={address}"),
        Some(("--join", name)) if name.starts_with("tollgate-peers") => format!("--join={address}"),
        Some(_) | None => argument.as_str().unwrap().replace("$(POD_NAME)", "tollgate-0"),
    };
    let arguments: Vec<String> = container["args"].as_array().unwrap().iter().map(local).collect();
    let mut variables = vec![("KUBECONFIG", kubernetes.named_kubeconfig(region, "tollgate"))];
    for variable in container["env"].as_array().unwrap() {
        if let Some(secret) = variable["valueFrom"]["secretKeyRef"]["name"].as_str() {
            variables.push((variable["name"].as_str().unwrap(), token(kubernetes, secret)));
        }
    }
    let arguments: Vec<&str> =
        arguments.iter().flat_map(|one| one.splitn(2, '=')).filter(|one| *one != "--gateway-ports").collect();
    let variables: Vec<_> = variables.iter().map(|(name, value)| (*name, value.as_str())).collect();
    Process::start(&arguments, &variables)
}

#[tokio::test]
async fn the_manuals_commands_install_three_regions() {
    let Some(helm) = helm() else { return };
    let (Some(eu), Some(us), Some(ap)) = tokio::join!(started(), started(), started()) else {
        return;
    };
    let clusters = [eu, us, ap];
    let work = tempfile::tempdir().unwrap();
    let addresses = REGIONS.map(|_| format!("127.0.0.1:{}", ports::reserve()));
    std::os::unix::fs::symlink(concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy"), work.path().join("deploy"))
        .unwrap();
    std::fs::write(work.path().join("gateway.yaml"), block("# gateway.yaml")).unwrap();
    let programs =
        [helm.as_path(), clusters[0].kubectl_path()].map(|path| path.parent().unwrap().display().to_string());
    let mut shell = Command::new("bash");
    shell
        .args(["-euo", "pipefail", "-c", block("install_region() {")])
        .current_dir(&work)
        .env("HOME", work.path());
    shell.env("PATH", format!("{}:{}", programs.join(":"), std::env::var("PATH").unwrap()));
    shell.env(
        "KUBECONFIG",
        [0, 1, 2].map(|at| clusters[at].named_kubeconfig(REGIONS[at], "default")).join(":"),
    );
    shell.env("PEERS", addresses.join(",")).env("POD_RANGES", "127.0.0.0/8");

    let commands = async {
        let output = tokio::task::spawn_blocking(move || shell.output().unwrap()).await.unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    };
    let kubelets = async {
        let mut pods = Vec::new();
        for ((cluster, region), address) in clusters.iter().zip(REGIONS).zip(&addresses) {
            pods.push(run_pod(cluster, (region, address), &work.path().join(region)).await);
        }
        pods
    };
    let ((), mut pods) = tokio::join!(commands, kubelets);

    for cluster in &clusters {
        cluster.condition(("gateway", "front"), ("Programmed", "True")).await;
    }
    let admin = pods[2].announced("admin on ").await;
    let token = token(&clusters[0], "tollgate-admin");
    let list = async |what, field: &str| {
        let variables = [("TOLLGATE_ADMIN_TOKEN", token.as_str())];
        let (code, output) = Process::run(&[what, "list", "--json", "--admin", &admin], &variables).await;
        assert_eq!(code, 0, "{output}");
        let rows: Vec<Value> = serde_json::from_str(&output).unwrap();
        rows.iter().map(|row| row[field].as_str().unwrap().to_owned()).collect::<Vec<_>>()
    };
    assert_eq!(list("kubernetes", "role").await, ["config", "standby", "standby"]);
    assert_eq!(list("kubernetes", "name").await[0], "eu");
    until("a voter in each region", async || (list("node", "role").await == ["voter"; 3]).then_some(()))
        .await;
}
