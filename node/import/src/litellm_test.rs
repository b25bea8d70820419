//! Tests of the import: what the manifests do once they are compiled, and what the report says.

use std::io;
use std::path::Path;

use serde_json::{Value, json};
use tollgate_crds::{Loaded, Snapshot};

use super::{Input, convert};

type Pairs<'a> = &'a [(&'a str, &'a str)];

pub(super) struct Imported {
    pub(super) manifests: String,
    pub(super) report: String,
    loaded: Vec<Loaded>,
    pub(super) snapshot: Snapshot,
}

/// Imports the first file, and checks that the manifests have no problem, not even a warning.
pub(super) fn import(
    files: Pairs<'_>,
    variables: Pairs<'_>,
    database: Option<&Value>,
) -> Result<Imported, String> {
    let find = |all: Pairs<'_>, name: &str| {
        all.iter().find(|(known, _)| *known == name).map(|(_, text)| (*text).to_owned())
    };
    let variable = |name: &str| find(variables, name);
    let database = database.map(Value::to_string);
    let output = convert(Input {
        config: Path::new(files[0].0),
        database: database.as_deref(),
        ignores_allowed_ips: false,
        variable: &variable,
        read_file: &|path| find(files, path.to_str().unwrap()).ok_or_else(|| io::ErrorKind::NotFound.into()),
    })
    .map_err(|error| error.to_string())?;
    let gateway = "---\nkind: GatewayClass\nmetadata: {name: a}\nspec: {controllerName: a.test/a}\n---\nkind: Gateway\nmetadata: {name: a}\n\
                   spec: {gatewayClassName: a, defaultScope: All, listeners: [{name: a, protocol: HTTP, port: 1}]}";
    let (loaded, mut problems) =
        tollgate_crds::parse("out.yaml", &format!("{}{gateway}", output.manifests), &variable);
    let (snapshot, more) = tollgate_crds::compile(&loaded);
    // LiteLLM lets a key name models that its configuration lacks.
    let is_unserved_model = |one: &tollgate_crds::Problem| {
        one.kind == tollgate_crds::ProblemKind::MatchesNothing && one.field.contains(".models[")
    };
    // A team without keys is imported too, for the keys that are created later.
    let is_empty_team = |one: &tollgate_crds::Problem| one.kind == tollgate_crds::ProblemKind::BindsNobody;
    problems.extend(more.into_iter().filter(|one| !is_unserved_model(one) && !is_empty_team(one)));
    assert!(problems.is_empty(), "{problems:#?}\n{}\n{}", files[0].1, output.manifests);
    Ok(Imported { manifests: output.manifests, report: output.report, loaded, snapshot })
}

fn config(text: &str, variables: Pairs<'_>) -> Imported {
    import(&[("config.yaml", text)], variables, None).unwrap()
}

/// An export with these tables, and the others empty.
pub(super) fn export(mut tables: Value) -> Value {
    for name in ["keys", "teams", "users", "organizations", "budgets", "memberships", "end_users"] {
        tables[name] = tables[name].take();
    }
    tables
}

pub(super) fn hash(number: usize) -> String {
    format!("{number:064x}")
}

impl Imported {
    pub(super) fn spec(&self, kind: &str, name: &str) -> &Value {
        let found = self.loaded.iter().find(|one| one.kind == kind && one.name.name == name);
        found.map_or(&Value::Null, |one| &one.json()["spec"])
    }

    fn rule(&self, model: &str) -> Option<&std::sync::Arc<tollgate_crds::Rule>> {
        let headers: http::HeaderMap =
            [(http::HeaderName::from_static(tollgate_crds::MODEL_HEADER), model.parse().unwrap())]
                .into_iter()
                .collect();
        self.snapshot.routes.find(0, "localhost", model, &headers)
    }

    /// The candidates for a model as `backend:model@priority*weight`.
    fn candidates(&self, model: &str) -> String {
        let candidates = self.rule(model).into_iter().flat_map(|rule| &rule.candidates).map(|one| {
            let context = if one.is_context_fallback { "!" } else { "" };
            format!("{context}{}:{}@{}*{}", one.backend.name.name, one.model(model), one.priority, one.weight)
        });
        candidates.collect::<Vec<_>>().join(" ")
    }

    /// The first backend of a model as `schema address prefix model key`.
    fn backend(&self, model: &str) -> String {
        let Some(candidate) = self.rule(model).map(|rule| &rule.candidates[0]) else {
            return "left out".to_owned();
        };
        let backend = &candidate.backend;
        let key = backend.credential.as_ref().map_or("-", |credential| credential.keys[0].secret.expose());
        let prefix = backend.prefix.as_deref().or(backend.version.as_deref()).unwrap_or("-");
        format!("{:?} {} {prefix} {} {key}", backend.schema, backend.endpoints[0], candidate.model(model))
    }

    #[track_caller]
    fn expect_reported(&self, paths: &[&str]) {
        for path in paths {
            assert!(self.report.lines().any(|line| line.trim() == *path), "{path}:\n{}", self.report);
        }
    }
}

#[test]
fn providers_get_their_address_model_and_key() {
    let variables = [
        ("OPENAI_API_KEY", "o"),
        ("TOGETHERAI_API_KEY", "t"),
        ("K", "k"),
        ("BASE", "http://h:1/v1/"),
        ("ROOT", "http://h:2"),
    ];
    #[rustfmt::skip]
    let rows = [
        ("model: gpt-4o",                                            "OpenAi api.openai.com:443 /v1 gpt-4o o"),
        ("model: claude-x, api_key: os.environ/K",                   "Anthropic api.anthropic.com:443 /v1 claude-x k"),
        ("model: anthropic/c, api_base: 'http://h/a/v1/messages'",   "Anthropic h:80 /a/v1 c unset"),
        ("model: gemini/g, api_key: a$b",                            "GcpVertexAi generativelanguage.googleapis.com:443 /v1beta g a$b"),
        ("model: gemini/g, api_base: os.environ/ROOT",               "GcpVertexAi h:2 /v1beta g unset"),
        ("model: together_ai/a/b",                                   "OpenAi api.together.ai:443 /v1 a/b t"),
        ("model: a/b, custom_llm_provider: openrouter",              "OpenAi openrouter.ai:443 /api/v1 a/b unset"),
        ("model: 'ollama_chat/q:7b'",                                "OpenAi localhost:11434 /v1 q:7b unset"),
        ("model: ollama/q, api_base: os.environ/BASE",               "OpenAi h:1 /v1 q unset"),
        ("model: ollama/q, api_base: os.environ/ROOT",               "OpenAi h:2 /v1 q unset"),
        ("model: openai/m, api_base: os.environ/ROOT",               "OpenAi h:2 / m o"),
        ("model: openai/m, api_base: '${BASE}', api_key: 123",       "OpenAi h:1 /v1 m 123"),
        ("model: perplexity/sonar",                                  "OpenAi api.perplexity.ai:443 / sonar unset"),
        ("model: hosted_vllm/a/b, api_base: os.environ/NONE",        "OpenAi unset.invalid:80 - a/b unset"),
        ("model: local, api_base: 'https://my_host:8443/v1'",        "OpenAi my_host:8443 /v1 local o"),
        ("model: cohere/command-r",                                  "Cohere api.cohere.com:443 /v2 command-r unset"),
        ("model: azure/d, api_base: 'https://h/', api_version: 2024-10-21", "AzureOpenAi h:443 2024-10-21 d unset"),
        ("model: azure/x, api_base: 'https://h/openai/deployments/d/chat/completions?api-version=1'", "AzureOpenAi h:443 1 d unset"),
        ("model: azure/d, api_base: 'https://h', api_version: v1",   "OpenAi h:443 /openai/v1 d unset"),
        ("model: azure/d, api_base: 'https://h', tenant_id: t, client_id: c, client_secret: s", "AzureOpenAi h:443 2025-02-01-preview d -"),
        ("model: azure_ai/claude-x, api_base: 'https://h/anthropic'", "Anthropic h:443 /anthropic/v1 claude-x unset"),
        ("model: bedrock/converse/us.a.b, aws_region_name: eu-west-1", "AwsBedrock bedrock-runtime.eu-west-1.amazonaws.com:443 - us.a.b -"),
        ("model: amazon.nova, aws_access_key_id: a, aws_secret_access_key: os.environ/NONE", "AwsBedrock bedrock-runtime.us-west-2.amazonaws.com:443 - amazon.nova -"),
        ("model: vertex_ai/gemini-x, vertex_project: p, vertex_location: global", "GcpVertexAi aiplatform.googleapis.com:443 - gemini-x -"),
        ("model: vertex_ai/claude-x, vertex_credentials: /none.json", "GcpAnthropic us-central1-aiplatform.googleapis.com:443 - claude-x -"),
        ("model: vertex_ai/gemini-x, vertex_location: eu",           "GcpVertexAi aiplatform.eu.rep.googleapis.com:443 - gemini-x -"),
        ("model: bedrock/eu-central-1/a.b",                          "AwsBedrock bedrock-runtime.eu-central-1.amazonaws.com:443 - a.b -"),
        ("model: sagemaker/x, api_base: 'https://h'",                "left out"),
        ("model: gpt-4o, mock_response: hello",                      "left out"),
        ("model: gpt-4o, api_base: 'https://u:p@h'",                 "left out"),
    ];
    for (params, want) in rows {
        let imported = config(
            &format!("model_list: [{{model_name: My Model, litellm_params: {{{params}}}}}]"),
            &variables,
        );
        assert_eq!(imported.backend("My Model"), want, "{params}");
        assert_eq!(imported.report.contains("model_list[0] (My Model)"), want == "left out", "{params}");
    }
}

#[test]
fn module_settings_are_defaults_for_every_model() {
    let text = "model_list: [{model_name: m, litellm_params: {model: openai/m}}]\nrouter_settings: {timeout: 1}\n\
                litellm_settings: {api_base: 'http://h/v1', api_key: k, request_timeout: 2}";
    let imported = config(text, &[]);
    assert_eq!(imported.backend("m"), "OpenAi h:80 /v1 m k");
    imported.expect_reported(&["litellm_settings.request_timeout"]);
}

#[test]
fn every_provider_gives_a_valid_backend() {
    for prefix in super::providers::PROVIDERS.iter().flat_map(|provider| &provider.prefixes) {
        let imported =
            config(&format!("model_list: [{{model_name: m, litellm_params: {{model: {prefix}/x}}}}]"), &[]);
        assert_ne!(imported.backend("m"), "left out", "{prefix}");
    }
}

const GROUPS: &str = "
model_list:
- {model_name: chat, litellm_params: {model: openai/a, rpm: 30, order: 1, timeout: 2.5}}
- {model_name: chat, litellm_params: {model: groq/b, rpm: 10, order: 1}}
- {model_name: chat, litellm_params: {model: groq/c, order: 1}}
- {model_name: chat, litellm_params: {model: groq/d}}
- {model_name: small, litellm_params: {model: groq/e}, model_info: {id: small-id}}
- {model_name: 'anthropic/*', litellm_params: {model: 'anthropic/*'}}
router_settings:
  model_group_alias: {default: small, secret: {model: anthropic/s, hidden: true}}
  fallbacks: [{small: [claude-x, missing]}, {anthropic/y: [small-id]}, {small: [chat]}]
  context_window_fallbacks: [{small: [anthropic/big]}]
litellm_settings: {default_fallbacks: [small], request_timeout: 60}
";

#[test]
fn groups_aliases_wildcards_and_fallbacks_become_rules() {
    let imported = config(GROUPS, &[]);
    let small = "groq:e@0*1 anthropic:claude-x@1*1 !anthropic:big@0*1";
    #[rustfmt::skip]
    let rows = [
        ("chat",        "openai:a@0*30 groq:b@0*10 groq:c@1*1 groq:d@2*1 groq:e@3*1 anthropic:claude-x@4*1"),
        ("small",       small),
        ("default",     small),
        ("anthropic/y", "anthropic:y@0*1 groq:e@1*1 anthropic:claude-x@2*1"),
        ("anthropic/z", "anthropic:z@0*1 groq:e@1*1 anthropic:claude-x@2*1"),
        ("claude-z",    "anthropic:claude-z@0*1 groq:e@1*1 anthropic:claude-x@2*1"),
        ("gpt-5",       ""),
    ];
    for (model, want) in rows {
        assert_eq!(imported.candidates(model), want, "{model}");
    }
    assert_eq!(
        imported.rule("chat").unwrap().retry_policy.retries,
        Some(5),
        "enough to reach every fallback"
    );
    assert!(imported.manifests.contains("backendRequest: \"60s\""), "{}", imported.manifests);
    imported.expect_reported(&[
        "router_settings.fallbacks[0] (missing)",
        "router_settings.fallbacks[2]",
        "model_list[0].litellm_params.rpm",
    ]);
}

#[test]
fn a_catch_all_covers_the_providers_that_have_keys() {
    let imported =
        config("model_list: [{model_name: '*', litellm_params: {model: '*'}}]", &[("GROQ_API_KEY", "g")]);
    let rows = [
        ("groq/a/b", "groq:a/b"),
        ("claude-x", "anthropic:claude-x"),
        ("gemini/g", "gemini:g"),
        ("o3", "openai:o3"),
    ];
    for (model, want) in rows {
        assert_eq!(imported.candidates(model), format!("{want}@0*1"));
    }
}

#[test]
fn includes_credentials_and_variables_are_resolved() {
    let root = "\u{feff}include: [more/a.yaml]\r\nenvironment_variables: {KEY: secret-1, OTHER: secret-2}\r\n\
                credential_list:\r\n- {credential_name: c, credential_values: {api_key: os.environ/KEY, api_base: 'http://h/v1'}}\r\n\
                model_list: []\r\ngeneral_settings: {master_key: secret-3, database_url: secret-4}\r\n";
    let more = "include: [b.yaml]\nbase: &base {litellm_credential_name: c, temperature: 0}\n\
                model_list: [{model_name: a, litellm_params: {<<: *base, model: openai/x}}]";
    let last = "include: [a.yaml]\nmodel_list: [{model_name: b, litellm_params: {model: groq/y, api_key: os.environ/NONE}}]";
    let imported =
        import(&[("config.yaml", root), ("more/a.yaml", more), ("more/b.yaml", last)], &[], None).unwrap();
    assert_eq!(imported.backend("a"), "OpenAi h:80 /v1 x secret-1");
    assert_eq!(imported.candidates("b"), "groq:y@0*1");
    let paths = [
        "NONE",
        "base",
        "environment_variables.OTHER",
        "general_settings.database_url",
        "model_list[0].litellm_params.temperature",
    ];
    imported.expect_reported(&paths);
    assert!(!imported.report.contains("secret-") && !imported.manifests.contains("secret-3"));
    assert!(import(&[("config.yaml", root)], &[], None).is_err_and(|error| error.contains("more/a.yaml")));
}

#[test]
fn prices_and_enforced_limits_belong_to_one_deployment() {
    let text = "
model_list:
- {model_name: a, litellm_params: {model: groq/x, input_cost_per_token: 1.5e-7, output_cost_per_token: 0.000002}}
- {model_name: b, litellm_params: {model: groq/x}, model_info: {input_cost_per_token: 0, max_input_tokens: 8_192}}
- {model_name: c, litellm_params: {model: groq/x, rpm: 6, max_budget: 2.5, budget_duration: 1d}}
- {model_name: d, litellm_params: {model: ollama/x}}
router_settings: {routing_strategy: usage-based-routing-v2, provider_budget_config: {groq: {budget_limit: 9, time_period: 30d}}}
litellm_settings: {max_budget: 100, budget_duration: 7d, timezone: Europe/Berlin}";
    let imported = config(text, &[]);
    let prices = json!([
        {"models": ["x"], "backends": ["groq"], "perMillionTokens": {"input": "0.15", "output": "2"}},
        {"models": ["x"], "backends": ["groq-2"], "perMillionTokens": {"input": "0"}, "contextWindow": 8192},
    ]);
    assert_eq!(imported.spec("PriceList", "litellm")["prices"], prices);
    assert_eq!(imported.spec("PriceList", "fallback")["prices"][0]["backends"], json!(["ollama"]));
    #[rustfmt::skip]
    let rows = [
        ("groq-3-rpm",         json!([6, {"rolling": "1m"}, ["groq-3"]])),
        ("groq-3-cost",        json!(["2.5 USD", {"every": "day", "timeZone": "Europe/Berlin"}, ["groq-3"]])),
        ("provider-groq-cost", json!(["9 USD", {"every": "month", "timeZone": "Europe/Berlin"}, ["groq", "groq-2", "groq-3"]])),
        ("all-cost",           json!(["100 USD", {"every": "week", "timeZone": "Europe/Berlin"}, null])),
    ];
    for (name, want) in rows {
        let spec = imported.spec("Budget", name);
        assert_eq!(json!([spec["limit"], spec["window"], spec["match"]["backends"]]), want, "{name}");
    }
}

#[test]
fn a_protected_proxy_stays_protected() {
    for settings in ["custom_auth: a.b", "enable_jwt_auth: true", "master_key: ''"] {
        let imported = config(&format!("general_settings: {{{settings}}}"), &[]);
        assert!(imported.spec("Consumer", "nobody").is_object(), "{settings}");
    }
    assert!(config("model_list: []", &[("LITELLM_MASTER_KEY", "k")]).spec("Consumer", "master").is_object());
    let files = [("config.yaml", "general_settings: {allowed_ips: [office]}")];
    assert!(import(&files, &[], None).is_err_and(|error| error.contains("--ignore-allowed-ips")));
    let files = [("config.yaml", "model_list: []")];
    assert!(import(&files, &[], Some(&json!({"keys": []}))).is_err_and(|error| error.contains("teams")));
}

#[test]
fn allowed_ips_limit_the_master_key_and_every_key() {
    let files =
        [("config.yaml", "general_settings: {master_key: sk-1, allowed_ips: [192.0.2.1, 10.0.0.0/8]}")];
    let database =
        export(json!({"keys": [{"token": hash(1), "key_alias": "ci", "allowed_ips": ["10.0.0.7"]}]}));
    let imported = import(&files, &[], Some(&database)).unwrap();
    for name in ["master", "ci"] {
        assert_eq!(
            imported.spec("Consumer", name)["limitedTo"]["addresses"],
            json!(["192.0.2.1/32", "10.0.0.0/8"])
        );
    }
    assert_eq!(
        imported.spec("Consumer", "ci")["apiKeys"][0]["limitedTo"]["addresses"],
        json!(["10.0.0.7/32"])
    );
}

pub(super) const MODELS: &str = "
model_list:
- {model_name: a, litellm_params: {model: groq/a}, model_info: {access_groups: [basic]}}
- {model_name: b, litellm_params: {model: groq/b}}
- {model_name: 'groq/*', litellm_params: {model: 'groq/*'}, model_info: {access_groups: [wide]}}
- {model_name: 'groq/big-*', litellm_params: {model: 'groq/big-*'}}
router_settings: {model_group_alias: {first: a}}";

#[test]
fn keys_never_get_more_access() {
    #[rustfmt::skip]
    let rows = [
        (json!({"models": []}),                                  Some(json!(null))),
        (json!({"models": ["basic"]}),                           Some(json!(["a", "first"]))),
        (json!({"models": ["all-team-models"], "team_id": "t"}), Some(json!(["b", "groq/x"]))), // and the organization's
        (json!({"models": ["groq/*"], "team_id": "t"}),          Some(json!(["groq/x"]))),
        (json!({"team_id": "t", "user_id": "member"}),           Some(json!(["b"]))),
        (json!({"team_id": "t", "user_id": "u"}),                Some(json!(["b", "groq/x"]))),
        (json!({"models": ["a"], "team_id": "t"}),               None), // nothing in common
        (json!({"models": ["wide"]}),                            None), // groq/* would cover groq/big-*
        (json!({"user_id": "u"}),                                None), // only with a team
        (json!({"user_id": "viewer"}),                           None),
        (json!({"user_id": "gone", "team_id": "t"}),             None),
        (json!({"blocked": true, "max_budget": 1}),              None),
        (json!({"team_id": "blocked"}),                          None),
        (json!({"team_id": "deleted"}),                          None),
        (json!({"team_id": "litellm-dashboard"}),                None),
        (json!({"project_id": "p"}),                             None),
        (json!({"allowed_routes": ["management_routes"]}),       None),
        (json!({"allowed_ips": ["office"]}),                     None),
        (json!({"max_parallel_requests": 0}),                    None),
        (json!({"expires": "soon"}),                             None),
    ];
    for (mut key, want) in rows {
        key["token"] = hash(1).into();
        key["key_alias"] = "CI / Bot".into();
        let database = export(json!({
            "keys": [key],
            "teams": [{"team_id": "t", "organization_id": "o", "models": ["a", "b", "groq/x"]}, {"team_id": "blocked", "blocked": true}],
            "organizations": [{"organization_id": "o", "models": ["b", "groq/*"]}],
            "users": [
                {"user_id": "u", "models": ["no-default-models"]}, {"user_id": "viewer", "user_role": "proxy_admin_viewer"},
                {"user_id": "gone", "metadata": {"scim_active": false}},
            ],
            "memberships": [{"team_id": "t", "user_id": "member", "budget_id": "m"}],
            "budgets": [{"budget_id": "m", "allowed_models": ["b"]}],
        }));
        let imported = import(&[("config.yaml", MODELS)], &[], Some(&database)).unwrap();
        let consumer = imported.spec("Consumer", "ci-bot");
        assert_eq!(consumer.is_object().then(|| consumer["limitedTo"]["models"].clone()), want, "{key}");
        if want.is_none() {
            imported.expect_reported(&["keys[CI / Bot]"]);
            assert!(
                imported.spec("Consumer", "nobody").is_object()
                    && !imported.manifests.contains("kind: Budget"),
                "{key}"
            );
        }
    }
}

#[test]
fn limits_of_keys_and_their_owners_become_budgets() {
    let database = export(json!({
        "keys": [{
            "token": hash(1), "key_alias": "k", "team_id": "t", "user_id": "u", "expires": "2031-02-03T04:05:06.789", "max_budget": 10,
            "spend": 9.75, "rpm_limit": 0, "model_max_budget": {"a": {"budget_limit": 1, "time_period": "1d"}},
            "metadata": {"model_tpm_limit": {"b": 500}, "guardrails": ["pii"]},
        }, {"token": hash(2), "user_id": "u"}],
        "teams": [{"team_id": "t", "team_alias": "R*D", "organization_id": "o", "tpm_limit": 7, "metadata": {"team_member_budget_id": "b"}}],
        "organizations": [{"organization_id": "o", "organization_alias": "Acme", "budget_id": "b"}],
        "users": [{"user_id": "u", "user_email": "a@b.test", "max_budget": 3, "budget_duration": "14d"}, {"user_id": "idle", "rpm_limit": 1}],
        "budgets": [{"budget_id": "b", "max_budget": 50, "budget_duration": "30d", "soft_budget": 5}],
        "end_users": [{"user_id": "eve", "blocked": true}],
    }));
    let imported = import(&[("config.yaml", MODELS)], &[], Some(&database)).unwrap();
    #[rustfmt::skip]
    let rows = [
        ("key-k-cost",               json!(["0.25 USD", {"lifetime": true}, {"consumer": "k"}])),
        ("key-k-rpm",                json!([0, {"every": "minute"}, {"consumer": "k"}])),
        ("key-k-a-cost",             json!(["1 USD", {"every": "day"}, {"consumer": "k", "models": ["a", "first"]}])),
        ("key-k-b-tpm",              json!([500, {"rolling": "1m"}, {"consumer": "k", "models": ["b"]}])),
        ("team-r-d-tpm",             json!([7, {"rolling": "1m"}, {"team": "R_D"}])),
        ("member-r-d-a-b-test-cost", json!(["50 USD", {"every": "month"}, {"team": "R_D", "user": "a@b.test"}])),
        ("organization-acme-cost",   json!(["50 USD", {"every": "month"}, {"organization": "Acme"}])),
        ("user-a-b-test-cost",       json!(["3 USD", {"rolling": "336h"}, {"user": "a@b.test", "labels": {"litellm-key": "personal"}}])),
        ("end-user-eve-blocked",     json!([0, {"lifetime": true}, {"endUser": "eve"}])),
    ];
    for (name, want) in rows {
        let spec = imported.spec("Budget", name);
        assert_eq!(json!([spec["limit"], spec["window"], spec["match"]]), want, "{name}");
    }
    let key =
        json!({"name": "litellm", "hash": format!("sha256:{}", hash(1)), "notAfter": "2031-02-03T04:05:06Z"});
    let want = json!({"organization": "Acme", "team": "R_D", "user": "a@b.test", "trustedForEndUsers": true, "apiKeys": [key]});
    assert_eq!(*imported.spec("Consumer", "k"), want);
    imported.expect_reported(&[
        "Budget user-idle-rpm",
        "keys[k].metadata.guardrails",
        "organizations[Acme].budget.soft_budget",
    ]);
}

#[test]
fn guardrails_are_carried_over() {
    let config = MODELS.to_owned() + include_str!("../testdata/guardrails.yaml");
    let database = export(
        json!({"keys": [{"token": hash(1), "key_alias": "k", "metadata": {"guardrails": ["vendor", "pii"]}}]}),
    );
    let imported = import(&[("config.yaml", &config)], &[], Some(&database)).unwrap();
    #[rustfmt::skip]
    let rows = [
        ("pii",        "/rules/0", json!(["Block", "Both", null, ["CREDIT_CARD"]])),
        ("pii",        "/rules/1", json!(["Mask", "Both", true, ["PERSON"]])),
        ("vendor",     "/rules/0", json!(["Mask", "Responses", null, null])),
        ("aws",        "/rules/0", json!(["Mask", null, null, null])),
        ("watch",      "/rules/0", json!(["Monitor", "Both", null, null])),
        ("moderation", "/rules/0", json!(["Block", "Both", null, null])),
    ];
    for (name, pointer, want) in rows {
        let rule = imported.spec("Guardrail", name).pointer(pointer).unwrap();
        assert_eq!(
            json!([rule["action"], rule["applyTo"], rule["restore"], rule["service"]["entities"]]),
            want,
            "{name}"
        );
    }
    assert_eq!(
        imported.spec("Guardrail", "vendor")["match"]["labels"],
        imported.spec("Consumer", "k")["labels"]
    );
    assert_eq!(imported.spec("Guardrail", "vendor")["rules"][0]["service"]["failOpen"], true);
    imported.expect_reported(&["guardrails[4]", "guardrails[1]"]);
}

#[test]
fn short_fireworks_names_are_completed() {
    for (model, prefix) in [
        ("qwen3", "accounts/fireworks/models/"),
        ("qwen3-fast", "accounts/fireworks/routers/"),
        ("models/qwen3", "accounts/fireworks/"),
        ("accounts/acme/models/tuned", ""),
    ] {
        assert_eq!(super::backends::fireworks_prefix(model), prefix, "{model}");
    }
}

#[test]
fn unset_variables_and_base_models_do_not_misdirect_or_misprice_requests() {
    let text = "
model_list:
- {model_name: a, litellm_params: {model: openai/q, api_base: os.environ/NONE, organization: os.environ/NONE}}
- {model_name: b, litellm_params: {model: azure/d, api_base: 'https://h'}, model_info: {base_model: azure/gpt-4o-mini}}
general_settings: {max_budget: 0}";
    let imported = config(text, &[]);
    assert!(imported.backend("a").contains("unset.invalid"), "{}", imported.manifests);
    assert!(!imported.manifests.contains("openai-organization"), "{}", imported.manifests);
    assert_eq!(imported.spec("PriceList", "litellm")["prices"][0]["perMillionTokens"]["input"], "0.15");
    assert_eq!(imported.report.lines().nth(2).map(str::trim), Some("general_settings.max_budget"));
}
