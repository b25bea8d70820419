//! What an import stores, and which prices then apply to a backend.

use super::*;
use crate::{Audience, compile, parse};

const TODAY: &str = "2027-03-01";

/// LiteLLM's data for models with these keys and input prices in dollars per million tokens.
fn source(models: &[(&str, f64)]) -> Catalog {
    let model = |(key, usd): &(&str, f64)| {
        let provider = key.split('/').next().unwrap();
        let prices = json!({"litellm_provider": provider, "mode": "chat", "input_cost_per_token": usd / 1e6, "output_cost_per_token": usd / 1e6});
        ((*key).to_owned(), prices)
    };
    Import::read(&models.iter().map(model).collect::<Value>().to_string(), TODAY).unwrap().catalog
}

fn import(models: &[(&str, f64)], lists: &[StoredList], trust: Trust, today: &str) -> Update {
    update(source(models), lists, trust, today, 100_000)
}

fn stored(manifests: &str) -> Vec<StoredList> {
    let (loaded, problems) = parse("prices.yaml", manifests, &|_| None);
    assert!(problems.is_empty(), "{problems:?}");
    let list = |one: &crate::Loaded| StoredList {
        namespace: one.name.namespace.clone(),
        name: one.name.name.clone(),
        object: one.source().redacted(Audience::Admins),
    };
    loaded.iter().map(list).collect()
}

/// The dollars for a million input tokens of `model` at a backend with these annotations and this spec.
fn input_usd(manifests: &str, annotations: &str, spec: &str, model: &str) -> Option<String> {
    let backend = format!(
        "---\nkind: AIServiceBackend\nmetadata: {{name: a, annotations: {{{annotations}}}}}\nspec: {{apiKey: k, {spec}}}\n"
    );
    let (loaded, problems) = parse("a.yaml", &(backend + manifests), &|_| None);
    assert!(problems.is_empty(), "{problems:?}");
    let (snapshot, problems) = compile(&loaded);
    assert!(problems.iter().all(|problem| !problem.resource.contains("imported")), "{problems:?}");
    let backend = &snapshot.backends[0];
    let price = snapshot.quota.prices.find(backend, model, parse_unix_day(TODAY).unwrap())?;
    let terms =
        tollgate_api_types::terms::BillingTerms { geo: backend.pricing_location(), ..Default::default() };
    let nano_usd = price.for_terms(terms).rates.input;
    Some(format!("{}.{:03}", nano_usd / 1_000_000_000, nano_usd / 1_000_000 % 1_000))
}

#[test]
fn every_hosted_preset_gets_its_own_price() {
    let presets = crate::providers::PROVIDERS.iter().map(crate::providers::Provider::name);
    for preset in presets.filter(|preset| Vendor::of_preset(preset).is_some()) {
        let key = format!("{preset}/comet-9");
        let manifests = import(&[(&key, 7.0)], &[], Trust::AllChanges, TODAY).manifests.unwrap();
        let at = |preset| {
            input_usd(&manifests, "", &format!("provider: {preset}, url: 'http://proxy/v1'"), "comet-9")
        };
        assert_eq!(at(preset).as_deref(), Some("7.000"), "{preset}");
        assert_eq!(
            at("ollama").is_some(),
            ["openai", "xai", "deepseek", "mistral"].contains(&preset),
            "{preset}"
        );
    }
}

#[test]
fn a_region_costs_what_azure_lists_or_its_usual_surcharge() {
    let models = [("azure_ai/comet-9", 2.0), ("azure_ai/eu/comet-9", 2.4), ("azure_ai/global/comet-9", 2.0)];
    let manifests = import(&models, &[], Trust::AllChanges, TODAY).manifests.unwrap();
    for (region, model, usd) in [
        ("global", "comet-9", "2.000"),
        ("eu", "comet-9", "2.400"),
        ("us", "comet-9", "2.200"),
        ("eu", "gpt-5.1", "1.375"),
    ] {
        let annotation = format!("tollgate.dev/price-region: {region}");
        let spec = "schema: {name: AzureOpenAI}, url: 'https://a.openai.azure.com'";
        assert_eq!(input_usd(&manifests, &annotation, spec, model).as_deref(), Some(usd), "{region} {model}");
    }
}

#[test]
fn azure_has_built_in_prices_of_its_own() {
    let spec = "schema: {name: AzureOpenAI}, url: 'https://a.openai.azure.com'";
    assert_eq!(input_usd("", "", spec, "DeepSeek-R1").as_deref(), Some("1.350"));
}

#[test]
fn implausible_changes_wait_for_an_operator() {
    let before = [("groq/a", 3.0), ("groq/b", 3.0), ("groq/c", 3.0)];
    let lists = stored(&import(&before, &[], Trust::AllChanges, TODAY).manifests.unwrap());
    let after = [("groq/a", 6.0), ("groq/b", 3_000.0), ("groq/c", 0.003), ("groq/d", 1.0), ("groq/e", 1e5)];
    let update = import(&after, &lists, Trust::PlausibleChanges, TODAY);
    assert_eq!(
        update.held_back,
        ["groq b: input 3 -> 3000", "groq c: input 3 -> 0.003", "groq e: input 100000"]
    );
    let manifests = update.manifests.unwrap();
    let prices = ["a", "b", "c", "d", "e"].map(|model| input_usd(&manifests, "", "provider: groq", model));
    assert_eq!(prices.map(Option::unwrap_or_default), ["6.000", "3.000", "3.000", "1.000", ""]);

    let lists = stored(&manifests);
    assert_eq!(held_back(&lists), update.held_back);
    assert!(import(&after, &lists, Trust::PlausibleChanges, TODAY).manifests.is_none());
    let accepted = import(&after, &lists, Trust::AllChanges, TODAY);
    assert_eq!(accepted.changes.changed.len(), 2);
    assert!(held_back(&stored(&accepted.manifests.unwrap())).is_empty());
}

#[test]
fn an_import_without_changes_renews_the_date_once_a_week() {
    let models = [("groq/a", 3.0)];
    let lists = stored(&import(&models, &[], Trust::AllChanges, "2099-01-01").manifests.unwrap());
    assert!(import(&models, &lists, Trust::AllChanges, "2099-01-08").manifests.is_none());
    let renewed = import(&models, &lists, Trust::AllChanges, "2099-01-09").manifests.unwrap();
    assert_eq!([date(&lists), date(&stored(&renewed))], ["2099-01-01", "2099-01-09"]);
}

#[test]
fn lists_respect_the_limits_and_keep_models_together() {
    const MAX_BYTES: usize = 30_000;
    #[rustfmt::skip]
    let rows = [
        // models, entries of each, bytes of each entry, entries of each list
        (1_025, 1, 1,             vec![1_024, 1]),
        (342,   3, 1,             vec![1_023, 3]),
        (7,     1, MAX_BYTES / 3, vec![3, 3, 1]),
    ];
    for (models, entries, bytes, want) in rows {
        let lists = split(vec![vec!["x".repeat(bytes); entries]; models], MAX_BYTES);
        assert_eq!(lists.iter().map(Vec::len).collect::<Vec<_>>(), want);
    }
}

#[test]
fn all_imported_lists_are_replaced_and_no_others() {
    let list = |name: &str, layer: &str| StoredList {
        namespace: "default".to_owned(),
        name: name.to_owned(),
        object: json!({"spec": {"layer": layer}}),
    };
    #[rustfmt::skip]
    let rows = [
        (vec![list("imported-1", "Override")],                               vec!["imported-2"]),
        (vec![list("imported-old", "Catalog")],                              vec!["imported-1"]),
        (vec![list("imported-1", "Catalog"), list("imported-3", "Catalog")], vec!["imported-1", "imported-3"]),
    ];
    for (existing, want) in rows {
        let manifests = import(&[("openai/a", 1.0)], &existing, Trust::AllChanges, TODAY).manifests.unwrap();
        assert_eq!(stored(&manifests).iter().map(|list| list.name.as_str()).collect::<Vec<_>>(), want);
    }
}
