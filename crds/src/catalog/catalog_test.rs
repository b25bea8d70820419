//! Tests the import of both formats, the comparison with the catalog in effect, and the built-in data.

use serde_json::{Value, json};
use tollgate_api_types::endpoint::Schema;
use tollgate_api_types::terms::{BillingTerms, TermValue};
use tollgate_ratelimit::money::format_usd;
use tollgate_ratelimit::price::Prices;

use super::{Catalog, Import, MODELS, RULES, Vendor};
use crate::schema::parse_unix_day;
use crate::snapshot::{Backend, Egress, LoadBalancing, PriceTable, ResourceName};

const TODAY: &str = "2026-06-01";

/// In each format: two usable models, one that is billed by characters, and one of an unknown vendor.
const GENAI_PRICES: &str = r#"[
    {"id": "x-ai", "models": [
        {"id": "a", "match": {"or": [{"equals": "A"}, {"regex": "^a-\\d{8}$"}]}, "context_window": 8000,
         "prices": [
            {"prices": {"input_mtok": {"base": 1, "tiers": [{"start": 200, "price": 2}]}, "output_mtok": 5}},
            {"constraint": {"start_date": "2027-01-01"}, "prices": {"input_mtok": 3, "requests_kcount": 5}}],
         "price_variants": [{"when": {"service_tier": "flex"}, "prices": {"input_mtok": 0.5}}]},
        {"id": "speech", "match": {"equals": "speech"}, "prices": {"input_mchars": 1}}]},
    {"id": "anthropic", "models": [
        {"id": "b", "match": {"starts_with": "b"}, "prices": {"input_mtok": 3, "web_searches_kcount": 10}}]},
    {"id": "acme", "models": [{"id": "c", "match": {"equals": "c"}, "prices": {"input_mtok": 1}}]}
]"#;
const LITELLM: &str = r#"{
    "xai/a": {"litellm_provider": "xai", "mode": "chat", "max_input_tokens": 8000, "max_output_tokens": 900,
        "input_cost_per_token": 1e-6, "input_cost_per_token_above_200k_tokens": 2e-6, "input_cost_per_token_flex": 5e-7,
        "output_cost_per_token": 5e-6, "supports_reasoning": true},
    "speech": {"litellm_provider": "openai", "mode": "audio_speech", "input_cost_per_character": 0.0001},
    "b": {"litellm_provider": "anthropic", "mode": "chat", "input_cost_per_token": 3e-6, "output_cost_per_token": 9e-6,
        "search_context_cost_per_query": {"search_context_size_medium": 0.01}},
    "acme/c": {"litellm_provider": "acme", "mode": "embedding", "input_cost_per_token": 1e-6}
}"#;

fn parse(json: &str) -> Value {
    serde_json::from_str(json).unwrap_or_else(|error| panic!("{error}: {json}"))
}

fn entries(catalog: &Catalog) -> Vec<Value> {
    catalog.to_entries().iter().flatten().map(|entry| parse(entry)).collect()
}

/// The imported entries without the members that every entry of a vendor has. Empty if nothing is usable.
fn imported(document: &str) -> Value {
    let mut entries = Import::read(document, TODAY).map_or_default(|import| entries(&import.catalog));
    for entry in entries.iter_mut().filter_map(Value::as_object_mut) {
        entry.retain(|name, _| !["vendor", "models", "onDisconnect"].contains(&name.as_str()));
    }
    Value::Array(entries)
}

/// Loads entries as PriceLists, as `prices import` does, and panics on any problem.
fn compiled(entries: &[Value], why: &str) -> std::sync::Arc<PriceTable> {
    let mut loaded = Vec::new();
    for (number, prices) in entries.chunks(100).enumerate() {
        let metadata = json!({"name": format!("p{number}")});
        let spec = json!({"layer": "Catalog", "prices": prices});
        let list = json!({"apiVersion": "tollgate.dev/v1alpha1", "kind": "PriceList", "metadata": metadata, "spec": spec});
        let (resources, problems) = crate::parse_as_is("import.json", &list.to_string());
        assert!(problems.is_empty(), "{why}: {problems:?}");
        loaded.extend(resources);
    }
    let (snapshot, problems) = crate::compile(&loaded);
    assert!(problems.is_empty(), "{why}: {problems:?}");
    snapshot.quota.prices
}

#[test]
fn converts_the_prices_of_genai_prices() {
    #[rustfmt::skip]
    let rows = [
        (r#""prices":{"input_mtok":1.5,"output_mtok":10,"cache_read_mtok":0.15,"cache_write_mtok":null},"context_window":8000"#,
            r#"[{"perMillionTokens":{"input":"1.5","output":"10","cachedInput":"0.15"},"contextWindow":8000}]"#, "plain prices"),
        (r#""prices":{"input_mtok":0.08333333333333334}"#, r#"[{"perMillionTokens":{"input":"0.083333333"}}]"#, "nine decimal places"),
        (r#""prices":{"input_mtok":1,"web_searches_kcount":10,"requests_kcount":5}"#,
            r#"[{"perMillionTokens":{"input":"1"},"perThousandCalls":{"webSearch":"10"},"perRequest":"0.005"}]"#, "prices per thousand"),
        (r#""prices":{"input_mtok":{"base":1,"tiers":[{"start":200,"price":2}]},"output_mtok":5}"#,
            r#"[{"perMillionTokens":{"input":"1","output":"5"},"tiers":[{"overInputTokens":200,"perMillionTokens":{"input":"2","output":"5"}}]}]"#,
            "a long input keeps the other prices"),
        (r#""prices":[{"prices":{"input_mtok":1}},{"constraint":{"start_date":"2026-06-01"},"prices":{"input_mtok":2}},{"constraint":{"start_date":"2026-06-02"},"prices":{"input_mtok":3}}]"#,
            r#"[{"perMillionTokens":{"input":"2"}},{"notBefore":"2026-06-02","perMillionTokens":{"input":"3"}}]"#, "today's price and the announced one"),
        (r#""prices":[{"prices":{"input_mtok":1}},{"constraint":{"start_time":"01:00:00Z","end_time":"04:00:00Z"},"prices":{"input_mtok":2}}]"#,
            r#"[{"perMillionTokens":{"input":"2"}}]"#, "the peak price applies all day"),
        (r#""prices":{"input_mtok":2,"output_mtok":5},"price_variants":[{"when":{"service_tier":"flex"},"prices":{"input_mtok":1}}]"#,
            r#"[{"perMillionTokens":{"input":"2","output":"5"},"serviceTiers":[{"name":"flex","perMillionTokens":{"input":"1","output":"5"}}]}]"#,
            "a variant changes only what it lists"),
        (r#""prices":{"input_mtok":2},"price_variants":[{"when":{"service_tier":"default"},"prices":{}},{"when":{"moon":"full"},"prices":{"input_mtok":1}}]"#,
            r#"[{"perMillionTokens":{"input":"2"}}]"#, "variants that are not service tiers"),
        (r#""prices":{"audio_hours":3}"#,                         r#"[{"perAudioMinute":"0.05"}]"#, "billed by duration"),
        (r#""prices":{"audio_hours":3,"requests_kcount":1}"#,     "[]", "not only by duration"),
        (r#""prices":{"input_mtok":1,"output_video_mtok":9}"#,    "[]", "video would be billed as text"),
        (r#""prices":{"input_mtok":-1}"#,                         "[]", "negative"),
        (r#""prices":{"input_mtok":1,"output_mtok":"ask us"}"#,   "[]", "an invalid price must not become zero"),
        (r#""prices":[{"prices":{"input_mtok":1}},{"constraint":{"start_date":"2027-02-30"},"prices":{"input_mtok":2}}]"#, "[]", "no such day"),
    ];
    for (members, expected, why) in rows {
        let document =
            format!(r#"[{{"id":"groq","models":[{{"id":"m","match":{{"equals":"m"}},{members}}}]}}]"#);
        assert_eq!(imported(&document), parse(expected), "{why}");
    }
}

#[test]
fn an_empty_price_is_free_except_at_resellers() {
    let free = json!([{"perMillionTokens": {"input": "0"}}]);
    #[rustfmt::skip]
    let rows = [
        ("google",     "gemma",  free.clone(), "the maker charges nothing"),
        ("openrouter", "m",      json!([]),    "the price is unknown"),
        ("openrouter", "m:free", free,         "OpenRouter's free variant"),
    ];
    for (provider, id, expected, why) in rows {
        let document =
            json!([{"id": provider, "models": [{"id": id, "match": {"equals": id}, "prices": {}}]}]);
        assert_eq!(imported(&document.to_string()), expected, "{why}");
    }
}

#[test]
fn converts_match_clauses_to_patterns() {
    #[rustfmt::skip]
    let rows: [(&str, &[&str], &str); 8] = [
        (r#"{"equals":"GPT-X"}"#,                                   &["gpt-x"],              "in lower case"),
        (r#"{"or":[{"starts_with":"a"},{"equals":"b"},{"equals":"B"}]}"#, &["a*", "b"],      "each pattern once"),
        (r#"{"regex":"^a\\.1[-@]\\d{8}$"}"#,                        &["a.1-20*", "a.1@20*"], "a date"),
        (r#"{"regex":"^a-\\d"}"#,                                   &["a-0*", "a-20*"],      "a version or a date"),
        (r#"{"and":[{"starts_with":"a"},{"regex":"^(?!.*-tts)"}]}"#, &["a*"],                "exceptions have their own entries"),
        (r#"{"or":[{"regex":"a|b"},{"equals":"c"}]}"#,              &["c"],                  "no pattern expresses this regex"),
        (r#"{"starts_with":""}"#,                                   &[],                     "it would price every model"),
        (r#"{"equals":"gpt-live-1"}"#,                              &[],                     "the Live API is not served"),
    ];
    for (clause, expected, why) in rows {
        let model = json!({"id": "m", "match": parse(clause), "prices": {"input_mtok": 1}});
        let import = Import::read(&json!([{"id": "openai", "models": [model]}]).to_string(), TODAY);
        let models = import.map_or_default(|import| import.catalog.models);
        assert_eq!(
            models.into_iter().flat_map(|model| model.patterns).collect::<Vec<_>>(),
            expected,
            "{why}"
        );
    }
}

#[test]
fn converts_the_prices_of_litellm() {
    #[rustfmt::skip]
    let rows = [
        (r#""mode":"chat","output_cost_per_token":1.5e-5,"cache_read_input_token_cost":3e-7,"max_input_tokens":8000,"max_output_tokens":900"#,
            r#"[{"perMillionTokens":{"input":"3","output":"15","cachedInput":"0.3"},"contextWindow":8000,"maxOutputTokens":900}]"#, "per token to per million"),
        (r#""mode":"embedding","cache_creation_input_token_cost":4e-6,"cache_creation_input_token_cost_above_1hr":6e-6"#,
            r#"[{"perMillionTokens":{"input":"3","cacheCreationInput":"4","hourCacheInput":"6"}}]"#, "both cache lifetimes"),
        (r#""mode":"chat","output_cost_per_token":5e-6,"input_cost_per_token_above_200k_tokens":6e-6"#,
            r#"[{"perMillionTokens":{"input":"3","output":"5"},"tiers":[{"overInputTokens":200000,"perMillionTokens":{"input":"6","output":"5"}}]}]"#, "a long input"),
        (r#""mode":"chat","output_cost_per_token":5e-6,"input_cost_per_token_priority":6e-6"#,
            r#"[{"perMillionTokens":{"input":"3","output":"5"},"serviceTiers":[{"name":"priority","perMillionTokens":{"input":"6","output":"5"}}]}]"#,
            "a tier without an output price is not free"),
        (r#""mode":"chat","output_cost_per_token":5e-6,"supports_reasoning":true,"search_context_cost_per_query":{"search_context_size_medium":0.01}"#,
            r#"[{"perMillionTokens":{"input":"3","output":"5"},"hiddenReasoning":true,"perThousandCalls":{"webSearch":"10"}}]"#, "reasoning and searches"),
        (r#""mode":"embedding","max_input_tokens":"many""#,   r#"[{"perMillionTokens":{"input":"3"}}]"#, "an invalid limit is unknown"),
        (r#""mode":"chat""#,                                  "[]", "a chat model without an output price"),
        (r#""mode":"chat","output_cost_per_token":-1"#,       "[]", "negative"),
        (r#""mode":"audio_speech","output_cost_per_token":0"#, "[]", "not billed by tokens"),
    ];
    for (members, expected, why) in rows {
        let document =
            format!(r#"{{"groq/m":{{"litellm_provider":"groq","input_cost_per_token":3e-6,{members}}}}}"#);
        assert_eq!(imported(&document), parse(expected), "{why}");
    }
}

#[test]
fn litellm_keys_become_upstream_model_names() {
    #[rustfmt::skip]
    let rows = [
        ("gpt-x",                   "openai",                     Some("openai gpt-x"),            "no prefix"),
        ("gemini/gemini-x",         "gemini",                     Some("google gemini-x"),         "the provider's prefix"),
        ("vertex_ai/claude-x",      "vertex_ai-anthropic_models", Some("google claude-x"),         "a shorter prefix"),
        ("openrouter/openai/gpt-x", "openrouter",                 Some("openrouter openai/gpt-x"), "resellers name the maker"),
        ("azure/eu/gpt-x",          "azure",                      None,                            "a region's price"),
    ];
    for (key, provider, expected, why) in rows {
        let model = json!({"litellm_provider": provider, "mode": "embedding", "input_cost_per_token": 1e-6});
        let import = Import::read(&format!(r#"{{"{key}":{model}}}"#), TODAY).ok();
        let model = import.as_ref().map(|import| &import.catalog.models[0]);
        let found = model.map(|model| format!("{} {}", model.vendor.name(), model.patterns.join(",")));
        assert_eq!(found.as_deref(), expected, "{why}");
    }
}

#[test]
fn bad_input_is_refused_with_what_was_expected() {
    #[rustfmt::skip]
    let rows = [
        ("",                               "not valid JSON",   "an empty file"),
        ("<!DOCTYPE html>",                "not valid JSON",   "a web page instead of the raw file"),
        (&GENAI_PRICES[..200],             "not valid JSON",   "a truncated download"),
        ("7",                              "no usable prices", "neither format"),
        ("[]",                             "no usable prices", "no providers"),
        (r#"{"message":"Not Found"}"#,     "no usable prices", "an error response"),
        (r#"[null,{"id":7,"models":{}}]"#, "no usable prices", "wrong types"),
    ];
    for (document, expected, why) in rows {
        let error = Import::read(document, TODAY).unwrap_err();
        assert!(error.starts_with(expected), "{why}: {error}");
    }
}

#[test]
fn importing_the_same_data_again_changes_nothing() {
    let wrapped = format!(r#"{{"providers":{GENAI_PRICES}}}"#);
    let with_bom = format!("\u{feff}{LITELLM}");
    for document in [GENAI_PRICES, LITELLM, &wrapped, &with_bom] {
        let read = || Import::read(document, TODAY).unwrap();
        assert_eq!((read().other_vendors, read().unsupported), (1, 1), "{document}");
        let mut own = Catalog::default();
        let built_in = Catalog::default();
        assert_eq!(own.update(read().catalog, &built_in).added.len(), 2, "{document}");

        // The second import starts from what the cluster stored.
        let stored = entries(&own);
        let mut own = Catalog::from_entries(&stored, TODAY);
        let changes = own.update(read().catalog, &built_in);
        assert_eq!((changes.added.len(), changes.changed.len(), changes.unchanged), (0, 0, 2), "{changes:?}");
        assert_eq!(entries(&own), stored);
    }
}

/// A catalog of one vendor, from text such as `a=1 b*=2 b*=3@2027-01-01`: patterns, input prices and start dates.
fn catalog(prices: &str) -> Catalog {
    let entry = |word: &str| {
        let (word, day) = word.split_once('@').map_or((word, None), |(word, day)| (word, Some(day)));
        let (pattern, input) = word.split_once('=').unwrap();
        json!({"vendor": "groq", "models": [pattern], "notBefore": day, "perMillionTokens": {"input": input}})
    };
    Catalog::from_entries(&prices.split_whitespace().map(entry).collect::<Vec<_>>(), TODAY)
}

#[test]
fn an_update_stores_and_describes_only_the_difference() {
    #[rustfmt::skip]
    let rows = [
        // built in             before  import                after                  report
        ("a=1",                 "",     "a=1",                "",                    "",                         "the same price"),
        ("a*=1",                "",     "ab=1",               "",                    "",                         "a pattern covers it"),
        ("a=1",                 "",     "b=2",                "b=2",                 "+ groq b: input 2",        "a new model"),
        ("a=1",                 "",     "a=2",                "a=2",                 "~ groq a: input 1 -> 2",   "a new price"),
        ("a=1",                 "a=2",  "a=1",                "a=1",                 "~ groq a: input 2 -> 1",   "compared with the earlier import"),
        ("",                    "a=2",  "b=3",                "a=2 b=3",             "+ groq b: input 3",        "earlier imports stay"),
        ("a=1",                 "",     "a=1 a=2@2027-01-01", "a=1 a=2@2027-01-01",  "~ groq a: from 2027-01-01: input none -> 2", "an announced change"),
        ("a=1 a=2@2027-01-01",  "",     "a=1",                "",                    "",                         "a source without dates does not cancel it"),
        ("a=1 a=2@2026-06-01",  "",     "a=2",                "",                    "",                         "a change that has started"),
        ("a*=1",                "",     "a*=2 ab=1",          "a*=2 ab=1",           "~ groq a*: input 1 -> 2",  "a model keeps its price when its pattern changes"),
    ];
    for (built_in, before, import, after, report, why) in rows {
        let mut own = catalog(before);
        let changes = own.update(catalog(import), &catalog(built_in));
        let added = changes.added.iter().map(|line| format!("+ {line}"));
        let lines: Vec<String> =
            added.chain(changes.changed.iter().map(|line| format!("~ {line}"))).collect();
        assert_eq!(lines.join("\n"), report, "{why}");
        assert_eq!(entries(&own), entries(&catalog(after)), "{why}");
    }
}

#[test]
fn a_supplement_adds_limits_and_changes_no_price() {
    let mut catalog = Import::read(GENAI_PRICES, TODAY).unwrap().catalog;
    let mut expected = entries(&catalog);
    catalog.supplement(Import::read(LITELLM, TODAY).unwrap().catalog);
    for entry in &mut expected[..2] {
        entry["maxOutputTokens"] = json!(900);
        entry["hiddenReasoning"] = json!(true);
    }
    // `b` has no reasoning flag, which says nothing about a model of an unknown family.
    assert_eq!(entries(&catalog), expected);
}

#[test]
fn an_import_that_only_omits_prices_changes_nothing() {
    let litellm = |output: &str| {
        let model = r#""litellm_provider":"xai","mode":"chat","input_cost_per_token""#;
        Import::read(&format!(r#"{{"a":{{{model}:1e-6,"output_cost_per_token":{output}}},"z":{{{model}:0,"output_cost_per_token":0}}}}"#), TODAY).unwrap().catalog
    };
    let built_in = Import::read(GENAI_PRICES, TODAY).unwrap().catalog;
    let [same, other] = ["5e-6", "6e-6"].map(|output| Catalog::default().update(litellm(output), &built_in));
    assert_eq!((same.changed.len() + same.added.len(), other.changed.len()), (0, 1), "{same:?}");
}

/// A number below `limit`, from a linear congruential generator.
fn below(state: &mut u64, limit: usize) -> usize {
    *state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
    usize::try_from(*state >> 33).unwrap() % limit
}

/// A random value within `value`, usually a leaf.
fn descendant<'v>(state: &mut u64, value: &'v mut Value) -> &'v mut Value {
    let count = value.as_array().map_or_else(|| value.as_object().map_or(0, serde_json::Map::len), Vec::len);
    if count == 0 || below(state, 10) == 0 {
        return value;
    }
    let at = below(state, count);
    let child = if value.is_array() {
        value.get_mut(at)
    } else {
        value.as_object_mut().unwrap().values_mut().nth(at)
    };
    descendant(state, child.unwrap())
}

#[test]
fn whatever_is_imported_from_damaged_data_is_a_valid_price_list() {
    let odd = json!([
        null,
        true,
        -1,
        0,
        1e-12,
        1e6,
        1e300,
        u64::MAX,
        "",
        "*",
        "NaN",
        "us",
        "é\u{0}",
        "x".repeat(300),
        "2027-02-30",
        [],
        [[]],
        {}
    ]);
    let odd = odd.as_array().unwrap();
    let mut accepted = 0;
    for seed in 0..400 {
        for original in [GENAI_PRICES, LITELLM] {
            let mut state = seed;
            let mut document = parse(original);
            for _ in 0..=below(&mut state, 4) {
                let donor = descendant(&mut state, &mut document).clone();
                let replacement = odd.get(below(&mut state, odd.len() + 6)).cloned().unwrap_or(donor);
                *descendant(&mut state, &mut document) = replacement;
            }
            let Ok(import) = Import::read(&document.to_string(), TODAY) else { continue };
            let mut own = Catalog::default();
            own.update(import.catalog, &Catalog::default());
            compiled(&entries(&own), &format!("seed {seed}: {document}"));
            accepted += 1;
        }
    }
    assert!(accepted > 300, "only {accepted} documents were imported");
}

#[test]
fn every_built_in_entry_is_valid_and_belongs_to_a_vendor() {
    let is_entry = |line: &&str| !line.is_empty() && !line.starts_with('#') && !line.starts_with("source ");
    let mut lines: Vec<&str> = RULES.lines().chain(MODELS.lines()).filter(is_entry).collect();
    assert!(lines.len() > 1_000, "{} entries", lines.len());
    let table = compiled(&lines.iter().map(|line| parse(line)).collect::<Vec<_>>(), "built in");
    // A node finds a vendor's entries by the start of the line, and compiles them on first use.
    let compile_rows = table.built_in.unwrap();
    for (vendor, name, _) in Vendor::ALL {
        let start = format!(r#"{{"vendor":"{name}""#);
        let count = lines.len();
        lines.retain(|line| !line.starts_with(&start));
        assert!(lines.len() < count && vendor.name() == name, "no entries for {name}");
        compile_rows(Some(vendor));
    }
    compile_rows(None);
    assert!(lines.iter().all(|line| line.starts_with(r#"{"models""#)), "never loaded: {lines:?}");
}

/// The day on which the expected values of the built-in catalog were checked.
fn checked_day() -> u32 {
    parse_unix_day("2026-12-25").unwrap()
}

fn backend(schema: Schema) -> Backend {
    Backend {
        labels: std::collections::BTreeMap::new(),
        name: ResourceName::new("default", "a"),
        schema,
        version: None,
        prefix: None,
        endpoints: Vec::new(),
        localities: Vec::new(),
        tls: None,
        h2: false,
        needs_client_host: false,
        credential: None,
        google: None,
        aws: None,
        azure: None,
        openai: None,
        load_balancing: LoadBalancing::RoundRobin,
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

fn built_in_prices(schema: Schema, model: &str, tier: &str, geo: &str) -> Prices {
    let table = compiled(&[], "no lists");
    let price =
        table.find(&backend(schema), model, checked_day()).unwrap_or_else(|| panic!("no price: {model}"));
    price.for_terms(BillingTerms { tier: TermValue::new(tier), geo: TermValue::new(geo) }).into_owned()
}

fn assert_usd<const N: usize>(found: [u64; N], expected: [&str; N], why: &str) {
    assert_eq!(found.map(format_usd), expected.map(|amount| format!("{amount} USD")), "{why}");
}

#[test]
fn built_in_token_prices_match_the_published_ones() {
    use Schema::{Anthropic, AzureOpenAi, GcpAnthropic, GcpVertexAi, OpenAi};
    #[rustfmt::skip]
    let rows = [
        // schema      model                tier        geo         input    output
        (OpenAi,       "gpt-5.5",           "",         "",         "5.00",  "30.00", "standard"),
        (OpenAi,       "gpt-5.5",           "priority", "",         "12.50", "75.00", "2.5 times"),
        (OpenAi,       "gpt-5.5",           "flex",     "",         "2.50",  "15.00", "half"),
        (OpenAi,       "gpt-5",             "priority", "",         "2.50",  "20.00", "twice"),
        (OpenAi,       "gpt-5.6",           "",         "",         "5.00",  "30.00", "the introductory price has ended"),
        (AzureOpenAi,  "gpt-5.5",           "",         "",         "5.00",  "30.00", "resold at OpenAI's price"),
        (OpenAi,       "tollgate-demo",     "",         "",         "0.00",  "0.00",  "the demo works under a cost budget"),
        (Anthropic,    "claude-opus-5-5",   "fast",     "",         "8.00",  "40.00", "fast mode"),
        (Anthropic,    "claude-opus-5-5",   "",         "us",       "4.40",  "22.00", "10% more in the US"),
        (Anthropic,    "claude-opus-5-5",   "fast",     "us",       "8.80",  "44.00", "both"),
        (GcpVertexAi,  "gemini-3.5-flash",  "",         "",         "1.50",  "9.00",  "standard"),
        (GcpVertexAi,  "gemini-3.5-flash",  "flex",     "",         "0.75",  "4.50",  "0.5 times"),
        (GcpVertexAi,  "gemini-3.5-flash",  "priority", "",         "2.70",  "16.20", "1.8 times"),
        (GcpAnthropic, "claude-opus-5-5",   "",         "regional", "4.40",  "22.00", "10% more in a region"),
        (GcpAnthropic, "claude-sonnet-5-5", "",         "regional", "2.20",  "11.00", "also if Anthropic lists a more specific name"),
    ];
    for (schema, model, tier, geo, input, output, why) in rows {
        let rates = built_in_prices(schema, model, tier, geo).rates;
        assert_usd([rates.input, rates.output], [input, output], &format!("{model}: {why}"));
    }
}

#[test]
fn the_twelve_hour_cache_costs_two_and_a_half_times_the_input() {
    for (tier, input, long) in
        [("", "2.00", "5.00"), ("priority", "4.00", "10.00"), ("fast", "4.00", "10.00")]
    {
        let rates = built_in_prices(Schema::OpenAi, "gpt-6.2-sol", tier, "").rates;
        assert_usd(
            [rates.input, rates.hour_cache_input.unwrap_or(0)],
            [input, long],
            &format!("tier `{tier}`"),
        );
    }
}

#[test]
fn built_in_search_prices_match_the_published_ones_in_every_tier() {
    #[rustfmt::skip]
    let rows = [
        // schema             model               web      files
        (Schema::OpenAi,      "gpt-5.5",          "10.00", "2.50", "both tools"),
        (Schema::AzureOpenAi, "gpt-5.5",          "10.00", "2.50", "Azure's are not listed, so OpenAI's apply"),
        (Schema::OpenAi,      "gpt-5-search-api", "10.00", "0.00", "it searches for every response"),
        (Schema::Anthropic,   "claude-opus-5-5",  "10.00", "0.00", "only web search"),
        (Schema::GcpVertexAi, "gemini-2.5-pro",   "35.00", "0.00", "per grounded request"),
        (Schema::GcpVertexAi, "gemini-3.8-flash", "14.00", "0.00", "per query"),
    ];
    for (schema, model, web, files, why) in rows {
        for tier in ["", "priority", "fast"] {
            let searches = built_in_prices(schema, model, tier, "").searches;
            assert_usd([searches.web, searches.files], [web, files], &format!("{model} {tier}: {why}"));
        }
    }
}

#[test]
fn built_in_limits_match_the_published_ones() {
    use Schema::{Anthropic, AwsAnthropic, GcpAnthropic, GcpVertexAi, OpenAi};
    #[rustfmt::skip]
    let rows = [
        // schema      model                                       output   hides reasoning
        (OpenAi,       "gpt-4o-mini-2024-07-18",                    16_384, false, "with its date"),
        (OpenAi,       "gpt-4o",                                    16_384, false, "no reasoning"),
        (OpenAi,       "gpt-4.1-nano",                              32_768, false, "not gpt-4"),
        (OpenAi,       "openai/gpt-5-mini",                        128_000, true,  "with its maker"),
        (OpenAi,       "openai/o3",                                100_000, true,  "a reasoning model"),
        (Anthropic,    "claude-opus-4-5",                           64_000, true,  "only a summary of its thinking is streamed"),
        (Anthropic,    "claude-opus-4-7",                          128_000, true,  "a newer model"),
        (GcpAnthropic, "claude-3-5-sonnet@20241022",                 8_192, true,  "as Google calls it; reasoning is unknown"),
        (GcpVertexAi,  "gemini-2.5-flash",                          65_536, true,  "all since 2.5"),
        (GcpVertexAi,  "gemini-2.5-pro",                            65_536, true,  "all since 2.5"),
        (OpenAi,       "our-own",                                  131_072, true,  "an unknown model"),
        (OpenAi,       "gpt-4",                                      8_192, false, "the output can fill its context window"),
        (AwsAnthropic, "us.anthropic.claude-opus-4-20250514-v1:0",  32_000, true,  "as Amazon calls it"),
    ];
    let table = compiled(&[], "no lists");
    for (schema, model, output, hides, why) in rows {
        let facts = table.facts(&backend(schema), model, checked_day());
        assert_eq!((facts.max_output(), facts.may_hide_reasoning()), (output, hides), "{model}: {why}");
    }
}
