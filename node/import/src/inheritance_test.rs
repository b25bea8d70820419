//! Tests of what LiteLLM takes from elsewhere: default and linked budgets, providers' names, and cache prices.

use serde_json::{Value, json};

use super::tests::{Imported, MODELS, export, hash, import};

fn with_key(config: &str, mut key: Value, mut tables: Value) -> Imported {
    key["token"] = hash(1).into();
    key["key_alias"] = "k".into();
    tables["keys"] = json!([key]);
    import(&[("config.yaml", config)], &[], Some(&export(tables))).unwrap()
}

#[test]
fn a_teams_default_limits_the_members_without_a_spending_limit_of_their_own() {
    #[rustfmt::skip]
    let rows = [
        // The team's default, the member's own budget, and the result.
        (10, json!(null),                      json!(["10 USD", {"every": "month"}])),
        (10, json!({"rpm_limit": 5}),          json!(["10 USD", {"every": "month"}])),
        (10, json!({"budget_duration": "1d"}), json!(["10 USD", {"every": "day"}])),
        (10, json!({"max_budget": 20}),        json!(["20 USD", {"lifetime": true}])),
        (10, json!({"max_budget": 0}),         json!(["0 USD", {"lifetime": true}])),
        (0,  json!(null),                      json!([null, null])),
        (0,  json!({"rpm_limit": 5}),          json!([null, null])),
    ];
    for (default, mut own, want) in rows {
        let link = own.is_object().then_some("own");
        own["budget_id"] = "own".into();
        let tables = json!({
            "teams": [{"team_id": "t", "metadata": {"team_member_budget_id": "all"}}],
            "memberships": [{"team_id": "t", "user_id": "u", "budget_id": link}],
            "budgets": [{"budget_id": "all", "max_budget": default, "budget_duration": "30d"}, own],
        });
        let imported = with_key(MODELS, json!({"team_id": "t", "user_id": "u"}), tables);
        let spec = imported.spec("Budget", "member-t-u-cost");
        assert_eq!(json!([spec["limit"], spec["window"]]), want, "{default} and {own}");
    }
}

#[test]
fn a_keys_own_limit_replaces_that_of_its_linked_budget() {
    let tables = json!({"budgets": [{"budget_id": "b", "max_budget": 10, "rpm_limit": 5}]});
    let imported =
        with_key(MODELS, json!({"budget_id": "b", "max_budget": 100, "model_max_budget": {}}), tables);
    let limits =
        ["key-k-cost", "key-k-cost-2", "key-k-rpm"].map(|name| &imported.spec("Budget", name)["limit"]);
    assert_eq!(json!(limits), json!(["100 USD", null, 5]));
}

#[test]
fn a_providers_wildcard_allows_its_own_model_names_and_no_invented_one() {
    #[rustfmt::skip]
    let rows = [
        ("anthropic/*",          "a",              json!(["anthropic/*", "claude-*"])),
        ("anthropic/claude-op*", "a",              json!(["anthropic/claude-op*", "claude-op*"])),
        ("anthropic/*",          "claude-private", json!(["anthropic/*", "claude-sonnet-4-5"])),
        ("anthropic/claude-x",   "a",              json!(["anthropic/claude-x"])),
        ("groq/*",               "a",              json!(["groq/*"])),
    ];
    for (pattern, other, want) in rows {
        let entries = ["claude-sonnet-4-5", other]
            .map(|name| json!({"model_name": name, "litellm_params": {"model": "anthropic/c"}}));
        let imported =
            with_key(&json!({"model_list": entries}).to_string(), json!({"models": [pattern]}), json!({}));
        assert_eq!(imported.spec("Consumer", "k")["limitedTo"]["models"], want, "{pattern} beside {other}");
    }
}

#[test]
fn a_custom_price_keeps_the_models_cache_price() {
    #[rustfmt::skip]
    let rows = [
        ("model: gpt-5, input_cost_per_token: 0.000001",                                         json!("0.125")),
        ("model: openai/own, base_model: gpt-5, input_cost_per_token: 0.000001",                 json!("0.125")),
        ("model: gpt-5, input_cost_per_token: 0.000001, cache_read_input_token_cost: 0.0000005", json!("0.5")),
        ("model: gpt-5, output_cost_per_token: 0.000001",                                        json!(null)),
        ("model: openai/own, input_cost_per_token: 0.000001",                                    json!(null)),
    ];
    for (params, want) in rows {
        let config = format!("model_list: [{{model_name: m, litellm_params: {{{params}}}}}]");
        let imported = import(&[("config.yaml", &config)], &[], None).unwrap();
        assert_eq!(
            imported.spec("PriceList", "litellm")["prices"][0]["perMillionTokens"]["cachedInput"],
            want,
            "{params}"
        );
    }
}
