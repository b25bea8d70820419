//! Tests how embedding batches are split and how their responses are joined.

use bytes::Bytes;
use serde_json::{Value, json};

use super::{
    Additions, ApiSupport, Project, ResponseContext, ResponseProcessor, ResponseStats, Target, join,
    subrequests,
};
use crate::canonical::Usage;
use crate::edit::BodyEdits;
use crate::endpoint::Endpoint;
use crate::endpoint::Schema::{self, AwsBedrock, Cohere, GcpVertexAi, OpenAi};
use crate::error::Untranslatable;
use crate::wire::Wire;

fn split_input((schema, model): (Schema, &str), input: &Value) -> Result<Option<Vec<Value>>, Untranslatable> {
    let edits = BodyEdits::default();
    let project = Some(Project { name: "p", region: "r" });
    let target = Target {
        schema,
        version: None,
        prefix: None,
        project,
        model,
        edits: &edits,
        output_cap: None,
        model_max_output: None,
        rules: None,
        api_support: ApiSupport::default(),
        rejected_fields: Additions::default(),
        gathers: false,
    };
    let body = Bytes::from(json!({"model": "m", "input": input, "user": "u"}).to_string());
    let subrequests = subrequests(Endpoint::Embeddings, &body, &target)?;
    let read = |subrequest: Bytes| -> Value { serde_json::from_slice(&subrequest).unwrap() };
    Ok(subrequests.map(|subrequests| subrequests.into_iter().map(read).collect()))
}

#[test]
fn batches_are_split_at_provider_limits() {
    let texts = |count: usize, bytes: usize| Value::from(vec!["x".repeat(bytes); count]);
    let old = (GcpVertexAi, "text-embedding-005");
    #[rustfmt::skip]
    let cases = [
        // target                                 input                     texts of each subrequest      why
        ((AwsBedrock, "amazon.titan-embed-text"), texts(3, 9),              &[1, 1, 1][..]),        // one a call
        ((AwsBedrock, "amazon.titan-embed-text"), texts(1, 900),            &[]),                   // not split
        ((AwsBedrock, "amazon.titan-embed-text"), json!("long enough"),     &[]),                   // no list
        ((AwsBedrock, "amazon.titan-embed-text"), json!([1, 2, 3, 4, 5]),   &[]),                   // one, in tokens
        ((AwsBedrock, "cohere.embed-v4:0"),       texts(200, 1),            &[96, 96, 8]),
        ((Cohere, "embed-v4.0"),                  texts(96, 500),           &[]),
        ((GcpVertexAi, "gemini-embedding-001"),   texts(2, 1),              &[1, 1]),
        (old,                                     texts(251, 1),            &[250, 1]),
        (old,                                     texts(5, 15_998),         &[2, 2, 1]),            // estimated at 8,000 tokens each
        (old,                                     texts(2, 50_000),         &[1, 1]),               // too long alone: left for Google to reject
        ((OpenAi, "text-embedding-3-small"),      texts(2_048, 8),          &[]),
        ((OpenAi, "text-embedding-3-small"),      texts(2_049, 1),          &[2_048, 1]),
        ((OpenAi, "text-embedding-3-small"),      json!(vec![[1, 2]; 2_049]), &[2_048, 1]),         // each in tokens
    ];
    for (target, input, expected) in cases {
        let subrequests = split_input(target, &input).unwrap().unwrap_or_default();
        let of_subrequests: Vec<&Vec<Value>> =
            subrequests.iter().map(|subrequest| subrequest["input"].as_array().unwrap()).collect();
        assert_eq!(
            of_subrequests.iter().map(|texts| texts.len()).collect::<Vec<_>>(),
            expected,
            "{target:?}"
        );
        if !subrequests.is_empty() {
            assert_eq!(Value::from(of_subrequests.into_iter().flatten().cloned().collect::<Vec<_>>()), input);
            assert!(
                subrequests.iter().all(|subrequest| subrequest["user"] == "u" && subrequest["model"] == "m")
            );
        }
    }
    let refused = split_input((AwsBedrock, "amazon.titan-embed-text"), &texts(2_049, 1)).unwrap_err();
    assert_eq!(refused.param.as_deref(), Some("input"), "{refused}");
}

fn subrequest(tokens: Option<u64>, body: &Value) -> (ResponseProcessor, Bytes) {
    let usage = tokens.map(|input| Usage { input, total: input, ..Usage::default() });
    let reply = ResponseContext::new(Wire::Embeddings, Wire::Embeddings, false)
        .local_response(ResponseStats { usage, ..ResponseStats::default() });
    (reply, Bytes::from(body.to_string()))
}

#[test]
fn responses_are_joined_in_order_and_usage_is_summed() {
    let vector =
        |index: usize, number: f32| json!({"object": "embedding", "index": index, "embedding": [number]});
    let two = json!({"data": [vector(1, 2.0), vector(0, 1.0)], "model": "m", "usage": {}});
    let one = json!({"data": [{"embedding": "AAA="}], "model": "m"});
    let (reply, body) = join(&[subrequest(Some(5), &two), subrequest(Some(3), &one)]).unwrap();
    assert_eq!((reply.stats().usage.unwrap().input, reply.stats().complete), (8, true));
    let expected = json!({
        "object": "list",
        "data": [vector(0, 1.0), vector(1, 2.0), {"object": "embedding", "index": 2, "embedding": "AAA="}],
        "model": "m",
        "usage": {"prompt_tokens": 8, "total_tokens": 8},
    });
    assert_eq!(serde_json::from_slice::<Value>(&body).unwrap(), expected);

    let (reply, _) = join(&[subrequest(Some(5), &two), subrequest(None, &one)]).unwrap();
    assert_eq!(reply.stats().usage, None, "no total if a part has no usage");
    assert!(join(&[subrequest(None, &json!({"error": "no"}))]).is_err());
}
