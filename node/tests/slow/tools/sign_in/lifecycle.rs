//! What ends a grant, and what must not.

use std::sync::Arc;

use serde_json::{Value, json};
use tokio::sync::SetOnce;
use tollgate_harness::gateway::Settings;
use tollgate_harness::{Gateway, Process, until};

use super::mock::{MARK, Mock};
use super::{ADMIN, World, link_in, whoami};
use crate::tools::fixture::{SESSIONS, User};

#[tokio::test]
async fn offboarding_and_erasure_delete_and_revoke_only_that_users_grant() {
    let world = World::start(1).await;
    let bob = world.connect("bob").await;
    let ann = world.connect("ann").await;
    let erase = async |name, confirm| {
        world.admin("/v1/ledger/pseudonymize", &json!({"names": [name], "confirm": confirm})).await.json()
    };
    erase("ann@example.com", false).await;
    assert_eq!(whoami(&ann).await, "ann", "a preview changes nothing");
    // The name is that of her Consumer.
    assert_eq!(erase("default/ann", true).await["mcp_connections"], json!(["code"]));
    link_in(&whoami(&ann).await);
    assert_eq!(world.code.accounts(), ["bob".to_owned()].into());

    world.connect("ann").await;
    let unfinished = world.code.consent(&world.provider_page("ann", &world.link("ann").await).await, "ann");
    let result = world.admin("/v1/users/offboard", &json!({"user": "ANN@example.com"})).await.json();
    assert_eq!((&result["mcp_connections"], &result["warnings"]), (&json!(["code"]), &json!([])));
    assert_eq!(world.code.accounts(), ["bob".to_owned()].into());

    world.admin("/v1/users/offboard", &json!({"user": "ann@example.com", "undo": true})).await;
    world.open("ann", &unfinished).await.expect(403);
    assert_eq!(world.connection("ann").await["connected_ms"], Value::Null);
    assert_eq!(world.code.accounts(), ["bob".to_owned()].into());
    assert_eq!(whoami(&bob).await, "bob");

    // A provider without revocation does not keep a grant alive.
    world.code.state().issuer_metadata["revocation_endpoint"].take();
    world.connect("bob").await;
    let result = erase("bob@example.com", true).await;
    assert!(result["warnings"].to_string().contains("not revoked"), "{result}");
    link_in(&whoami(&bob).await);
}

#[tokio::test]
async fn a_disconnect_revokes_earlier_sign_ins_and_a_refresh_that_is_under_way() {
    let world = World::start(1).await;
    let bob = world.connect("bob").await;
    world.connect("ann").await;
    world.connect("ann").await;
    let ann = world.connect("ann").await;
    let gate = Arc::new(SetOnce::new());
    world.code.state().refresh_gate = Some(Arc::clone(&gate));
    world.code.expire("ann");
    let disconnect = async {
        until("the refresh", async || (world.code.refreshes().len() == 1).then_some(())).await;
        let request = json!({"id": world.connection("ann").await["id"]});
        let result =
            world.send(&world.session("ann").await, "/v1/mcp-connections/disconnect", &request).await;
        assert_eq!(result.expect(200).json()["warnings"], json!([]));
        gate.set(()).unwrap();
    };
    let (refusal, ()) = tokio::join!(whoami(&ann), disconnect);
    link_in(&refusal);
    until("the revocations", async || (world.code.accounts() == ["bob".to_owned()].into()).then_some(()))
        .await;
    assert_eq!(whoami(&bob).await, "bob");
}

#[tokio::test]
async fn a_grant_serves_only_its_own_address_and_scopes() {
    let code = Mock::start().await;
    let elsewhere = Mock::start().await;
    let settings = format!("resource: '{}/mcp', scopes: [read, write]", code.url);
    let world = World::with(1, code, &settings, "").await;
    let ann = world.connect("ann").await;
    let load = async |manifest: String, is_connected: bool| {
        let next = world.node().directory.path().join("next.txt");
        std::fs::write(&next, manifest).unwrap();
        std::fs::rename(next, world.node().file()).unwrap();
        until("the change", async || {
            let connections =
                world.send(&world.session("ann").await, "/v1/mcp-connections", &Value::Null).await;
            let configured = connections.json()["connections"]
                .as_array()?
                .iter()
                .find(|one| one["connect_url"].is_string())?
                .clone();
            (configured["connected_ms"].is_number() == is_connected).then_some(())
        })
        .await;
    };
    load(world.manifest.replace("[read, write]", "[read]"), false).await;
    link_in(&whoami(&ann).await);
    load(world.manifest.replace("[read, write]", "[write, read]"), true).await;
    assert_eq!(whoami(&ann).await, "ann");

    // The server moves while a call waits for its token.
    let gate = Arc::new(SetOnce::new());
    world.code.state().refresh_gate = Some(Arc::clone(&gate));
    world.code.expire("ann");
    let moving = async {
        until("the refresh", async || (world.code.refreshes().len() == 1).then_some(())).await;
        let port = |mock: &Mock| format!("port: {}", mock.url.rsplit(':').next().unwrap());
        load(world.manifest.replace(&port(&world.code), &port(&elsewhere)), false).await;
        gate.set(()).unwrap();
    };
    let (refusal, ()) = tokio::join!(whoami(&ann), moving);
    assert_eq!(elsewhere.state().requests.len(), 0, "{refusal}");
    link_in(&whoami(&ann).await);
    load(world.manifest.clone(), true).await;
    assert_eq!(whoami(&ann).await, "ann");
}

#[tokio::test]
async fn key_rotation_and_a_restore_keep_grants_and_nothing_shows_them() {
    let world = World::start(1).await;
    let history = async || world.admin("/v1/history", &Value::Null).await.json();
    let before = history().await;
    let ann = world.connect("ann").await;
    let bob = world.connect("bob").await;
    world.admin("/v1/cluster/cluster-key", &json!({})).await;
    world.code.expire("ann");
    assert_eq!([whoami(&ann).await, whoami(&bob).await], ["ann", "bob"]);

    assert_eq!(history().await, before);
    let audit = world.admin("/v1/audit", &Value::Null).await;
    assert!(audit.text().contains("MCP server code") && !audit.text().contains(MARK), "{}", audit.text());
    for path in ["/v1/export", "/v1/requests", "/v1/resources"] {
        assert!(!world.admin(path, &Value::Null).await.text().contains(MARK), "{path}");
    }
    assert!(!world.connection("ann").await.to_string().contains(MARK));

    let directory = tempfile::tempdir().unwrap();
    let [backup, data] = ["backup", "data"].map(|name| directory.path().join(name).display().to_string());
    let variables = [ADMIN, ("TOLLGATE_BACKUP_PASSPHRASE", "a passphrase that is long enough")];
    let admin = world.node().admin.address.to_string();
    for command in [["backup", &backup, "--admin", &admin], ["restore", &backup, "--data", &data]] {
        let (code, output) = Process::run(&command, &variables).await;
        assert_eq!(code, 0, "{output}");
    }
    let arguments = &["--data", &data];
    let restored =
        Gateway::with(Settings { manifest: &world.manifest, arguments, variables: &[ADMIN] }).await;
    for name in ["ann", "bob"] {
        world.code.expire(name);
        assert_eq!(whoami(&User::new(&restored, name, SESSIONS).await).await, name);
    }
}
