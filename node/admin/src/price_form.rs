//! Lists the prices of the served models, and sets the price of one.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::forms::FormResult;
use tollgate_admin_types::limits::AmountText;
use tollgate_admin_types::prices::{ModelPrice, ModelPrices, PriceForm};
use tollgate_cluster::wallet::clock::stamp;
use tollgate_config::entry::ResourceMap;
use tollgate_config::resource_map::of_kind;
use tollgate_crds::{PriceOrigin, Rule, Snapshot};
use tollgate_identity::person;
use tollgate_ratelimit::money::format_dollars;
use tollgate_ratelimit::selector::matches;

use super::admin_request::AdminRequest;
use super::forms::{self, Written};
use super::limit_budgets::read_dollars;
use super::listing::Listing;
use super::names;
use super::params::{Parameter, Values};
use super::reply::{Json, JsonResult};

pub(super) const PARAMETERS: [Parameter; 1] = [Parameter::new(
    "search",
    Values::Text,
    "Only the models whose name and backend contain all of these words.",
)];

pub(super) async fn list(AdminRequest { admin, uri, .. }: AdminRequest) -> JsonResult<ModelPrices> {
    let listing = Listing::parse(uri.query(), usize::MAX)?;
    let mut prices = served_prices(&admin.gateway.config.latest().snapshot);
    prices.retain(|price| listing.matches_search(|| format!("{} {}", price.model, price.backend)));
    Ok(Json(ModelPrices { prices }))
}

pub(super) async fn set(
    AdminRequest { admin, operator, uri, body, .. }: AdminRequest,
) -> JsonResult<FormResult> {
    let PriceForm { model, backend, input, cached_input, output } = body.json().await?;
    let model = names::clean(&model);
    let mut selection = json!({"models": [model]});
    if let Some(backend) = &backend {
        selection["backends"] = json!([names::clean(backend)]);
    }
    let mut rates = vec![("input", read_price("input", &input)?), ("output", read_price("output", &output)?)];
    if let Some(cached_input) = &cached_input {
        rates.push(("cachedInput", read_price("cached_input", cached_input)?));
    }

    let write = |resources: &ResourceMap, _: &Snapshot| {
        let (mut object, position) = find_entry(&selection, resources)?.unwrap_or_else(|| {
            let name = format!("price-{}", person::label(&[Some(&*model), backend.as_deref()].into_iter().flatten().collect::<Vec<_>>().join(" at ")));
            let spec = json!({"prices": [selection]});
            (json!({"apiVersion": "tollgate.dev/v1alpha1", "kind": "PriceList", "metadata": {"name": name}, "spec": spec}), 0)
        });
        for (field, price) in &rates {
            object["spec"]["prices"][position]["perMillionTokens"][field] = price.as_str().into();
        }
        Ok(Written { apply: vec![object], delete: Vec::new() })
    };
    let Json(mut result) = forms::submit(&admin, uri.query(), &operator, &write).await?;

    let served = served_prices(&admin.gateway.config.latest().snapshot);
    if !served.iter().any(|price| matches(&model, &price.model)) {
        let warning = format!(
            "no route is known to send the model {model} to a backend; `tollgate prices list` shows the names"
        );
        result.change.warnings.push(warning);
    }
    Ok(Json(result))
}

/// The PriceList that has an entry for exactly these models and backends, and the entry's position.
fn find_entry(selection: &Value, resources: &ResourceMap) -> Result<Option<(Value, usize)>, ApiError> {
    const CONDITIONS: [&str; 6] = ["models", "backends", "provider", "vendor", "notBefore", "notAfter"];
    for (key, stored) in of_kind(resources, "PriceList").filter(|(key, _)| key.namespace == person::NAMESPACE)
    {
        let object = stored.entry.written.to_raw_json().unwrap_or_default();
        let is_own_price = object["spec"].get("layer").is_none_or(|layer| layer == "Override");
        let mut entries = object["spec"]["prices"].as_array().into_iter().flatten();
        let position =
            entries.position(|entry| CONDITIONS.iter().all(|field| entry[field] == selection[field]));
        if let Some(position) = position.filter(|_| is_own_price) {
            forms::check_editable(resources, key)?;
            return Ok(Some((object, position)));
        }
    }
    Ok(None)
}

fn read_price(field: &str, price: &AmountText) -> Result<String, ApiError> {
    let price = read_dollars(field, &price.to_text())?;
    price.map(format_dollars).ok_or_else(|| ApiError::bad_request(format!("{field}: expected a price")))
}

/// Today's price of each known model at each backend that a route sends it to.
fn served_prices(snapshot: &Snapshot) -> Vec<ModelPrice> {
    let day = stamp().day();
    let mut all = BTreeMap::new();
    for rule in snapshot.routes.rules() {
        let requested = known_models(snapshot, rule);
        for candidate in &rule.candidates {
            let sent = requested.iter().map(|model| candidate.model(model).into_owned());
            for model in sent.chain(candidate.fixed_model().map(str::to_owned)) {
                let price = snapshot.quota.prices.find(&candidate.backend, &model, day);
                all.insert((model, candidate.backend.name.to_string()), price);
            }
        }
    }
    let describe = |((model, backend), price): (_, Option<std::sync::Arc<tollgate_crds::Price>>)| {
        let rates = price.as_ref().map(|price| price.prices.rates);
        let source = price.map(|price| match price.origin {
            PriceOrigin::Own => "own",
            PriceOrigin::Discount => "discount",
            PriceOrigin::Catalog => "catalog",
            PriceOrigin::Fallback => "fallback",
        });
        ModelPrice {
            model,
            backend,
            source: source.map(str::to_owned),
            input: rates.map(|rates| format_dollars(rates.input)),
            cached_input: rates.and_then(|rates| rates.cached_input).map(format_dollars),
            output: rates.map(|rates| format_dollars(rates.output)),
        }
    };
    all.into_iter().map(describe).collect()
}

/// The names that a rule lists, and the known models that its wildcards match.
fn known_models(snapshot: &Snapshot, rule: &Rule) -> BTreeSet<String> {
    let mut models: BTreeSet<String> = rule.models.iter().cloned().collect();
    if rule.any_model {
        models.extend(snapshot.wildcard_models(rule, snapshot.routes.wildcard_test(rule)));
    }
    models
}
