//! Token counting for every client dialect and backend schema. The gateway uses the provider's endpoint if there is
//! one, and otherwise returns a local count marked as an estimate. Counting is never charged.

use serde_json::json;

use tollgate_harness::schemas::{TestBed, bed};
use tollgate_harness::{TestRequest, TestResponse};

const QUESTION: &str = "How much is the fish?";
/// The question's own tokens, by the mock provider's count and, as it happens, by OpenAI's.
const TOKENS: u64 = 6;
/// An upper bound for the formatting tokens around one message.
const MAX_OVERHEAD: u64 = 16;

const CLAUDE: &str = "us.anthropic.claude-sonnet-4-5-20250929-v1:0";

/// For each client dialect: the response field with the count, and the request.
fn clients(model: &str) -> [(&'static str, TestRequest); 4] {
    let messages = json!({"model": model, "messages": [{"role": "user", "content": QUESTION}]}).to_string();
    let contents = json!({"contents": [{"role": "user", "parts": [{"text": QUESTION}]}]}).to_string();
    [
        ("input_tokens", TestRequest::post("/v1/messages/count_tokens", messages.clone())),
        ("count", TestRequest::post("/tokenize", messages)),
        ("totalTokens", TestRequest::post(&format!("/v1beta/models/{model}:countTokens"), contents)),
        (
            "input_tokens",
            TestRequest::post(
                "/v1/responses/input_tokens",
                json!({"model": model, "input": QUESTION}).to_string(),
            ),
        ),
    ]
}

fn is_estimated(response: &TestResponse) -> bool {
    response.header("x-tollgate-estimated") == Some("true")
}

#[tokio::test]
async fn every_client_can_count_at_every_backend() {
    let google = "/v1/projects/a-project/locations/us-central1/publishers";
    #[rustfmt::skip]
    let models = [
        // model           backend       who counts, or nobody
        ("llama",          "openai",     "/tokenize".to_owned()),
        ("gpt-5.1",        "openai",     "/v1/responses/input_tokens".to_owned()),
        ("sonnet",         "anthropic",  "/v1/messages/count_tokens".to_owned()),
        ("gemini-3-pro",   "vertex",     format!("{google}/google/models/gemini-3-pro:countTokens")),
        ("gemini-flash",   "gemini",     "/v1beta/models/gemini-flash:countTokens".to_owned()),
        ("claude@default", "claude-gcp", format!("{google}/anthropic/models/count-tokens:rawPredict")),
        (CLAUDE,           "claude-aws", format!("/model/{}/count-tokens", &CLAUDE[3..])),
        ("eu.meta.llama",  "bedrock",    "/model/meta.llama/count-tokens".to_owned()),
        ("amazon.nova",    "bedrock",    String::new()), // Amazon's own don't.
        ("gpt-oss",        "openai-aws", String::new()),
        ("command",        "cohere",     String::new()),
    ];
    let served: Vec<_> = models.iter().map(|(model, backend, _)| (*model, *backend)).collect();
    let all = bed(&served, "").await;
    let TestBed { mock_provider, gateway, .. } = &all;
    for (model, backend, path) in &models {
        for (field, request) in clients(model) {
            let response = gateway.send(&request).await.expect(200);
            let count = response.json()[field].as_u64().unwrap();
            assert!(
                (TOKENS..TOKENS + MAX_OVERHEAD).contains(&count),
                "{model} {}: {}",
                request.path,
                response.text()
            );
            assert_eq!(is_estimated(&response), path.is_empty(), "{model} {}", request.path);
            // Requests in OpenAI's and vLLM's formats pass through unchanged.
            let passes =
                *backend == "openai" && ["/tokenize", "/v1/responses/input_tokens"].contains(&&*request.path);
            if !path.is_empty() {
                let path = if passes { &request.path } else { path };
                assert_eq!(
                    mock_provider.last_request().await["path"],
                    path.as_str(),
                    "{model} {}",
                    request.path
                );
            }
        }
    }
    let rows = gateway.admin_json("/v1/ledger").await["rows"].take();
    let spent = |row: &serde_json::Value| row["usage"]["total"].as_u64().unwrap();
    assert_eq!(rows.as_array().unwrap().iter().map(spent).sum::<u64>(), 0, "{rows}");
}

#[tokio::test]
async fn the_count_is_estimated_if_the_server_lacks_the_endpoint() {
    let all = bed(&[("llama", "openai"), ("sonnet", "anthropic")], "").await;
    let gateway = &all.gateway;
    for model in ["llama", "sonnet"] {
        for (field, request) in clients(model) {
            for (script, status) in [("404", 200), ("405", 200), ("429", 429), ("400", 400)] {
                let response = gateway.send(&request.clone().simulate(script)).await.expect(status);
                assert_eq!(is_estimated(&response), status == 200, "{model} {} {script}", request.path);
                assert_eq!(response.json()[field].is_u64(), status == 200, "{}", response.text());
            }
        }
    }
    // It shows the tokens of a bare text, too.
    let prompt = json!({"model": "llama", "prompt": "hello world"}).to_string();
    let response = gateway.send(&TestRequest::post("/tokenize", prompt).simulate("404")).await.expect(200);
    assert_eq!(response.json(), json!({"count": 2, "max_model_len": 0, "tokens": [24912, 2375]}));
}

#[tokio::test]
async fn an_untranslatable_field_is_refused_by_name() {
    let all = bed(&[("gemini-flash", "gemini"), ("gpt-4o", "azure")], "").await;
    let gateway = &all.gateway;
    for model in ["gemini-flash", "gpt-4o"] {
        let [(_, request), ..] = clients(model);
        let refused = gateway.send(&request.with("container", "c")).await.expect(422).json();
        assert!(refused["error"]["message"].as_str().unwrap().contains("`container`"), "{refused}");
    }
}
