//! `helm upgrade` keeps the way in which pods get the admin token.

use std::process::Command;

use super::{helm, started};

const CHART: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/chart");

#[tokio::test]
async fn pods_keep_their_admin_token_variable() {
    let (Some(helm), Some(kubernetes)) = (helm(), started().await) else { return };
    let variables_after = |settings: &[&str]| {
        let mut command = Command::new(&helm);
        command.args(["upgrade", "--install", "--reset-values", "--take-ownership", "--force-conflicts"]);
        command.args(["tollgate", CHART]).args(settings).env("KUBECONFIG", kubernetes.kubeconfig());
        let output = command.output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let set = kubernetes.object("statefulset", "tollgate");
        let variables = set["spec"]["template"]["spec"]["containers"][0]["env"].as_array().unwrap().iter();
        let names = variables.filter_map(|variable| variable["name"].as_str());
        names.filter(|name| name.contains("ADMIN_TOKEN")).collect::<Vec<_>>().join(" ")
    };
    let write_token = || {
        kubernetes
            .apply("apiVersion: v1\nkind: Secret\nmetadata: {name: tollgate-admin}\ndata: {token: YQ==}");
    };
    assert_eq!(variables_after(&[]), "TOLLGATE_ADMIN_TOKEN_FILE", "the Secret is still empty");
    write_token();
    assert_eq!(variables_after(&[]), "TOLLGATE_ADMIN_TOKEN_FILE", "an upgrade restarts no pod without need");

    // These are the pods of older charts.
    assert_eq!(variables_after(&["--set", "admin.existingSecret=tollgate-admin"]), "TOLLGATE_ADMIN_TOKEN");
    write_token();
    assert_eq!(variables_after(&[]), "TOLLGATE_ADMIN_TOKEN");
}
