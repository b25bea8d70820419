//! Nodes that run in the pods of a StatefulSet survive scaling and the loss of a volume.

use serde_json::json;

use super::started;
use crate::security::admin_token::accepted;
use tollgate_harness::gateway::Settings;
use tollgate_harness::kubernetes::Kubernetes;
use tollgate_harness::{Gateway, Process, ports, until};

struct StatefulSet {
    kubernetes: Kubernetes,
    addresses: [String; 3],
    volumes: [tempfile::TempDir; 3],
}

impl StatefulSet {
    fn scale(&self, replicas: u32) {
        let labels = json!({"app": "pod"});
        let template =
            json!({"metadata": {"labels": labels}, "spec": {"containers": [{"name": "a", "image": "a"}]}});
        let spec = json!({"replicas": replicas, "selector": {"matchLabels": labels}, "template": template});
        let object = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "pod"}, "spec": spec});
        self.kubernetes.apply(&object.to_string());
    }

    /// Starts a node as the chart does.
    async fn start(&self, ordinal: usize) -> Gateway {
        let name = format!("pod-{ordinal}");
        let kubeconfig = self.kubernetes.kubeconfig();
        let mut arguments = vec!["--kubernetes", "--node", &name, "--pod", &name, "--founder", "pod-0"];
        arguments.extend([
            "--cluster",
            &self.addresses[ordinal],
            "--data",
            self.volumes[ordinal].path().to_str().unwrap(),
        ]);
        arguments.extend(["--join-secret", "join", "--admin-token-secret", "admin", "--join"]);
        arguments.extend(self.addresses.iter().map(String::as_str));
        Gateway::with(Settings {
            arguments: &arguments,
            variables: &[("KUBECONFIG", &kubeconfig)],
            ..Settings::default()
        })
        .await
    }

    /// Waits until the cluster consists of `count` nodes, which all vote, and returns their IDs. It authenticates with
    /// the token on the volume of pod 0.
    async fn wait_for_voters(&self, node: &Gateway, count: usize) -> Vec<u64> {
        let admin = format!("http://{}", node.admin.address);
        let token = self.volumes[0].path().join("admin-token");
        let arguments =
            ["node", "list", "--json", "--admin", &admin, "--admin-token-file", token.to_str().unwrap()];
        until(&format!("{count} voters"), async || {
            tokio::time::sleep(std::time::Duration::from_millis(300)).await;
            let (code, output) = Process::run(&arguments, &[]).await;
            assert_eq!(code, 0, "{output}");
            let nodes: Vec<serde_json::Value> = serde_json::from_str(&output).unwrap();
            let all_vote = nodes.len() == count && nodes.iter().all(|node| node["role"] == "voter");
            all_vote.then(|| nodes.iter().map(|node| node["id"].as_u64().unwrap()).collect())
        })
        .await
    }
}

#[tokio::test]
async fn scaling_and_a_lost_volume_need_no_operator() {
    let Some(kubernetes) = started().await else { return };
    for name in ["join", "admin"] {
        kubernetes.kubectl(&["create", "secret", "generic", name], "");
    }
    let addresses = [(); 3].map(|()| format!("127.0.0.1:{}", ports::reserve()));
    let mut set =
        StatefulSet { kubernetes, addresses, volumes: [(); 3].map(|()| tempfile::tempdir().unwrap()) };
    set.scale(3);
    let (first, mut second, mut third) = tokio::join!(set.start(0), set.start(1), set.start(2));
    let original = set.wait_for_voters(&third, 3).await;

    second.process.terminate();
    second.process.exited().await;
    second = set.start(1).await;
    assert_eq!(set.wait_for_voters(&second, 3).await, original, "a restart keeps the node");

    set.scale(1);
    second.process.terminate();
    third.process.terminate();
    tokio::join!(second.process.exited(), third.process.exited());
    set.wait_for_voters(&first, 1).await;
    set.scale(3);
    let (_second, third) = tokio::join!(set.start(1), set.start(2));
    let before = set.wait_for_voters(&third, 3).await;

    drop(third);
    set.volumes[2] = tempfile::tempdir().unwrap();
    let third = set.start(2).await;
    until("the new node to vote", async || (set.wait_for_voters(&third, 3).await != before).then_some(()))
        .await;
}

#[tokio::test]
async fn the_admin_token_follows_its_secret_and_stays_off_a_wrapped_volume() {
    let Some(kubernetes) = started().await else { return };
    let set_tokens = |token: &str, previous: &str| {
        let tokens = json!({"token": token, "previous-token": previous});
        let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "admin"}, "stringData": tokens});
        kubernetes.apply(&secret.to_string());
    };
    set_tokens("old", "");
    let volume = tempfile::tempdir().unwrap();
    let memory = tempfile::tempdir().unwrap();
    std::fs::write(volume.path().join("admin-token"), "old").unwrap();
    let copy = memory.path().join("admin-token");
    let mut arguments = vec!["--admin-token-secret", "admin", "--admin-token-file", copy.to_str().unwrap()];
    arguments.extend(["--data", volume.path().to_str().unwrap()]);
    let kubeconfig = kubernetes.kubeconfig();
    let variables =
        [("KUBECONFIG", &*kubeconfig), ("TOLLGATE_WRAPPING_KEY", "Yk3mQ0v8Zr5tW2xN7bLcJ4hF9sD1gA6e")];
    let node = Gateway::with(Settings { manifest: "", arguments: &arguments, variables: &variables }).await;
    assert_eq!(accepted(&node).await, ["old"]);

    for (previous, expected) in [("old", &["old", "new"][..]), ("", &["new"])] {
        set_tokens("new", previous);
        until("the change", async || (accepted(&node).await == expected).then_some(())).await;
    }
    assert_eq!(std::fs::read_to_string(copy).unwrap(), "new");
    assert!(!volume.path().join("admin-token").exists());
}
