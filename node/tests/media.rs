//! Audio, images and typed questions: multipart requests and non-text responses.

use serde_json::{Value, json};

use tollgate_harness::manifest::{
    GATEWAY, KeyKind, anthropic, backend, backend_with, key, openai, route, rule,
};
use tollgate_harness::request::form;
use tollgate_harness::{Gateway, Simulator, TestRequest};

const PNG: &[u8] = b"\x89PNG\r\n\x1a\n and whatever follows";
/// One second of compressed speech.
const SOUND: [u8; 4_000] = [7; 4_000];

async fn bed(budget: &str) -> (Simulator, Gateway) {
    let simulator = Simulator::start(&[]).await;
    let address = simulator.address();
    let mutation = "  bodyMutation: {set: [{path: language, value: '\"de\"'}], remove: [user]}\n";
    let manifest = GATEWAY.to_owned()
        + &openai("openai", &address)
        + &backend_with("edited", "{name: OpenAI}", &address, mutation)
        + &key("edited", KeyKind::OpenAi, "k")
        + &backend("azure", "{name: AzureOpenAI, version: v1}", &address)
        + &key("azure", KeyKind::Azure, "k")
        + &backend("typesafe", "{name: TypeSafe}", &address)
        + &key("typesafe", KeyKind::OpenAi, "k")
        + &anthropic("anthropic", &address)
        + &route(
            "all",
            "",
            &[
                rule("media", "{name: openai}", ""),
                rule("renamed", "{name: openai, modelNameOverride: whisper-1}", ""),
                rule("edited", "{name: edited}", ""),
                rule("azure", "{name: azure}", ""),
                rule("jev", "{name: typesafe}", ""),
                rule("claude", "{name: anthropic}", ""),
            ]
            .concat(),
        )
        + budget;
    (simulator, Gateway::start(&manifest).await)
}

#[tokio::test]
async fn forms_arrive_as_they_were_but_for_what_must_change() {
    let (simulator, gateway) = bed("").await;
    let hear = |model| form("/v1/audio/transcriptions", &[("model", model), ("user", "u")], ("file", &SOUND));
    let edit = |model| form("/v1/images/edits", &[("model", model), ("prompt", "red")], ("image", PNG));
    #[rustfmt::skip]
    let cases = [
        // request             path at the provider                                   in the body                    not in it
        (hear("media"),        "/v1/audio/transcriptions",                            "\r\n\r\nmedia\r\n",           "language"),
        (hear("renamed"),      "/v1/audio/transcriptions",                            "\r\n\r\nwhisper-1\r\n",       "renamed"),
        (hear("edited"),       "/v1/audio/transcriptions",                            "\"language\"\r\n\r\nde\r\n",  "\"user\""),
        (hear("azure"),        "/openai/deployments/azure/audio/transcriptions",      "azure",                       "language"),
        (edit("media"),        "/v1/images/edits",                                    "media",                       "language"),
        (edit("azure"),        "/openai/deployments/azure/images/edits",              "azure",                       "language"),
        (form("/v1/images/variations", &[("model", "media")], ("image", PNG)), "/v1/images/variations", "media", "language"),
        (form("/v1/audio/translations", &[("model", "media")], ("file", &SOUND)), "/v1/audio/translations", "media", "language"),
    ];
    for (ask, path, has, lacks) in cases {
        gateway.send(&ask).await.expect(200);
        let request = simulator.last_request().await;
        let body = request["body"].as_str().unwrap();
        assert_eq!(request["path"].as_str().unwrap(), path);
        assert!(body.contains(has) && !body.contains(lacks), "{path}: {}", body.replace('\u{7}', ""));
        assert_eq!(request["headers"]["content-type"], "multipart/form-data; boundary=b0undary");
        assert_eq!(request["headers"]["accept-encoding"], "identity");
    }
    let row = gateway.ledger_row("renamed", 1).await;
    assert_eq!(
        (&row["estimated_requests"], &row["usage"]["input"]),
        (&json!(1), &json!(20)),
        "estimated from the duration: {row}"
    );
}

#[tokio::test]
async fn forms_that_make_no_sense_are_refused() {
    let (simulator, gateway) = bed("").await;
    let path = "/v1/audio/transcriptions";
    let whole = form(path, &[("model", "media")], ("file", &SOUND));
    let cut = TestRequest { body: whole.body.slice(..whole.body.len() - 20), ..whole.clone() };
    let long = "m".repeat(300);
    #[rustfmt::skip]
    let cases = [
        // request                                                                        status  param    word
        (whole.clone().header("content-type", "multipart/form-data"),                     400, None,          "boundary"),
        (whole.clone().header("content-type", "application/json"),                        400, None,          "multipart/form-data"),
        (cut,                                                                             400, None,          "truncated"),
        (form(path, &[("model", "media"), ("model", "claude")], ("file", &SOUND)),        400, Some("model"), "twice"),
        (form(path, &[("model", &long)], ("file", &SOUND)),                               400, Some("model"), "the limit is 256"),
        (form(path, &[("prompt", "x")], ("file", &SOUND)),                                400, Some("model"), "required"),
        (form(path, &[("model", "claude")], ("file", &SOUND)),                            422, None,          "Anthropic"),
        (form("/v1/images/variations", &[("model", "azure")], ("image", PNG)),            422, None,          "AzureOpenAI"),
    ];
    for (ask, status, param, word) in cases {
        let error = gateway.send(&ask).await.expect(status).json()["error"].take();
        assert!(error["message"].as_str().unwrap().contains(word), "{word}: {error}");
        assert_eq!(error["param"].as_str(), param, "{error}");
    }
    assert_eq!(simulator.total().await["requests"], 0, "none went upstream");
}

/// Covers streamed images and questions for TypeSafe models.
#[tokio::test]
async fn what_has_figures_is_booked_to_the_token() {
    let (simulator, gateway) = bed("").await;
    let images = TestRequest::post(
        "/v1/images/generations",
        json!({"model": "media", "prompt": "red", "n": 2}).to_string(),
    );
    let events = gateway.send(&images.streamed()).await.expect(200).events();
    assert_eq!(events.iter().filter(|event| event.name == "image_generation.completed").count(), 2);
    let question =
        json!({"type": "choice", "instructions": "What is it?", "criteria": {"fish": null, "bird": null}});
    let questions = json!({"model": "jev", "state": "It swims.", "questions": {"what": question}});
    let ask = TestRequest::post("/typesafe/v1/systemone", questions.to_string());
    let answer = gateway.send(&ask).await.expect(200).json();
    assert!(answer["answers"]["what"]["choice"].is_string(), "{answer}");
    assert_eq!(simulator.last_request().await["path"], "/v1/systemone");
    for model in ["media", "jev"] {
        let (row, produced) = (gateway.ledger_row(model, 1).await, simulator.model(model).await);
        for (ours, theirs) in [("input", "input_tokens"), ("output", "output_tokens")] {
            assert_eq!(row["usage"][ours], produced[theirs], "{model}: {row} {produced}");
        }
        assert_eq!(row["estimated_requests"], 0, "{model}: {row}");
    }
    let refused = gateway.send(&ask.with("model", "media")).await.expect(422).json();
    assert!(refused["error"]["message"].as_str().unwrap().contains("OpenAI"), "{refused}");
}

/// The reservation for an audio file is based on its longest possible duration. Its bytes are not counted as text.
#[tokio::test]
async fn budgets_hold_sound_by_what_it_can_be() {
    let budget = "---
apiVersion: tollgate.dev/v1alpha1
kind: Budget
metadata: {name: tokens}
spec: {unit: totalTokens, limit: 30k, window: {every: day}, enforcement: strict}
";
    let (simulator, gateway) = bed(budget).await;
    let sound = vec![7; 1_000_000]; // Four minutes, or sixteen at the lowest bit rate.
    let hear = form("/v1/audio/transcriptions", &[("model", "media")], ("file", &sound));
    gateway.send(&hear).await.expect(200);
    let spent = |row: &Value| row["usage"]["total"].as_u64().unwrap();
    let total = spent(&gateway.ledger_row("media", 1).await);
    let produced = simulator.model("media").await;
    assert_eq!(
        total,
        produced["input_tokens"].as_u64().unwrap() + produced["output_tokens"].as_u64().unwrap()
    );
    let edit = form("/v1/images/edits", &[("model", "media"), ("prompt", "red"), ("n", "4")], ("image", PNG));
    let refused = gateway.send(&edit).await.expect(429).json();
    assert!(refused["error"]["message"].as_str().unwrap().contains("tokens"), "{refused}");
}
