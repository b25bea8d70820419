//! Tests the precedence of prices and facts, and how a backend's vendor is recognized.

use std::sync::LazyLock;

use tollgate_api_types::bound::ImageRule;
use tollgate_ratelimit::price::{Prices, Rates};

use super::*;
use crate::catalog::OnDisconnect;
use crate::snapshot::{Egress, Endpoint, Google, GoogleAccount, Roots, UpstreamTls};

const OPENAI: PriceScope = PriceScope::Vendor(Vendor::OpenAi);

fn backend(name: &str, schema: Schema) -> Backend {
    Backend {
        labels: std::collections::BTreeMap::new(),
        name: ResourceName::new("default", name),
        schema,
        version: None,
        prefix: None,
        endpoints: vec![Endpoint::Host { host: "a".to_owned(), port: 80 }],
        localities: Vec::new(),
        tls: None,
        h2: false,
        needs_client_host: false,
        credential: None,
        google: None,
        aws: None,
        azure: None,
        openai: None,
        load_balancing: crate::snapshot::LoadBalancing::RoundRobin,
        credential_override: None,
        egress: Egress::Direct,
        beta_filters: Vec::new(),
        is_chat_only: false,
        cache_markers: crate::CacheMarkers::Auto,
        preset: None,
        on_disconnect: None,
        price_region: crate::catalog::PriceRegion::Global,
    }
}

fn row(version: &str, model: &str, of: PriceScope) -> PriceRow {
    let prices = Prices { rates: Rates { input: 1, ..Rates::default() }, ..Prices::default() };
    PriceRow {
        model: model.to_owned(),
        scope: of,
        from_day: None,
        until_day: None,
        price: Some(Arc::new(Price { version: version.to_owned(), prices, ..Price::default() })),
        change: None,
        facts: ModelFacts::default(),
        shutdown: None,
        rules: None,
    }
}

fn facts_row(model: &str, of: PriceScope, facts: ModelFacts) -> PriceRow {
    PriceRow { price: None, facts, ..row("", model, of) }
}

/// A built-in catalog that has only some of OpenAI's models.
fn built_in(vendor: Option<Vendor>) -> &'static PriceRows {
    static ROWS: LazyLock<[PriceRows; 2]> = LazyLock::new(|| {
        let facts = ModelFacts { max_output: Some(7), ..ModelFacts::default() };
        let rows = ["gpt-5", "gpt-5-mini", "only-built-in"]
            .map(|model| PriceRow { facts, ..row("built in", model, OPENAI) });
        [PriceRows::default(), PriceRows::new(rows.into())]
    });
    &ROWS[usize::from(vendor == Some(Vendor::OpenAi))]
}

/// A table with the operator's rows and imported ones.
fn table_of(overrides: Vec<PriceRow>, imported: Vec<PriceRow>) -> PriceTable {
    PriceTable {
        overrides: PriceRows::new(overrides),
        imported: PriceRows::new(imported),
        ..PriceTable::default()
    }
}

fn version(table: &PriceTable, backend: &Backend, model: &str) -> Option<&'static str> {
    let version = table.find(backend, model, 0)?.version.clone();
    Some(version.leak())
}

#[test]
#[rustfmt::skip]
fn the_most_specific_valid_price_wins() {
    let at = |namespace: &str, name: &str| PriceScope::Backends(vec![(namespace.to_owned(), name.to_owned())]);
    let provider = || PriceScope::Providers(vec![Schema::OpenAi]);
    let overrides = PriceRows::new(vec![
        row("any", "*", PriceScope::Any),
        row("pattern", "gpt-*", provider()),
        row("longer", "gpt-5*", provider()),
        row("exact", "gpt-5", provider()),
        row("by vendor", "gpt-5-n*", OPENAI),
        row("shadowed", "gpt-5-nano", provider()),
        row("by backend", "gpt-*", at("default", "ours*")),
        row("elsewhere", "gpt-5", at("other", "*")),
        PriceRow { from_day: Some(100), until_day: Some(200), ..row("then", "dated", PriceScope::Any) },
        PriceRow { from_day: Some(150), ..row("later", "dated", PriceScope::Any) },
        PriceRow { from_day: Some(150), ..row("later still", "dated", PriceScope::Any) },
    ]);
    let table = PriceTable { overrides, built_in: Some(built_in), ..PriceTable::default() };
    let rows = [
        ("theirs",    "gpt-5",         0, "exact",      "an exact model before patterns, and before what is built in"),
        ("theirs",    "gpt-5-mini",    0, "longer",     "a longer pattern before a shorter one"),
        ("theirs",    "gpt-4o",        0, "pattern",    "by provider before any"),
        ("theirs",    "gpt-5-nano",    0, "by vendor",  "by vendor before by provider"),
        ("ours-1",    "gpt-5-nano",    0, "by backend", "by backend before all others"),
        ("theirs",    "claude",        0, "any",        "what is left"),
        ("theirs",    "only-built-in", 0, "any",        "even a star of a list goes before what is built in"),
        ("theirs",    "dated",        99, "any",        "the day before"),
        ("theirs",    "dated",       100, "then",       "its first day"),
        ("theirs",    "dated",       149, "then",       "one price"),
        ("theirs",    "dated",       150, "later",      "the one that began later; of two alike the first"),
        ("theirs",    "dated",       201, "later",      "after its last day"),
    ];
    for (name, model, day, want, why) in rows {
        let found = table.find(&backend(name, Schema::OpenAi), model, day);
        assert_eq!(found.as_ref().map(|price| price.version.as_str()), Some(want), "{why}");
    }
    let anthropic = backend("theirs", Schema::Anthropic);
    assert_eq!(table.find(&anthropic, "gpt-5", 0).as_ref().map(|price| price.version.as_str()), Some("any"), "another provider");
    let priced = table_of(vec![row("one", "gpt-5", provider())], Vec::new());
    assert_eq!(priced.find(&backend("a", Schema::OpenAi), "gpt-4", 0), None, "unknown model");
    assert_eq!(priced.find(&anthropic, "gpt-5", 0), None, "unknown for this provider");
}

#[test]
fn bedrock_profiles_and_arns_use_the_model_price() {
    let of = || PriceScope::Providers(vec![Schema::AwsBedrock, Schema::OpenAi]);
    let rows = vec![row("global", "global.amazon.nova*", of()), row("nova", "amazon.nova*", of())];
    let table = table_of(vec![row("own", "amazon.nova-2*", of())], rows);
    #[rustfmt::skip]
    let rows = [
        (Schema::AwsBedrock, "amazon.nova-pro-v1:0",           Some("nova"),   "the model"),
        (Schema::AwsBedrock, "eu.amazon.nova-pro-v1:0",        Some("nova"),   "in a region"),
        (Schema::AwsBedrock, "global.amazon.nova-pro-v1:0",    Some("global"), "the longer name first"),
        (Schema::AwsBedrock, "arn:aws:bedrock:eu-west-1:1:inference-profile/eu.amazon.nova-pro-v1:0", Some("nova"), "a profile's resource name"),
        (Schema::AwsBedrock, "amazon.nova-2-lite",             Some("own"),    "a price list's own patterns go first"),
        (Schema::AwsBedrock, "eu.amazon.nova-2-lite",          Some("nova"),   "but match only literally"),
        (Schema::AwsBedrock, "eu.meta.llama",                  None,           "no price"),
        (Schema::OpenAi,     "eu.amazon.nova-pro-v1:0",        None,           "other providers match literally"),
    ];
    for (schema, model, want, why) in rows {
        let backend = backend("a", schema);
        assert_eq!(
            table.find(&backend, model, 0).as_ref().map(|price| price.version.as_str()),
            want,
            "{why}"
        );
        assert_eq!(table.has_price(&backend, model), want.is_some(), "{why}");
    }
}

#[test]
#[rustfmt::skip]
fn vertex_has_prices_of_its_own() {
    let both = || PriceScope::Vendor(Vendor::Google);
    let table = table_of(Vec::new(), vec![
        PriceRow { from_day: Some(7), ..row("both", "gemini*", both()) },
        row("vertex", "gemini*", PriceScope::Vendor(Vendor::Vertex)),
        row("speaks", "gemini-tts", both()),
    ]);
    let account = || Google { project: "a".to_owned(), region: "global".to_owned(), account: GoogleAccount::ApplicationDefault };
    let rows = [
        // prefix,                        project, model,        want,           why
        (Some("v1beta"),                  false,   "gemini",     Some("both"),   "the Gemini API"),
        (None,                            true,    "gemini",     Some("vertex"), "in a project"),
        (Some("v1/publishers/google"),    false,   "gemini",     Some("vertex"), "in express mode"),
        (None,                            true,    "gemini-tts", Some("speaks"), "an exact name goes before a pattern"),
    ];
    for (prefix, in_project, model, want, why) in rows {
        let google = in_project.then(account);
        let backend = Backend { prefix: prefix.map(str::to_owned), google, ..backend("a", Schema::GcpVertexAi) };
        assert_eq!(table.find(&backend, model, 9).as_ref().map(|price| price.version.as_str()), want, "{why}");
    }
}

#[test]
fn models_cost_more_in_a_region_of_google() {
    #[rustfmt::skip]
    let rows = [
        (Schema::GcpAnthropic, "global",   "",         "everywhere"),
        (Schema::GcpAnthropic, "us-east5", "regional", "in one region"),
        (Schema::GcpVertexAi,  "us-east5", "regional", "Gemini too, if its price has that tier"),
    ];
    for (schema, region, want, why) in rows {
        let google = Google {
            project: "a".to_owned(),
            region: region.to_owned(),
            account: GoogleAccount::ApplicationDefault,
        };
        let backend = Backend { google: Some(google), ..backend("a", schema) };
        assert_eq!(backend.pricing_location().as_str(), want, "{why}");
    }
}

#[test]
fn the_response_model_identifies_a_deployment() {
    let of = || PriceScope::Providers(vec![Schema::AzureOpenAi, Schema::OpenAi]);
    let catalog = vec![row("gpt-4", "gpt-4", OPENAI), row("gpt-4o", "gpt-4o*", OPENAI)];
    let table = table_of(vec![row("own", "ours", of())], catalog);
    #[rustfmt::skip]
    let rows = [
        // schema              requested  reported              price           why
        (Schema::AzureOpenAi, "chat",     "gpt-4o-2024-08-06",  Some("gpt-4o"), "arbitrary deployment name"),
        (Schema::AzureOpenAi, "gpt-4",    "gpt-4o-2024-08-06",  Some("gpt-4o"), "misleading deployment name"),
        (Schema::AzureOpenAi, "ours",     "gpt-4o-2024-08-06",  Some("own"),    "a list says what it costs"),
        (Schema::OpenAi,      "gpt-4",    "gpt-4o",             Some("gpt-4o"), "the model that served"),
        (Schema::OpenAi,      "gpt-4",    "b",                  Some("gpt-4"),  "it has no price"),
        (Schema::OpenAi,      "our-name", "gpt-4o",             Some("gpt-4o"), "unknown alias"),
        (Schema::OpenAi,      "a",        "b",                  None,           "both unknown"),
    ];
    for (schema, requested, reported, want, why) in rows {
        let backend = backend("a", schema);
        let found = table.find_for_response(&backend, (requested, reported), OwnPrices::Use, 0);
        assert_eq!(found.as_ref().map(|found| found.price.version.as_str()), want, "{why}");
    }
}

#[test]
fn overrides_beat_the_catalog_which_beats_the_fallback() {
    let no_price = facts_row("only-built-in", PriceScope::Any, ModelFacts::default());
    let imported = ["gpt-5", "gpt-5-*", "o3"].map(|model| row("imported", model, OPENAI));
    let mut table = PriceTable {
        built_in: Some(built_in),
        fallback: PriceRows::new(vec![row("fallback", "*", PriceScope::Any)]),
        ..table_of(vec![row("own", "o3*", PriceScope::Any), no_price], imported.into())
    };
    #[rustfmt::skip]
    let rows = [
        // model          built-in: kept, dropped
        ("o3",            "own",      "own",      "the operator's pattern beats the catalog's exact name"),
        ("gpt-5",         "imported", "imported", "a tie goes to the import"),
        ("gpt-5-mini",    "built in", "imported", "in the catalog, the more specific name wins"),
        ("only-built-in", "built in", "fallback", "an entry without a price hides none"),
        ("unlisted",      "fallback", "fallback", "what is left"),
        ("GPT-5",         "imported", "imported", "the catalog ignores case"),
        ("O3",            "imported", "imported", "the operator's patterns do not"),
    ];
    let backend = backend("a", Schema::OpenAi);
    for (model, kept, dropped, why) in rows {
        for (drops, want) in [(false, kept), (true, dropped)] {
            table.drops_built_in_prices = drops;
            assert_eq!(version(&table, &backend, model), Some(want), "{why}; dropped: {drops}");
        }
    }
    assert_eq!(table.facts(&backend, "gpt-5", 0).max_output(), 7, "dropping the prices keeps the limits");
    let reported = table.find_for_response(&backend, ("alias", "gpt-5"), OwnPrices::Use, 0).unwrap().price;
    assert_eq!(reported.version, "imported", "the reported model's price beats the fallback");
}

#[test]
fn vendors_are_recognized_by_schema_host_and_name() {
    use Schema::{Anthropic, AwsOpenAi, AzureOpenAi, Cohere, GcpAnthropic, OpenAi, TypeSafe};
    let catalog = Vendor::ALL.map(|(vendor, name, _)| row(name, "m", PriceScope::Vendor(vendor)));
    let table = table_of(Vec::new(), catalog.into());
    #[rustfmt::skip]
    let rows = [
        // schema      name          host                      vendor        why
        (OpenAi,       "a",          "api.openai.com",         "openai",     "its host"),
        (OpenAi,       "a",          "api.x.ai",               "xai",        "its host"),
        (OpenAi,       "a",          "api.groq.com",           "groq",       "its host"),
        (OpenAi,       "a",          "api.together.xyz",       "together",   "its host"),
        (OpenAi,       "a",          "openrouter.ai",          "openrouter", "its host"),
        (OpenAi,       "a",          "codestral.mistral.ai",   "mistral",    "a subdomain"),
        (OpenAi,       "a",          "acme.openai.azure.com",  "azure",      "Azure's OpenAI-compatible API"),
        (Anthropic,    "a",          "api.deepseek.com",       "deepseek",   "in any schema"),
        (OpenAi,       "a",          "notopenrouter.ai",       "openai",     "only whole labels match"),
        (OpenAi,       "a",          "openrouter.ai.example",  "openai",     "only at the end"),
        (OpenAi,       "groq",       "proxy",                  "groq",       "behind a proxy, by name"),
        (OpenAi,       "groq-2",     "proxy",                  "openai",     "only by the exact name"),
        (OpenAi,       "groq",       "api.x.ai",               "xai",        "the host beats the name"),
        (OpenAi,       "cohere",     "proxy",                  "openai",     "not for a vendor with its own schema"),
        (AwsOpenAi,    "groq",       "proxy",                  "aws",        "a cloud's schema beats the name"),
        (Anthropic,    "a",          "proxy",                  "anthropic",  "by schema"),
        (AzureOpenAi,  "a",          "proxy",                  "azure",      "by schema"),
        (GcpAnthropic, "a",          "proxy",                  "google",     "by schema"),
        (Cohere,       "a",          "proxy",                  "cohere",     "by schema"),
        (TypeSafe,     "a",          "proxy",                  "typesafe",   "by schema"),
    ];
    for (schema, name, host, want, why) in rows {
        let endpoints = vec![Endpoint::Host { host: host.to_owned(), port: 443 }];
        let backend = Backend { endpoints, ..backend(name, schema) };
        assert_eq!(version(&table, &backend, "m"), Some(want), "{host}: {why}");
    }
    let tls = UpstreamTls {
        server_name: Some("api.groq.com".to_owned()),
        roots: Roots::System,
        alt_names: Vec::new(),
        skip_verify: false,
        offers_h2: true,
    };
    let tunnel = Backend { tls: Some(tls), ..backend("a", OpenAi) };
    assert_eq!(version(&table, &tunnel, "m"), Some("groq"), "by the TLS server name");
}

#[test]
fn only_resellers_and_proxies_use_the_makers_prices() {
    let grok = row("xai", "grok", PriceScope::Vendor(Vendor::Xai));
    let table = table_of(vec![row("discount", "gpt", OPENAI)], vec![row("openai", "gpt", OPENAI), grok]);
    #[rustfmt::skip]
    let rows = [
        (Schema::OpenAi,      "a",    "gpt",  Some("discount"), "the operator's price at OpenAI"),
        (Schema::AzureOpenAi, "a",    "gpt",  Some("openai"),   "Azure resells at list price, without that discount"),
        (Schema::OpenAi,      "a",    "grok", Some("xai"),      "an unknown host may be a proxy"),
        (Schema::OpenAi,      "groq", "gpt",  Some("openai"), "the maker's price, if the vendor has none"),
        (Schema::AwsOpenAi,   "a",    "gpt",  None,             "so does AWS"),
    ];
    for (schema, name, model, want, why) in rows {
        assert_eq!(version(&table, &backend(name, schema), model), want, "{why}");
    }
}

#[test]
fn each_fact_comes_from_the_most_specific_row_that_has_it() {
    let unknown = ModelFacts::default();
    let stops = Some(OnDisconnect::Stops);
    let listed =
        ModelFacts { context_window: Some(800), max_output: Some(80), on_disconnect: stops, ..unknown };
    let any_gpt = ModelFacts { max_output: Some(1), hidden_reasoning: Some(true), ..unknown };
    let own = ModelFacts { context_window: Some(900), ..unknown };
    let guess = ModelFacts { max_output: Some(2), ..unknown };
    let at_mine = PriceScope::Backends(vec![("*".to_owned(), "mine".to_owned())]);
    let catalog = vec![facts_row("gpt-x", OPENAI, listed), facts_row("gpt-*", OPENAI, any_gpt)];
    let table = PriceTable {
        fallback: PriceRows::new(vec![facts_row("*", at_mine.clone(), guess)]),
        ..table_of(vec![facts_row("gpt-*", at_mine, own)], catalog)
    };
    let merged = ModelFacts { hidden_reasoning: Some(true), ..listed };
    let resold = ModelFacts { on_disconnect: None, ..merged };
    #[rustfmt::skip]
    let rows = [
        (Schema::OpenAi,    "a",          "gpt-x",           merged,  "a pattern fills the gaps"),
        (Schema::OpenAi,    "mine",       "gpt-x",           ModelFacts { context_window: Some(900), ..merged }, "the operator changes one fact"),
        (Schema::OpenAi,    "mine",       "unlisted",        guess,   "the fallback has facts too"),
        (Schema::OpenAi,    "a",          "unlisted",        unknown, "nothing is known"),
        (Schema::OpenAi,    "openrouter", "openai/gpt-x",    resold,  "a model keeps its limits, but not its maker's behavior"),
        (Schema::AwsOpenAi, "a",          "us.openai.gpt-x", resold,  "also in an AWS inference profile"),
    ];
    for (schema, name, model, want, why) in rows {
        assert_eq!(table.facts(&backend(name, schema), model, 0), want, "{why}");
    }
    assert!(!table.has_price(&backend("mine", Schema::OpenAi), "gpt-x"), "facts do not make a model free");
}

#[test]
fn unknown_facts_have_safe_defaults() {
    use OnDisconnect::{Continues, Stops};
    let unknown = PriceTable::default().facts(&backend("a", Schema::OpenAi), "m", 0);
    assert!(unknown.context_window() >= 1_000_000 && unknown.max_output() >= 128_000, "as the newest models");
    assert_eq!((unknown.known_max_output(), unknown.images()), (None, ImageRule::UNKNOWN));
    assert!(unknown.may_hide_reasoning());
    #[rustfmt::skip]
    let rows = [
        // hidden     disconnect       stoppable continues
        (Some(false), Some(Stops),     true,  false, "both are known to be harmless"),
        (Some(true),  Some(Stops),     false, false, "the gateway cannot see the reasoning"),
        (None,        Some(Stops),     false, false, "there may be reasoning"),
        (Some(false), None,            false, false, "the provider may continue"),
        (Some(false), Some(Continues), false, true,  "it does continue"),
    ];
    for (hidden_reasoning, on_disconnect, is_stoppable, continues, why) in rows {
        let facts = ModelFacts { hidden_reasoning, on_disconnect, ..unknown };
        assert_eq!(
            (facts.is_stoppable(), facts.on_disconnect() == Some(OnDisconnect::Continues)),
            (is_stoppable, continues),
            "{why}"
        );
    }
}

/// A cost budget would refuse a model that lost its price. Each line has the schemas and a pattern that a release
/// priced.
#[test]
fn every_model_that_a_release_priced_still_has_a_price() {
    let table = crate::compile::<crate::Loaded>(&[]).0.quota.prices;
    let mut missing = Vec::new();
    for line in include_str!("../../catalog/released_models.txt").lines() {
        let (schemas, pattern) = line.split_once(' ').unwrap();
        let schemas = schemas
            .split(',')
            .map(|name| Schema::ALL.into_iter().find(|schema| schema.name() == name).unwrap());
        // The releases priced by schema alone, at any vendor.
        for (schema, name) in schemas.flat_map(|schema| [(schema, "a"), (schema, "openrouter")]) {
            if !table.has_price(&backend(name, schema), &pattern.replace('*', "")) {
                missing.push(format!("{schema:?} {name} {pattern}"));
            }
        }
    }
    assert!(missing.is_empty(), "{missing:#?}");
}

#[test]
fn a_prefix_or_a_variant_says_more_than_the_served_name() {
    for (schema, requested, served, expected) in [
        (Schema::OpenAi, "openai/gpt-5:free", "openai/gpt-5", true),
        (Schema::OpenAi, "openai/gpt-5", "gpt-5", true),
        (Schema::OpenAi, "grok-4-fast", "grok-4", false),
        (Schema::AwsAnthropic, "us.anthropic.claude-x-v1:0", "claude-x-20260101", true),
        (Schema::AzureOpenAi, "team.gpt-5", "gpt-5", false),
    ] {
        assert_eq!(vendors::is_more_exact(&backend("a", schema), requested, served), expected, "{requested}");
    }
}

#[test]
fn an_operators_rules_precede_the_built_in_ones() {
    use tollgate_api_types::model_rules::{ModelRules, Samplers, Thinking};
    let with_rules = |model, own, rules_of: Option<&str>| PriceRow {
        price: None,
        rules: Some(Arc::new(EntryRules { own, rules_of: rules_of.map(str::to_owned) })),
        ..row("", model, PriceScope::Any)
    };
    let all_samplers = ModelRules { samplers: Some(Samplers::All), ..ModelRules::default() };
    let rows = vec![
        with_rules("comet-*", ModelRules::default(), Some("claude-opus-4-8")),
        with_rules("comet-2", all_samplers, None),
    ];
    let table = PriceTable { overrides: PriceRows::new(rows), ..PriceTable::default() };
    #[rustfmt::skip]
    let cases = [
        ("comet-1",           Some(Thinking::Adaptive), Some(Samplers::None)),
        ("comet-2",           Some(Thinking::Adaptive), Some(Samplers::All)),
        ("claude-sonnet-4-5", Some(Thinking::Budget),   Some(Samplers::TemperatureOrTopP)),
        ("other",             None,                     None),
    ];
    for (model, thinking, samplers) in cases {
        let rules = table.rules(&backend("a", Schema::Anthropic), model, 0);
        assert_eq!((rules.thinking, rules.samplers), (thinking, samplers), "{model}");
    }
}
