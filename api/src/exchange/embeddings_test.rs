//! Tests embeddings translation: the golden files in `testdata/embeddings`, and rejected requests.
//!
//! | file | content | generated from |
//! | --- | --- | --- |
//! | `upstream.json` | path and body of the upstream request | `client.json` and `target.json` |
//! | `client_reply.json` | the response | `upstream_reply.json` |
//!
//! `UPDATE_GOLDEN=1` regenerates these files; review the diff.
#![expect(clippy::disallowed_methods, reason = "golden data are files")]

use std::path::Path;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue};
use serde_json::{Value, json};

use super::{Additions, ApiSupport, Project, Target, UpstreamRequest, prepare};
use crate::edit::BodyEdits;
use crate::endpoint::{Endpoint, Schema};
use crate::error::Untranslatable;
use crate::peek::peek;

/// Finding fewer cases means that the test data was not read correctly.
const MIN_CASES: usize = 8;

/// `target` holds the schema, the model and the other backend settings.
fn prepared(target: &Value, body: &str) -> Result<UpstreamRequest, Untranslatable> {
    let schema = Schema::ALL.into_iter().find(|schema| target["schema"] == schema.name());
    let region = "us-central1";
    let target = Target {
        schema: schema.expect("a schema's name"),
        version: None,
        prefix: target["prefix"].as_str(),
        project: target["project"].as_str().map(|name| Project { name, region }),
        model: target["model"].as_str().unwrap(),
        edits: &BodyEdits::default(),
        output_cap: None,
        model_max_output: None,
        rules: None,
        api_support: ApiSupport::default(),
        rejected_fields: Additions::default(),
        gathers: false,
    };
    let body = Bytes::from(body.to_owned());
    let peek = peek(Endpoint::Embeddings, &body).unwrap();
    prepare(Endpoint::Embeddings, &HeaderMap::new(), &body, &peek, &target)
}

#[test]
fn translations_match_golden_files() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/embeddings");
    let cases: Vec<_> = std::fs::read_dir(&directory).unwrap().map(|entry| entry.unwrap().path()).collect();
    assert!(cases.len() >= MIN_CASES, "{} cases in {}", cases.len(), directory.display());
    for case in cases {
        let read = |name: &str| std::fs::read_to_string(case.join(name)).unwrap_or_default();
        let target: Value = serde_json::from_str(&read("target.json")).unwrap();
        let request = prepared(&target, &read("client.json"))
            .unwrap_or_else(|error| panic!("{}: {error}", case.display()));
        assert!(request.translated);
        let body: Value = serde_json::from_slice(&request.body.concat()).unwrap();
        compare(&case.join("upstream.json"), &json!({"path": request.path, "body": body}));

        let mut headers = HeaderMap::new();
        if let Some(count) = target["header_tokens"].as_str() {
            headers.insert("x-amzn-bedrock-input-token-count", HeaderValue::from_str(count).unwrap());
        }
        let mut reply = request.response_context.with_headers(&headers).begin_as("application/json");
        let mut out = Vec::new();
        reply.feed(Bytes::from(read("upstream_reply.json")), &mut out).unwrap();
        reply.finish(&mut out).unwrap_or_else(|error| panic!("{}: {error}", case.display()));
        let response: Value = serde_json::from_slice(&out.concat()).unwrap();
        assert_eq!(response["usage"]["prompt_tokens"].as_u64(), reply.stats().usage.map(|usage| usage.input));
        compare(&case.join("client_reply.json"), &response);
    }
}

fn compare(path: &Path, actual: &Value) {
    let actual = format!("{actual:#}\n");
    if std::env::var("UPDATE_GOLDEN").is_ok() {
        std::fs::write(path, actual).unwrap();
        return;
    }
    assert_eq!(actual, std::fs::read_to_string(path).unwrap_or_default(), "{}", path.display());
}

#[test]
fn unsupported_fields_are_rejected_with_their_path() {
    let vertex = |model: &str| json!({"schema": "GCPVertexAI", "project": "p", "model": model});
    let bedrock = |model: &str| json!({"schema": "AWSBedrock", "model": model});
    let cohere = |model: &str| json!({"schema": "Cohere", "model": model});
    let gecko = vertex("text-embedding-005");
    #[rustfmt::skip]
    let cases = [
        // target                                   members of the body                          path               reason
        (&gecko,                                    r#""input":[1,2]"#,                          "input",           "token IDs"),
        (&gecko,                                    r#""input":["a",[1,2]]"#,                    "input[1]",        "token IDs"),
        (&gecko,                                    r#""input":["a",{}]"#,                       "input[1]",        "a string"),
        (&gecko,                                    r#""input":[]"#,                             "input",           "empty"),
        (&gecko,                                    r#""x":1"#,                                  "input",           "missing"),
        (&gecko,                                    r#""input":"a","output_dtype":"int8""#,      "output_dtype",    "no such field"),
        (&gecko,                                    r#""input":"a","encoding_format":"int8""#,   "encoding_format", "int8"),
        (&gecko,                                    r#""input":"a","dimensions":"many""#,        "dimensions",      "expected u64"),
        (&vertex("gemini-embedding-2"),             r#""input":["a","b"]"#,                      "input",           "single string"),
        (&bedrock("amazon.titan-embed-text-v2:0"),  r#""input":["a","b"]"#,                      "input",           "single string"),
        (&bedrock("amazon.titan-embed-text-v1"),    r#""input":"a","dimensions":256"#,           "dimensions",      "fixed vector size"),
        (&bedrock("cohere.embed-english-v3"),       r#""input":"a","dimensions":256"#,           "dimensions",      "fixed vector size"),
        (&bedrock("amazon.nova-pro-v1:0"),          r#""input":"a""#,                            "model",           "nova-pro"),
        (&cohere("embed-v4.0"),                     r#""input":"a","input_type":"FACT_VERIFICATION""#, "input_type", "FACT_VERIFICATION"),
    ];
    for (target, members, path, reason) in cases {
        let refused = prepared(target, &format!(r#"{{"model":"m",{members}}}"#)).unwrap_err();
        assert_eq!(refused.param.as_deref(), Some(path), "{members}: {refused}");
        assert!(refused.message.contains(reason), "{members}: {refused}");
    }
}

#[test]
fn response_without_vectors_is_an_error() {
    let target = json!({"schema": "Cohere", "model": "embed-v4.0"});
    let request = prepared(&target, r#"{"model":"m","input":"a","encoding_format":"base64"}"#).unwrap();
    for body in ["{", "{}", r#"{"embeddings":{"int8":[[1]]}}"#, r#"{"embeddings":{"float":[["x"]]}}"#] {
        let mut reply = request.response_context.begin_as("application/json");
        let read =
            reply.feed(Bytes::from(body), &mut Vec::new()).and_then(|()| reply.finish(&mut Vec::new()));
        assert!(read.is_err(), "{body}");
    }
}
