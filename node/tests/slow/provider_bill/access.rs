//! Limits apply to models that are named inside a request, and to an end user across sessions.

use serde_json::json;

use tollgate_harness::TestRequest;
use tollgate_harness::schemas::{TestBed, bed};

use super::{account, budget, consumer, send};

const CLAUDE: &str = "claude-sonnet-5";
const MODELS: [(&str, &str); 2] = [("gpt-5", "openai"), (CLAUDE, "anthropic")];

#[tokio::test]
async fn a_model_inside_a_request_must_be_allowed_and_priced() {
    const INNER: &str = "inner-model";
    let only_main = format!("limitedTo: {{models: [gpt-5, {CLAUDE}]}},");
    let resources = consumer("limited", &only_main, "")
        + &consumer("limited-key", "", &only_main)
        + &consumer("allowed", &format!("limitedTo: {{models: [gpt-5, {CLAUDE}, {INNER}]}},"), "")
        + &account("paying", "limit: 1000 USD");
    let TestBed { mock_provider, gateway, .. } = &bed(&MODELS, &resources).await;
    let advisor = json!([{"type": "advisor_20260301", "name": "advisor", "model": INNER}]);
    let requests = [
        TestRequest::messages(CLAUDE).with("tools", advisor),
        TestRequest::messages(CLAUDE).with("fallbacks", json!([{"model": INNER}])),
        TestRequest::chat("gpt-5").with("models", json!([INNER])),
        TestRequest::responses("gpt-5").with("tools", json!([{"type": "image_generation", "model": INNER}])),
    ];
    for request in &requests {
        for (name, reason) in [("limited", "barred"), ("limited-key", "barred"), ("paying", "no_price")] {
            let response = send(gateway, name, request).await;
            assert!(
                response.status == 403 && response.text().contains(INNER),
                "{name}: {request:?}: {response:?}"
            );
            assert_eq!(gateway.logged(&response).await["end"], reason, "{name}: {request:?}");
        }
        send(gateway, "allowed", request).await.expect(200);
    }
    assert_eq!(mock_provider.total().await["requests"], requests.len());
}

#[tokio::test]
async fn claude_code_is_the_same_end_user_in_every_session() {
    let resources = consumer("app", "trustedForEndUsers: true,", "")
        + &budget("app", "per: [endUser], unit: requests, limit: 1");
    let TestBed { gateway, .. } = &bed(&MODELS, &resources).await;
    for (device, session, status) in
        [("laptop", "1", 200), ("laptop", "1", 429), ("laptop", "2", 429), ("desktop", "2", 200)]
    {
        let user = json!({"device_id": device, "account_uuid": "", "session_id": session}).to_string();
        let request = TestRequest::messages(CLAUDE).with("metadata", json!({"user_id": user}));
        assert_eq!(send(gateway, "app", &request).await.status, status, "{user}");
    }
}
