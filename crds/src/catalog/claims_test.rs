//! Compares the table of model rules with its sources, and tests what an import takes from them.

use super::*;

/// Where the table is right although a source disagrees: a part of the model's name, the rule, and the reason.
#[rustfmt::skip]
const EXCEPTIONS: &[(&str, &str, &str)] = &[
    ("claude-mythos-preview", "efforts", "Anthropic's guide to effort does not list `xhigh` for it"),
];

#[test]
fn the_table_of_rules_agrees_with_its_sources() {
    let mut disagreements = Vec::new();
    let mut unused = EXCEPTIONS.to_vec();
    for ((vendor, model), claim) in &BUILT_IN.0 {
        for (rule, value) in claim.corrections(*vendor, model) {
            let applies = |(part, name, _): &(&str, &str, &str)| model.contains(part) && *name == rule;
            unused.retain(|exception| !applies(exception));
            if !EXCEPTIONS.iter().any(applies) {
                disagreements.push(format!("{} {model}: {rule} should be {value}", vendor.name()));
            }
        }
    }
    assert!(BUILT_IN.0.len() > 300, "the claims have been read");
    assert!(
        disagreements.is_empty(),
        "change built_in.txt, or add an exception:\n{}",
        disagreements.join("\n")
    );
    assert_eq!(unused, [], "these exceptions are no longer needed");
}

#[test]
fn an_import_has_only_the_claims_that_change_something() {
    let known = shutdown(Vendor::OpenAi, "gpt-5").unwrap();
    let source = json!({
        "gpt-5": {"litellm_provider": "openai", "deprecation_date": known},
        "gpt-6-sol": {"litellm_provider": "openai", "deprecation_date": "2031-02-03"},
        "gpt-7-sol": {"litellm_provider": "openai", "supports_none_reasoning_effort": true},
        "gpt-7-luna": {"litellm_provider": "openai", "supports_none_reasoning_effort": false, "deprecation_date": "soon"},
        "claude-haiku-7": {"litellm_provider": "anthropic", "supports_forced_tool_use": false},
        "*": {"litellm_provider": "openai", "deprecation_date": "2031-02-03"},
    });
    let efforts = ["none", "low", "medium", "high", "xhigh", "max"];
    let expected = [
        json!({"vendor": "openai", "models": ["gpt-6-sol"], "shutdownDate": "2031-02-03"}),
        json!({"vendor": "openai", "models": ["gpt-7-sol"], "rules": {"efforts": efforts}}),
        json!({"vendor": "anthropic", "models": ["claude-haiku-7"], "rules": {"acceptsForcedTools": false}}),
    ];
    assert_eq!(Claims::read(&source.to_string()).unwrap().changed_entries(), expected);
    assert!(Claims::read("[]").unwrap_err().contains("LiteLLM"));
}

#[test]
fn a_renewal_keeps_the_dates_that_have_passed() {
    let source = json!({"gpt-9": {"litellm_provider": "openai"}}).to_string();
    let renewed = |today| Claims::read(&source).unwrap().with_past_shutdowns(today).to_string();
    assert!(renewed("2027-01-01").contains("openai gpt-5 2026-12-11\n"));
    assert!(!renewed("2026-12-01").contains("openai gpt-5 "));
}

#[test]
fn the_newest_model_is_chosen_by_its_version_and_is_not_retired() {
    assert!(newest_model("openai", "gpt-", "-sol").is_some_and(|name| name >= "gpt-6.1-sol"));
    assert_eq!(newest_model("openai", "gpt-4.", "-nano"), None);
}
