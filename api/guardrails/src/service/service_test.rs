//! How each service's response is read.

use tollgate_api_types::spans::splice;

use super::*;
use crate::{Finding, Masks, Reach};

const TEXTS: [Text<'_>; 2] = [prose("é😀 Ann", 0, Role::User), prose("Bo!", 0, Role::User)];

const fn prose(text: &str, group: usize, role: Role) -> Text<'_> {
    Text { text, group: Some(group), role, form: Form::Prose }
}

fn bedrock() -> Protocol {
    Protocol::Bedrock { identifier: String::new(), version: String::new() }
}

/// The masked texts without the hashes, `rejected`, or `invalid`.
fn outcome(protocol: &Protocol, response: &Value) -> String {
    let Some(verdict) = protocol.checks(&TEXTS, false)[0].verdict(response.to_string().as_bytes()) else {
        return "invalid".to_owned();
    };
    let mask = |(Text { text, .. }, findings): (&Text<'_>, Vec<Finding>)| {
        let mut replacements =
            Masks::new(b"", "").mask(text, findings.into_iter().map(|one| (one, Reach::Nobody)).collect());
        for one in &mut replacements {
            one.text.truncate(one.text.rfind('_').unwrap_or(one.text.len()));
        }
        splice(text, &replacements)
    };
    if verdict.has_rejection() {
        "rejected".to_owned()
    } else {
        TEXTS.iter().zip(verdict.findings).map(mask).collect::<Vec<_>>().join("|")
    }
}

#[test]
fn only_a_clear_decision_lets_a_text_pass() {
    let generic = Protocol::Generic { parameters: Value::Null };
    let presidio = Protocol::Presidio { language: String::new(), entities: Vec::new(), threshold: 0.0 };
    let bedrock = bedrock();
    let moderation = Protocol::Moderation {
        model: String::new(),
        categories: vec!["hate".to_owned(), "self_harm_intent".to_owned()],
    };
    let entity = |start, end| json!([{"entity_type": "PER\"SON", "start": start, "end": end}]);
    let assessed = |policy: Value| json!({"action": "GUARDRAIL_INTERVENED", "assessments": [policy]});
    let pii = |value, action| json!({"piiEntities": [{"match": value, "type": "NAME", "action": action}]});
    let topic = json!({"topics": [{"name": "t", "action": "BLOCKED"}]});
    let flagged = |name: &str| json!({"results": [{"flagged": true, "categories": {name: true}}]});
    #[rustfmt::skip]
    let rows = [
        (&generic,    json!({"action": "NONE"}),                                              "é😀 Ann|Bo!"),
        (&generic,    json!({"action": "BLOCKED", "texts": ["a", "b"]}),                      "rejected"),
        (&generic,    json!({"action": "GUARDRAIL_INTERVENED", "texts": ["é😀 *", "Bo!?"]}),   "é😀 *|Bo!?"),
        (&generic,    json!({"action": "GUARDRAIL_INTERVENED"}),                              "rejected"),
        (&generic,    json!({"action": "GUARDRAIL_INTERVENED", "texts": ["a"]}),              "invalid"),
        (&generic,    json!({"action": "NONE", "texts": []}),                                 "é😀 Ann|Bo!"),
        (&generic,    json!({"action": "GUARDRAIL_INTERVENED", "texts": ["é😀 Ann", "Bo!"], "tool_calls": [{"function": {}}]}), "rejected"),
        (&generic,    json!({"ok": true}),                                                    "invalid"),
        (&presidio,   entity(3, 6),                                                           "é😀 [PERSON|Bo!"),
        (&presidio,   entity(3, 10),                                                          "é😀 [PERSON|[PERSON!"),
        (&presidio,   entity(3, 12),                                                          "invalid"),
        (&presidio,   json!({"error": "no"}),                                                 "invalid"),
        (&bedrock,    json!({"action": "NONE"}),                                              "é😀 Ann|Bo!"),
        (&bedrock,    assessed(json!({"sensitiveInformationPolicy": pii("Bo", "ANONYMIZED")})), "é😀 Ann|[NAME!"),
        (&bedrock,    assessed(json!({"sensitiveInformationPolicy": pii("Cy", "ANONYMIZED")})), "rejected"),
        (&bedrock,    assessed(json!({"sensitiveInformationPolicy": pii("Bo", "ANONYMIZED"), "topicPolicy": topic})), "rejected"),
        (&bedrock,    assessed(json!({})),                                                    "rejected"),
        (&moderation, flagged("hate"),                                                        "rejected"),
        (&moderation, flagged("self-harm/intent"),                                            "rejected"),
        (&moderation, flagged("violence"),                                                    "é😀 Ann|Bo!"),
        (&moderation, json!({"results": []}),                                                 "invalid"),
    ];
    for (protocol, response, expected) in rows {
        assert_eq!(outcome(protocol, &response), expected, "{response}");
    }
}

#[test]
fn bedrock_masks_whole_words() {
    let item = json!({"match": "Ann", "type": "NAME", "action": "ANONYMIZED"});
    let response =
        json!({"action": "GUARDRAIL_INTERVENED", "assessments": [{"policy": {"piiEntities": [item]}}]});
    let protocol = bedrock();
    let texts = [prose("Annual talk with Ann", 0, Role::User)];
    let verdict = protocol.checks(&texts, false)[0].verdict(response.to_string().as_bytes()).unwrap();
    assert_eq!(verdict.findings[0].iter().map(|finding| finding.range.start).collect::<Vec<_>>(), [17]);
}

#[test]
fn bedrock_gets_at_most_25_units_and_no_instructions_as_input() {
    let long = "a".repeat(11_500);
    let roles = [Role::System, Role::User, Role::User, Role::User];
    let texts: Vec<_> =
        roles.into_iter().enumerate().map(|(group, role)| prose(&long, group, role)).collect();
    let protocol = bedrock();
    let checks = protocol.checks(&texts, false);
    let calls = checks
        .iter()
        .map(|check| json!([check.request(Phase::Request, &Value::Null)["source"], check.range.len()]));
    assert_eq!(calls.collect::<Value>(), json!([["OUTPUT", 1], ["INPUT", 2], ["INPUT", 1]]));
}
