//! `POST /v1/embeddings` with every backend schema that supports it: the vectors have the requested encoding, and the
//! ledger has the provider's token count.

use base64::Engine;
use base64::prelude::BASE64_STANDARD as BASE64;
use serde_json::{Value, json};

use tollgate_harness::manifest::price_list;
use tollgate_harness::schemas::{TestBed, bed};
use tollgate_harness::{TestRequest, TestResponse};

const TEXTS: [&str; 2] = ["How much is the fish?", "Six"];
/// By the mock provider's count.
const TOKENS: [u64; 2] = [6, 1];

fn embed(model: &str, input: impl Into<Value>) -> TestRequest {
    TestRequest::post("/v1/embeddings", json!({"model": model}).to_string()).with("input", input)
}

/// The vectors of a response, in either encoding.
fn vectors(response: &TestResponse) -> Vec<Vec<f32>> {
    let response = response.json();
    let data = response["data"].as_array().unwrap();
    let vector = |(index, one): (usize, &Value)| -> Vec<f32> {
        assert_eq!((&one["object"], one["index"].as_u64()), (&json!("embedding"), Some(index as u64)));
        match one["embedding"].as_str() {
            Some(text) => {
                let bytes = BASE64.decode(text).unwrap();
                bytes.chunks(4).map(|four| f32::from_le_bytes(four.try_into().unwrap())).collect()
            }
            None => serde_json::from_value(one["embedding"].clone()).unwrap(),
        }
    };
    data.iter().enumerate().map(vector).collect()
}

#[tokio::test]
async fn every_provider_returns_embeddings() {
    #[rustfmt::skip]
    let models = [
        // model                          backend    the path at the provider
        ("text-embedding-3-small",        "openai",  "/v1/embeddings"),
        ("ada",                           "azure",   "/openai/deployments/ada/embeddings"),
        ("text-embedding-005",            "vertex",  "/v1/projects/a-project/locations/us-central1/publishers/google/models/text-embedding-005:predict"),
        ("gemini-embedding-2",            "vertex",  "/v1/projects/a-project/locations/us-central1/publishers/google/models/gemini-embedding-2:embedContent"),
        ("gemini-embedding-001",          "gemini",  "/v1beta/models/gemini-embedding-001:batchEmbedContents"),
        ("amazon.titan-embed-text-v2:0",  "bedrock", "/model/amazon.titan-embed-text-v2:0/invoke"),
        ("us.cohere.embed-v4:0",          "bedrock", "/model/us.cohere.embed-v4:0/invoke"),
        ("embed-v4.0",                    "cohere",  "/v2/embed"),
    ];
    let served: Vec<_> = models.iter().map(|(model, backend, _)| (*model, *backend)).collect();
    let all = bed(&served, "").await;
    let TestBed { mock_provider, gateway, .. } = &all;
    for (model, _, path) in models {
        let request = embed(model, TEXTS[0]).with("dimensions", 256);
        let plain = gateway.send(&request).await.expect(200);
        assert_eq!(mock_provider.last_request().await["path"], path);
        let packed = gateway.send(&request.with("encoding_format", "base64")).await.expect(200);
        let plain_vectors = vectors(&plain);
        let packed_vectors = vectors(&packed);
        assert!(packed.json()["data"][0]["embedding"].is_string(), "{model}");
        assert_eq!(plain_vectors.iter().map(Vec::len).collect::<Vec<_>>(), [256], "{model}");
        assert_eq!(plain_vectors, packed_vectors, "{model}");
        for response in [&plain, &packed] {
            let usage = json!({"prompt_tokens": TOKENS[0], "total_tokens": TOKENS[0]});
            assert_eq!(
                (&response.json()["usage"], &response.json()["object"]),
                (&usage, &json!("list")),
                "{model}"
            );
        }
        let row = gateway.ledger_row(model, 2).await;
        assert_eq!(row["usage"]["input"], 2 * TOKENS[0], "{model}: {row}");
        assert_eq!((&row["usage"]["output"], &row["estimated_requests"]), (&json!(0), &json!(0)), "{row}");
    }
}

#[tokio::test]
async fn errors_use_the_openai_format() {
    let served = [
        ("text-embedding-005", "vertex"),
        ("amazon.titan-embed-text-v2:0", "bedrock"),
        ("embed-v4.0", "cohere"),
        ("claude", "anthropic"),
    ];
    let all = bed(&served, "").await;
    let TestBed { mock_provider, gateway, .. } = &all;
    for (model, _) in &served[..3] {
        for (script, status, code) in [("429", 429, json!("rate_limit_exceeded")), ("400", 400, Value::Null)]
        {
            let refused = gateway.send(&embed(model, TEXTS[0]).simulate(script)).await.expect(status);
            let error = refused.json()["error"].take();
            assert!(error["message"].as_str().unwrap().contains("simulated"), "{model}: {error}");
            assert_eq!(error["code"], code, "{model}: {error}");
        }
        let refused = gateway.send(&embed(model, json!([[1, 2], [3]]))).await.expect(422);
        assert_eq!(refused.json()["error"]["param"], "input[0]", "{model}");
    }
    let before = mock_provider.total().await["requests"].clone();
    gateway.send(&embed("claude", TEXTS[0])).await.expect(422);
    assert_eq!(mock_provider.total().await["requests"], before, "nobody was asked");
}

const TITAN: &str = "amazon.titan-embed-text-v2:0";

/// Texts of one token each.
fn many(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("text{number}")).collect()
}

#[tokio::test]
async fn a_batch_is_split_to_the_provider_limit() {
    #[rustfmt::skip]
    let models = [
        // model                 backend    texts  calls
        (TITAN,                  "bedrock", 20,    20),
        ("gemini-embedding-001", "vertex",  3,     3),
        ("text-embedding-005",   "vertex",  501,   3),
        ("gemini-embedding-exp", "gemini",  101,   2),
        ("embed-v4.0",           "cohere",  97,    2),
        ("text-embedding-3",     "openai",  2_049, 2),
    ];
    let served: Vec<_> = models.iter().map(|(model, backend, ..)| (*model, *backend)).collect();
    let all = bed(&served, "").await;
    let TestBed { mock_provider, gateway, .. } = &all;
    for (model, _, count, calls) in models {
        let texts = many(count);
        let request = embed(model, texts.clone()).with("dimensions", 256).with("encoding_format", "base64");
        let response = gateway.send(&request).await.expect(200);
        assert_eq!(mock_provider.request_count(model).await, calls, "{model}");
        let together = vectors(&response);
        assert_eq!(
            (together.len(), &response.json()["usage"]["total_tokens"]),
            (count, &json!(count)),
            "{model}"
        );
        for index in [0, count / 2, count - 1] {
            let alone = gateway.send(&embed(model, &*texts[index]).with("dimensions", 256)).await.expect(200);
            assert_eq!(vectors(&alone)[0], together[index], "{model}: text {index} of {count}");
        }
        let row = gateway.ledger_row(model, 4).await;
        let counted = mock_provider.model(model).await;
        assert_eq!(row["requests"], 4, "however many calls it took: {row}");
        assert_eq!(row["usage"]["input"], counted["input_tokens"], "{model}: {row}");
    }
}

#[tokio::test]
async fn a_partly_failed_batch_fails_over_and_records_all_usage() {
    let all = bed(&[(TITAN, "bedrock vertex"), ("alone", "vertex")], "").await;
    let TestBed { mock_provider, gateway, .. } = &all;
    mock_provider.play("ok*9,503,ok").await;
    let response = gateway.send(&embed(TITAN, many(30))).await.expect(200);
    assert_eq!(vectors(&response).len(), 30);
    assert!(mock_provider.last_request().await["path"].as_str().unwrap().ends_with(":predict"));
    let counted = mock_provider.model(TITAN).await["input_tokens"].as_u64();
    assert!(counted > Some(30), "the first backend was asked, too");
    tollgate_harness::until("both backends' rows", async || {
        let rows = gateway.admin_json("/v1/ledger").await["rows"].take();
        let sum = rows.as_array()?.iter().map(|row| row["usage"]["input"].as_u64()).sum::<Option<u64>>();
        (sum == counted).then_some(())
    })
    .await;
}

#[tokio::test]
async fn the_log_has_the_cost_of_the_parts_before_a_failure() {
    let prices = price_list("all", "{models: ['*'], perMillionTokens: {input: '1'}}");
    for (script, status) in [("ok*9,400,ok", 400), ("ok*9,503,ok", 200)] {
        let all = bed(&[(TITAN, "bedrock vertex")], &prices).await;
        let TestBed { mock_provider, gateway, .. } = &all;
        mock_provider.play(script).await;
        let response = gateway.send(&embed(TITAN, many(30))).await.expect(status);
        let tokens = mock_provider.model(TITAN).await["input_tokens"].as_u64().unwrap();
        assert_eq!(gateway.logged(&response).await["cost_nano_usd"], tokens * 1_000, "{script}");
    }
}

#[tokio::test]
async fn a_strict_budget_covers_the_whole_batch() {
    let budget = "---\napiVersion: tollgate.dev/v1alpha1\nkind: Budget\nmetadata: {name: small}\n\
                  spec: {unit: totalTokens, limit: 1000, window: {lifetime: true}}\n";
    let all = bed(&[(TITAN, "bedrock")], budget).await;
    let TestBed { mock_provider, gateway, .. } = &all;
    let small = embed(TITAN, many(10));
    tollgate_harness::until("the budget to be enforced", async || {
        (gateway.send(&small).await.status == 200).then_some(())
    })
    .await;
    let before = mock_provider.request_count(TITAN).await;
    let large = embed(TITAN, many(400));
    let decided = async || {
        let response = gateway.send(&large).await;
        (response.status != 503).then_some(response)
    };
    tollgate_harness::until("the cluster's decision", decided).await.expect(429);
    assert_eq!(mock_provider.request_count(TITAN).await, before, "not one part was sent");
}
