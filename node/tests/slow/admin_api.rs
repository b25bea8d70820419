//! The admin API of a real node against its own OpenAPI document.

use std::collections::{BTreeMap, BTreeSet};

use regex::Regex;
use serde_json::{Value, json};
use tollgate_harness::gateway::Settings;
use tollgate_harness::{Gateway, MockProvider, TestRequest, TestResponse, until};

const TOKEN: &str = "Bearer admin-token";
const CONSUMER: &str = r#"{"apiVersion": "tollgate.dev/v1alpha1", "kind": "Consumer", "metadata": {"name": "carol"},
    "spec": {"team": "chat"}}"#;
const CLASS: &str = r#"{"apiVersion": "gateway.networking.k8s.io/v1", "kind": "GatewayClass", "metadata": {"name": "other"},
    "spec": {"controllerName": "gateway.envoyproxy.io/gatewayclass-controller"}}"#;
const UNKNOWN_FIELD: &str = r#"{"apiVersion": "tollgate.dev/v1alpha1", "kind": "Consumer", "metadata": {"name": "dave"},
    "spec": {"tame": "chat"}}"#;
const GUARDRAIL: &str = r#"{"apiVersion": "tollgate.dev/v1alpha1", "kind": "Guardrail", "metadata": {"name": "mail"},
    "spec": {"rules": [{"name": "mail", "detect": ["email"], "action": "Mask"}]}}"#;
const NEW_KEY: &str = r#"{"consumer": "carol",
    "add": {"name": "a", "hash": "sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"}}"#;
const BACKUP_KEY: &str = r#"{"key": "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"}"#;

/// Calls in order: method and path in the document, the path to call if it differs, request body, expected status.
#[rustfmt::skip]
const CALLS: &[(&str, &str, &str, u16)] = &[
    ("GET /",                        "", "", 200),
    ("GET /openapi.json",            "", "", 200),
    ("GET /healthz",                 "", "", 200),
    ("GET /readyz",                  "", "", 200),
    ("GET /metrics",                 "", "", 200),
    ("GET /v1/status",               "", "", 200),
    ("GET /auth/config",             "", "", 200),
    ("GET /auth/login",              "", "", 404), // There is no SignIn.
    ("GET /auth/callback",           "", "", 404),
    ("POST /auth/logout",            "", "", 404),
    ("POST /auth/start",             "", r#"{"challenge": "short"}"#, 400),
    ("POST /auth/token",             "", r#"{"refresh_token": "any"}"#, 404),
    ("GET /auth/mcp/connect",        "", "", 404),
    ("GET /auth/mcp/{namespace}/{name}/callback",    "/auth/mcp/default/any/callback", "", 404),
    ("GET /auth/mcp/{namespace}/{name}/client.json", "/auth/mcp/default/any/client.json", "", 404),
    ("GET /v1/mcp-connections",      "", "", 200),
    ("POST /v1/mcp-connections/disconnect", "", r#"{"id": "any"}"#, 404),
    ("GET /v1/me",                   "", "", 200),
    ("POST /v1/tokens",              "", r#"{"name": "script", "role": "read-only"}"#, 200),
    ("POST /v1/users/offboard",      "", r#"{"user": "gone@example.com"}"#, 200),
    ("POST /v1/users/offboard",      "", r#"{"user": "*"}"#, 400),
    ("POST /v1/backends/disable",    "", r#"{"backend": "unknown"}"#, 404),
    ("POST /v1/backends/enable",     "", r#"{"backend": "unknown"}"#, 404),
    ("POST /v1/providers/test",      "", r#"{"preset": "url", "values": {"url": "no URL"}}"#, 200),
    ("POST /v1/providers",           "", r#"{"name": "own", "preset": "url", "values": {"url": "http://127.0.0.1:1"}}"#, 200),
    ("POST /v1/providers/rotate",    "", r#"{"name": "own", "values": {"api_key": "sk-own"}}"#, 200),
    ("POST /v1/routing",             "", r#"{"name": "alias", "targets": [{"backend": "own"}]}"#, 422), // It has no price.
    ("POST /v1/routing",             "", r#"{"name": "alias", "targets": [{"backend": "own", "model": "gpt-5"}]}"#, 200),
    ("GET /v1/providers",            "", "", 200),
    ("GET /v1/routing",              "", "", 200),
    ("POST /v1/providers/remove",    "", r#"{"name": "own"}"#, 200),
    ("GET /v1/guardrails",           "", "", 200),
    ("GET /v1/mcp-servers",          "", "", 200),
    ("GET /v1/doctor",               "", "", 200),
    ("GET /v1/tokens",               "", "", 200),
    ("DELETE /v1/tokens/{name}",     "/v1/tokens/script", "", 200),
    ("GET /v1/ledger",               "", "", 200),
    ("GET /v1/ledger",               "/v1/ledger?freshness=replica&group_by=tag:env,hour&tag:env=prod", "", 200),
    ("GET /v1/ledger",               "/v1/ledger?format=csv", "", 200),
    ("GET /v1/ledger",               "/v1/ledger?consumr=x", "", 400),
    ("GET /v1/incidents",            "", "", 200),
    ("GET /v1/requests",             "", "", 200),
    ("GET /v1/requests",             "/v1/requests?status=teapot", "", 400),
    ("GET /v1/requests/{id}/content", "", "", 403), // The token has no readContent.
    ("GET /v1/models",               "", "", 200),
    ("POST /v1/models/try",          "", r#"{"model": "assistant", "prompt": "Hello!"}"#, 200),
    ("GET /v1/capacities",           "", "", 200),
    ("GET /v1/reconciliation/daily", "", "", 200),
    ("GET /v1/refusals",             "", "", 200),
    ("POST /v1/explain",             "", r#"{"model": "assistant", "key": "sk-bob"}"#, 200),
    ("POST /v1/explain",             "", r#"{"model": "unknown"}"#, 200),
    ("POST /v1/explain",             "", "{", 400),
    ("GET /v1/budgets",              "", "", 200),
    ("GET /v1/budgets/forecast",     "", "", 200),
    ("POST /v1/budgets/reset",       "", r#"{"budget": "monthly", "reason": "test"}"#, 200),
    ("POST /v1/budgets/give",        "", r#"{"budget": "trial", "amount": 5, "reason": "test"}"#, 200),
    ("POST /v1/budgets/take-back",   "", r#"{"budget": "trial", "amount": 2, "reason": "test"}"#, 200),
    ("GET /v1/budgets/log",          "", "", 200),
    ("POST /v1/volumes/close",       "", "", 200),
    ("POST /v1/volumes/retention",   "", r#"{"keep": "400d"}"#, 409), // It is not confirmed.
    ("POST /v1/volumes/retention",   "", r#"{"keep": "1d", "confirm": true}"#, 422),
    ("POST /v1/volumes/retention",   "", r#"{"keep": "400d", "confirm": true}"#, 200),
    ("GET /v1/ledger/reconciliation", "", "", 404), // There is no BillingAccount.
    ("POST /v1/ledger/reconciliation", "", r#"{"exports": [{"provider": "AWS", "accounts": [], "days": [20000, 20001], "invoice": {"lines": [], "keys": {}, "open_from": 0, "notes": []}}]}"#, 200),
    ("POST /v1/ledger/pseudonymize", "", r#"{"names": []}"#, 400),
    ("POST /v1/ledger/pseudonymize", "", r#"{"names": ["nobody"], "confirm": true}"#, 200),
    ("GET /v1/volumes",              "", "", 200),
    ("PUT /v1/resources",            "", CONSUMER, 200),
    ("PUT /v1/resources",            "", UNKNOWN_FIELD, 422),
    ("POST /v1/resources",           "", CLASS, 200),
    ("POST /v1/guardrails/test",     "", r#"{"text": "ann@example.org"}"#, 400), // There is no Guardrail.
    ("POST /v1/resources",           "", GUARDRAIL, 200),
    ("POST /v1/guardrails/test",     "", r#"{"text": "ann@example.org"}"#, 200),
    ("POST /v1/diff",                "", CLASS, 200),
    ("GET /v1/history",              "", "", 200),
    ("GET /v1/history/{revision}",   "", "", 200),
    ("GET /v1/history/{revision}",   "/v1/history/0", "", 404),
    ("POST /v1/rollback",            "", r#"{"dry_run": true}"#, 200),
    ("POST /v1/rollback",            "", r#"{"to": 1, "only": 1}"#, 400),
    ("GET /v1/resources",            "", "", 200),
    ("GET /v1/resources",            "/v1/resources/?kind=budgets", "", 200),
    ("DELETE /v1/resources",         "/v1/resources?dry-run=true", CONSUMER, 200),
    ("POST /v1/keys",                "", NEW_KEY, 200),
    ("POST /v1/keys/create",         "", r#"{"id": "c_1", "limits": {"budget": 5, "requests_per_minute": 9}, "metadata": {"a": 1}}"#, 200),
    ("POST /v1/keys/create",         "", r#"{"consumer": "No Name"}"#, 422),
    ("POST /v1/keys/lookup",         "", r#"{"id": "c_1"}"#, 200),
    ("POST /v1/keys/lookup",         "", r#"{"id": "c_2"}"#, 404),
    ("POST /v1/keys/update",         "", r#"{"id": "c_1", "limits": {"requests_per_minute": null}, "expires_at": "7d"}"#, 200),
    ("POST /v1/keys/suspend",        "", r#"{"id": "c_1"}"#, 200),
    ("POST /v1/keys/resume",         "", r#"{"id": "c_1"}"#, 200),
    ("POST /v1/keys/replace",        "", r#"{"id": "c_1"}"#, 200),
    ("GET /v1/keys",                 "", "", 200),
    ("GET /v1/export",               "", "", 200),
    ("POST /v1/keys/revoke",         "", r#"{"id": "c_1"}"#, 200),
    ("POST /v1/budgets",             "", r#"{"name": "rate", "limit": 900, "unit": "requests", "rolling": "1m"}"#, 200),
    ("POST /v1/prices",              "", r#"{"model": "gpt-5", "input": 1, "output": "2.50"}"#, 200),
    ("GET /v1/prices",               "", "", 200),
    ("POST /v1/teams",               "", r#"{"name": "new", "models": ["m"], "budget": {"limit": "5"}}"#, 200),
    ("POST /v1/teams/override",      "", r#"{"team": "new", "limit": "9", "until": "2099-01-01"}"#, 200),
    ("POST /v1/teams/users",         "", r#"{"csv_base64": "YUB4Lmlv", "team": "new", "creates_keys": true}"#, 200),
    ("GET /v1/teams",                "", "", 200),
    ("GET /v1/teams/members",        "", "", 200),
    ("POST /v1/teams/remove",        "", r#"{"name": "new"}"#, 200),
    ("GET /v1/resources/{kind}/{namespace}/{name}",    "/v1/resources/Consumer/default/%63arol", "", 200),
    ("DELETE /v1/resources/{kind}/{namespace}/{name}", "/v1/resources/Consumer/default/carol", "", 200),
    ("GET /v1/resources/{kind}/{name}",                "/v1/resources/GatewayClass//other", "", 200),
    ("GET /v1/resources/{kind}/{name}",                "/v1/resources/GatewayClass/%FF", "", 400),
    ("DELETE /v1/resources/{kind}/{name}",             "/v1/resources/GatewayClass/other", "", 200),
    ("POST /v1/backup",              "", BACKUP_KEY, 200),
    ("POST /v1/backup",              "", r#"{"key": "short"}"#, 400),
    ("GET /v1/backup/volumes/{digest}/{part}",         "/v1/backup/volumes/not-a-digest/0", "", 400),
    ("GET /v1/nodes",                "", "", 200),
    ("POST /v1/nodes/{id}/promote",  "", "", 200),
    ("POST /v1/nodes/{id}/forget",   "", "", 409), // It is running.
    ("POST /v1/nodes/leave",         "", "", 409), // It is the only voter.
    ("GET /v1/kubernetes",           "", "", 200),
    ("GET /v1/kubernetes/{name}/difference",           "/v1/kubernetes/unknown/difference", "", 404),
    ("POST /v1/kubernetes/{name}/promote",             "/v1/kubernetes/unknown/promote", "", 404),
    ("POST /v1/kubernetes/{name}/forget",              "/v1/kubernetes/unknown/forget", "", 404),
    ("GET /v1/regions",              "", "", 200),
    ("POST /v1/regions/release",     "/v1/regions/release?region=a", "", 409), // No region is lost.
    ("POST /v1/cluster/recover",     "", "", 409), // No majority is lost.
    ("POST /v1/cluster/confirm",     "", "", 200),
    ("POST /v1/cluster/repair-time", "/v1/cluster/repair-time?confirm=true", "", 200),
    ("POST /v1/cluster/repair-time", "/v1/cluster/repair-time?confirm=maybe", "", 400),
    ("POST /v1/budgets/return-forfeits",               "", "{}", 200),
    ("POST /v1/budgets/return-forfeits",               "", r#"{"budget": "unknown"}"#, 404),
    ("POST /v1/budgets/fail-open",   "", r#"{"seconds": 0}"#, 200),
    ("POST /v1/budgets/fail-open",   "", r#"{"seconds": 86401}"#, 400),
    ("POST /v1/cluster/join-token",  "", "", 200),
    ("POST /v1/cluster/gossip-key",  "", "", 200),
    ("POST /v1/cluster/cluster-key", "", "", 200),
    ("POST /v1/cluster/ca",          "", "", 200),
    ("GET /v1/cluster/keys",         "", "", 200),
    ("POST /v1/snapshot",            "", "", 200),
    ("GET /v1/audit",                "", "", 200),
];

#[tokio::test]
async fn every_operation_is_routed_needs_the_token_and_matches_its_schemas() {
    let (gateway, _mock_provider) = node_with_traffic().await;
    let document = send(&gateway, TestRequest::get("/openapi.json")).await.json();
    // Generated clients use these names, which differ from those of the Rust types.
    for released_name in ["Change", "VolumeList", "VolumeStatus"] {
        assert!(document["components"]["schemas"][released_name].is_object(), "{released_name}");
    }
    let node = send(&gateway, TestRequest::get("/v1/nodes")).await.json()[0]["id"].to_string();
    let history = send(&gateway, TestRequest::get("/v1/history")).await.json();
    let revision = history["revisions"][0]["revision"].to_string();
    let paths = document["paths"].as_object().unwrap().iter();
    let documented = paths.flat_map(|(path, item)| {
        item.as_object().unwrap().keys().map(move |method| format!("{} {path}", method.to_uppercase()))
    });
    assert_eq!(documented.collect::<BTreeSet<_>>(), CALLS.iter().map(|call| call.0.to_owned()).collect());

    let mut operations = BTreeMap::new();
    for (name, path, body, status) in CALLS {
        let (method, template) = name.split_once(' ').unwrap();
        let operation = &document["paths"][template][method.to_lowercase()];
        let path = if path.is_empty() { template } else { path }
            .replace("{id}", &node)
            .replace("{revision}", &revision);
        let request = TestRequest { method: method.parse().unwrap(), ..TestRequest::post(&path, *body) };

        let id = operation["operationId"].as_str().unwrap();
        assert_eq!(operations.entry(id).or_insert(name), &name, "two operations have the name {id}");
        let is_public = ["/healthz", "/readyz"].contains(&template) || template.starts_with("/auth/");
        assert_eq!(operation["security"] == json!([]), is_public, "{name}");
        assert_eq!(
            gateway.admin.send(&request).await.status,
            if is_public { *status } else { 401 },
            "{name}"
        );

        assert_eq!(operation["requestBody"].is_null(), body.is_empty(), "{name}");
        if let Ok(body) = serde_json::from_str(body) {
            let schema = &operation["requestBody"]["content"]["application/json"]["schema"];
            validate(&document, schema, &body).unwrap_or_else(|error| panic!("request of {name}: {error}"));
        }

        let response = send(&gateway, request).await;
        assert_eq!(response.status, *status, "{name}: {}", response.text());
        let is_listed = *status < 300 || operation["responses"].get(status.to_string()).is_some();
        let key = if is_listed { status.to_string() } else { "default".to_owned() };
        let media_type = response.header("content-type").unwrap();
        let body = if media_type == "application/json" {
            response.json()
        } else {
            json!(String::from_utf8_lossy(&response.body))
        };
        // The pages of a browser's sign-in are text.
        let has_code = body["error"]["code"].as_str().is_some_and(|code| !code.is_empty());
        assert!(
            *status < 400
                || has_code
                || ["/auth/login", "/auth/callback", "/auth/logout"].contains(&template)
                || ["/auth/mcp/connect", "/auth/mcp/{namespace}/{name}/callback"].contains(&template),
            "{name}: {body}"
        );
        let schema = &operation["responses"][key]["content"][media_type]["schema"];
        validate(&document, schema, &body).unwrap_or_else(|error| panic!("response of {name}: {error}"));
    }

    let audit = send(&gateway, TestRequest::get("/v1/audit")).await.json();
    let mut actions: Vec<&Value> =
        audit["changes"].as_array().unwrap().iter().map(|change| &change["action"]).collect();
    // A node audits this order in the background, so it has no fixed place.
    actions.retain(|action| *action != "fail-open");
    assert_eq!(
        actions[..6],
        ["ca", "cluster-key", "gossip-key", "join-token", "confirm", "promote"],
        "only successful changes are audited"
    );
}

#[tokio::test]
async fn documented_query_parameters_are_accepted_and_unknown_operations_are_not() {
    let (gateway, _mock_provider) = node_with_traffic().await;
    let document = send(&gateway, TestRequest::get("/openapi.json")).await.json();
    for (path, item) in document["paths"].as_object().unwrap() {
        // There is no SignIn, and no BillingAccount.
        let status = if path.starts_with("/auth/") || path.ends_with("/reconciliation") { 404 } else { 200 };
        let (path, status) = match &**path {
            // The token has no readContent.
            "/v1/requests/{id}/content" => ("/v1/requests/any/content", 403),
            "/v1/history/{revision}" => ("/v1/history/0", 404),
            path => (path, status),
        };
        let parameters = item["get"]["parameters"].as_array().into_iter().flatten();
        for parameter in parameters.filter(|parameter| parameter["in"] == "query") {
            let name = parameter["name"].as_str().unwrap();
            let schema = &parameter["schema"];
            let rest = match (name, schema["type"].as_str().unwrap()) {
                ("since" | "until" | "at", _) => "=2h".to_owned(),
                ("status", _) => "=5xx".to_owned(),
                ("min-cost" | "min-duration-ms", _) => "=5".to_owned(),
                ("before", "string") => "=1-a".to_owned(),
                ("after", _) => "=".to_owned(),
                ("kind", _) if path == "/v1/requests" => "=any".to_owned(),
                ("time_zone", _) => "=UTC".to_owned(),
                (_, "integer") => "=1".to_owned(),
                (_, "boolean") => "=true".to_owned(),
                (_, "object") => "env=prod".to_owned(),
                _ => format!("={}", schema["enum"][0].as_str().unwrap_or("team")),
            };
            send(&gateway, TestRequest::get(&format!("{path}?{name}{rest}"))).await.expect(status);
        }
    }
    for (request, status) in
        [(TestRequest::get("/v1/nothing"), 404), (TestRequest::post("/healthz", ""), 405)]
    {
        gateway.admin.send(&request).await.expect(401);
        assert_eq!(send(&gateway, request).await.expect(status).json()["error"]["status"], status);
    }
    let too_long = json!({"model": "m".repeat(64 << 10)}).to_string();
    assert!(
        send(&gateway, TestRequest::post("/v1/explain", too_long))
            .await
            .expect(400)
            .text()
            .contains("at most 65536 bytes")
    );
}

/// A node that has served one request and refused another.
async fn node_with_traffic() -> (Gateway, MockProvider) {
    let mock_provider = MockProvider::start(&[]).await;
    let url = format!("http://{}/v1", mock_provider.address());
    let variables = &[
        ("TOLLGATE_ADMIN_TOKEN", "admin-token"),
        ("OPENAI_API_KEY", "any"),
        ("OPENAI_BASE_URL", &url),
        ("ANTHROPIC_API_KEY", "any"),
        ("ANTHROPIC_BASE_URL", &url),
        ("ALICE_KEY", "sk-alice"),
        ("BOB_KEY", "sk-bob"),
    ];
    let gateway = Gateway::with(Settings {
        manifest: include_str!("ledger/company.yaml"),
        variables,
        ..Settings::default()
    })
    .await;
    let chat =
        |model| TestRequest::chat(model).with("max_tokens", 20).header("authorization", "Bearer sk-bob");
    until("a served request", async || (gateway.send(&chat("assistant")).await.status == 200).then_some(()))
        .await;
    gateway.send(&chat("unknown")).await.expect(404);
    for (path, pointer) in
        [("/v1/ledger", "/rows/0"), ("/v1/refusals", "/refusals/0"), ("/v1/budgets/forecast", "/buckets/0")]
    {
        until(path, async || send(&gateway, TestRequest::get(path)).await.json().pointer(pointer).map(drop))
            .await;
    }
    until("the cost in the budget, and the data format that has volumes", async || {
        let budgets = send(&gateway, TestRequest::get("/v1/budgets")).await.json();
        let is_charged =
            budgets["budgets"].as_array()?.iter().all(|one| one["unit"] != "Cost" || one["spent"] != 0);
        (is_charged && send(&gateway, TestRequest::get("/v1/volumes")).await.json()["format"].as_u64()? > 1)
            .then_some(())
    })
    .await;
    (gateway, mock_provider)
}

async fn send(gateway: &Gateway, request: TestRequest) -> TestResponse {
    gateway.admin.send(&request.header("authorization", TOKEN)).await
}

/// Checks a value against the JSON Schema keywords that the document uses. It is stricter than the standard: an unknown
/// keyword or an undeclared property is an error.
fn validate(document: &Value, schema: &Value, value: &Value) -> Result<(), String> {
    let Some(keywords) = schema.as_object() else {
        return (*schema == true).then_some(()).ok_or_else(|| format!("no schema allows {value}"));
    };
    for (keyword, rule) in keywords {
        let mut list = rule.as_array().map_or(std::slice::from_ref(rule), Vec::as_slice).iter();
        let is_valid = match keyword.as_str() {
            "$ref" => validate(document, document.pointer(&rule.as_str().unwrap()[1..]).unwrap(), value)
                .map(|()| true)?,
            "type" => list.any(|name| has_type(value, name.as_str().unwrap())),
            "enum" | "const" => list.any(|allowed| allowed == value),
            "anyOf" | "oneOf" => list.any(|schema| validate(document, schema, value).is_ok()),
            "required" => !value.is_object() || list.all(|name| value.get(name.as_str().unwrap()).is_some()),
            "minimum" => value.as_f64().is_none_or(|number| Some(number) >= rule.as_f64()),
            "maximum" => value.as_f64() <= rule.as_f64(),
            "minItems" | "minLength" => size(value).is_none_or(|size| Some(size as u64) >= rule.as_u64()),
            "maxItems" | "maxLength" => size(value).is_none_or(|size| Some(size as u64) <= rule.as_u64()),
            "pattern" => {
                value.as_str().is_none_or(|text| Regex::new(rule.as_str().unwrap()).unwrap().is_match(text))
            }
            "items" => value
                .as_array()
                .into_iter()
                .flatten()
                .try_for_each(|item| validate(document, rule, item))
                .map(|()| true)?,
            "properties" | "additionalProperties" => {
                for (name, field) in value.as_object().into_iter().flatten() {
                    let schema = schema["properties"].get(name).unwrap_or(&schema["additionalProperties"]);
                    validate(document, schema, field).map_err(|error| format!("{name}: {error}"))?;
                }
                true
            }
            "description" | "format" | "default" => true,
            _ => panic!("unsupported keyword {keyword} in {schema}"),
        };
        if !is_valid {
            return Err(format!("{value} violates {keyword}: {rule}"));
        }
    }
    Ok(())
}

fn size(value: &Value) -> Option<usize> {
    value.as_array().map(Vec::len).or_else(|| Some(value.as_str()?.chars().count()))
}

fn has_type(value: &Value, name: &str) -> bool {
    match value {
        Value::Null => name == "null",
        Value::Bool(_) => name == "boolean",
        Value::Number(number) => name == "number" || (name == "integer" && !number.is_f64()),
        Value::String(_) => name == "string",
        Value::Array(_) => name == "array",
        Value::Object(_) => name == "object",
    }
}
