//! Tests price precedence.

use tollgate_ratelimit::price::{Prices, Rates};

use super::*;
use crate::snapshot::{Egress, Endpoint, Google, GoogleAccount, ResourceName};

fn backend(name: &str, schema: Schema) -> Backend {
    Backend {
        name: ResourceName::new("default", name),
        schema,
        version: None,
        prefix: None,
        endpoints: vec![Endpoint::Host { host: "a".to_owned(), port: 80 }],
        localities: Vec::new(),
        tls: None,
        h2: false,
        credential: None,
        google: None,
        aws: None,
        azure: None,
        load_balancing: crate::snapshot::LoadBalancing::RoundRobin,
        credential_override: None,
        egress: Egress::Direct,
        beta_filters: Vec::new(),
    }
}

fn row(version: &str, model: &str, of: PriceScope) -> PriceRow {
    let prices = Prices { rates: Rates { input: 1, ..Rates::default() }, ..Prices::default() };
    PriceRow {
        model: model.to_owned(),
        scope: of,
        from_day: None,
        until_day: None,
        price: Arc::new(Price { version: version.to_owned(), prices, ..Price::default() }),
    }
}

#[test]
#[rustfmt::skip]
fn the_most_specific_valid_price_wins() {
    let at = |namespace: &str, name: &str| PriceScope::Backends(vec![(namespace.to_owned(), name.to_owned())]);
    let provider = || PriceScope::Providers(vec![Schema::OpenAi]);
    let built_in = PriceTable::new(vec![row("built in", "gpt-5", provider()), row("built in", "only-built-in", provider())], None);
    let table = PriceTable::new(vec![
        row("any", "*", PriceScope::Any),
        row("pattern", "gpt-*", provider()),
        row("longer", "gpt-5*", provider()),
        row("exact", "gpt-5", provider()),
        row("by backend", "gpt-*", at("default", "ours*")),
        row("elsewhere", "gpt-5", at("other", "*")),
        PriceRow { from_day: Some(100), until_day: Some(200), ..row("then", "dated", PriceScope::Any) },
        PriceRow { from_day: Some(150), ..row("later", "dated", PriceScope::Any) },
        PriceRow { from_day: Some(150), ..row("later still", "dated", PriceScope::Any) },
    ], Some(Arc::new(built_in)));
    let rows = [
        ("theirs",    "gpt-5",         0, "exact",      "an exact model before patterns, and before what is built in"),
        ("theirs",    "gpt-5-mini",    0, "longer",     "a longer pattern before a shorter one"),
        ("theirs",    "gpt-4o",        0, "pattern",    "by provider before any"),
        ("ours-1",    "gpt-5",         0, "by backend", "by backend before all others"),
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
        assert_eq!(found.map(|price| price.version.as_str()), Some(want), "{why}");
    }
    let anthropic = backend("theirs", Schema::Anthropic);
    assert_eq!(table.find(&anthropic, "gpt-5", 0).map(|price| price.version.as_str()), Some("any"), "another provider");
    let priced = PriceTable::new(vec![row("one", "gpt-5", provider())], None);
    assert_eq!(priced.find(&backend("a", Schema::OpenAi), "gpt-4", 0), None, "unknown model");
    assert_eq!(priced.find(&anthropic, "gpt-5", 0), None, "unknown for this provider");
}

#[test]
fn bedrock_profiles_and_arns_use_the_model_price() {
    let of = || PriceScope::Providers(vec![Schema::AwsBedrock, Schema::OpenAi]);
    let rows = vec![row("global", "global.amazon.nova*", of()), row("nova", "amazon.nova*", of())];
    let table = PriceTable::new(
        vec![row("own", "amazon.nova-2*", of())],
        Some(Arc::new(PriceTable::new(rows, None))),
    );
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
        assert_eq!(table.find(&backend, model, 0).map(|price| price.version.as_str()), want, "{why}");
        assert_eq!(table.has_price(&backend, model), want.is_some(), "{why}");
    }
}

#[test]
#[rustfmt::skip]
fn vertex_has_prices_of_its_own() {
    let both = || PriceScope::Providers(vec![Schema::GcpVertexAi]);
    let table = PriceTable::new(vec![
        PriceRow { from_day: Some(7), ..row("both", "gemini*", both()) },
        row("vertex", "gemini*", PriceScope::Vertex),
        row("speaks", "gemini-tts", both()),
    ], None);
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
        assert_eq!(table.find(&backend, model, 9).map(|price| price.version.as_str()), want, "{why}");
    }
}

#[test]
fn claude_costs_more_in_a_region_of_google() {
    #[rustfmt::skip]
    let rows = [
        (Schema::GcpAnthropic, "global",   "",         "everywhere"),
        (Schema::GcpAnthropic, "us-east5", "regional", "in one region"),
        (Schema::GcpVertexAi,  "us-east5", "",         "Gemini costs the same"),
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
    let built_in = PriceTable::new(vec![row("gpt-4", "gpt-4", of()), row("gpt-4o", "gpt-4o*", of())], None);
    let table = PriceTable::new(vec![row("own", "ours", of())], Some(Arc::new(built_in)));
    #[rustfmt::skip]
    let rows = [
        // schema              requested  reported              price           why
        (Schema::AzureOpenAi, "chat",     "gpt-4o-2024-08-06",  Some("gpt-4o"), "arbitrary deployment name"),
        (Schema::AzureOpenAi, "gpt-4",    "gpt-4o-2024-08-06",  Some("gpt-4o"), "misleading deployment name"),
        (Schema::AzureOpenAi, "ours",     "gpt-4o-2024-08-06",  Some("own"),    "a list says what it costs"),
        (Schema::OpenAi,      "gpt-4",    "gpt-4o",             Some("gpt-4"),  "compatible servers may report any model"),
        (Schema::OpenAi,      "our-name", "gpt-4o",             Some("gpt-4o"), "unknown alias"),
        (Schema::OpenAi,      "a",        "b",                  None,           "both unknown"),
    ];
    for (schema, requested, reported, want, why) in rows {
        let backend = backend("a", schema);
        let found = table.find_for_response(&backend, (requested, reported), 0);
        assert_eq!(found.map(|price| price.version.as_str()), want, "{why}");
    }
}
