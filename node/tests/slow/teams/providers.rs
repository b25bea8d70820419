//! Where real identity providers differ from the specification's plain case.

use serde_json::json;

use super::{World, person};

#[tokio::test]
async fn auth0_s_timestamps_are_read() {
    let world = World::start().await;
    let mut claims = person("mia", &["team-search"]);
    claims["updated_at"] = "2025-12-23T10:59:07.841Z".into();
    world.try_sign_in(&claims, None).await.expect(200);
}

#[tokio::test]
async fn consent_is_forced_except_at_entra_id() {
    let entra = json!({"cloud_instance_name": "microsoftonline.us", "scopes_supported": ["offline_access"]});
    for (fields, is_forced) in [(json!({"scopes_supported": ["offline_access"]}), true), (entra, false)] {
        let world = World::start().await;
        *world.openid.vendor_fields.lock() = fields;
        let started = world.send("", "POST /auth/start", &json!({"challenge": "c".repeat(43)})).await;
        let url = started.expect(200).json()["url"].to_string();
        assert!(url.contains("offline_access") && url.contains("prompt=consent") == is_forced, "{url}");
    }
}

#[tokio::test]
async fn an_expired_session_at_dex_asks_for_a_new_sign_in() {
    let world = World::start().await;
    let tokens = world.try_sign_in(&person("mia", &["team-search"]), None).await.expect(200).json();
    let refresh = json!({"refresh_token": tokens["refresh_token"]});
    for (error, status, hint) in
        [("invalid_request", 401, "sign in again"), ("invalid_client", 502, "client ID")]
    {
        *world.openid.refreshed.lock() = json!({"error": error});
        let response = world.send("", "POST /auth/token", &refresh).await.expect(status);
        assert!(response.text().contains(hint), "{}", response.text());
    }
}

#[tokio::test]
async fn a_refused_sign_in_names_the_claims_that_arrived() {
    let world = World::start().await;
    for (claims, expected) in [
        (person("mia", &["/team-search"]), "/team-search"),
        (json!({"sub": "mia", "email": "mia@example.com", "memberships": ["team-search"]}), "memberships"),
        (json!({"sub": "mia", "upn": "mia@example.com"}), "upn"),
    ] {
        let response = world.try_sign_in(&claims, None).await.expect(403);
        assert!(response.text().contains(expected), "{}", response.text());
    }
}

#[tokio::test]
async fn offline_access_can_be_turned_off() {
    for (setting, is_requested) in [("", true), ("  offlineAccess: false\n", false)] {
        let world = World::with(|manifest| manifest.replace("  roles:", &format!("{setting}  roles:"))).await;
        *world.openid.vendor_fields.lock() = json!({"scopes_supported": ["openid", "offline_access"]});
        let started =
            world.send("", "POST /auth/start", &json!({"challenge": "a".repeat(43)})).await.expect(200);
        assert_eq!(started.text().contains("offline"), is_requested, "{}", started.text());
        let refused = world.try_sign_in(&json!({"error": "not_allowed"}), None).await;
        assert!(refused.text().contains("offlineAccess: false"), "{}", refused.text());
    }
}
