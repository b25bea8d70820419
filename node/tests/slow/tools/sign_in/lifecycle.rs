//! What ends a grant, and what must not.

use serde_json::{Value, json};
use tollgate_harness::gateway::Settings;
use tollgate_harness::{Gateway, Process};

use super::mock::MARK;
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
