//! Compiles PriceLists, and the entries of the built-in catalog, into the price table.

use std::sync::Arc;

use ring::digest::{SHA256, digest};
use tollgate_api::bound::ImageRule;
use tollgate_api::terms::TermValue;
use tollgate_ratelimit::modalities::{ModalityRates, TokenRates};
use tollgate_ratelimit::money::parse_usd;
use tollgate_ratelimit::price::{PerMillion, Prices, Rates, Tier};
use tollgate_ratelimit::searches::SearchPrices;

use super::{built_in, covers};
use crate::compile::backends::api_schema;
use crate::compile::index::{Entry, Index};
use crate::load::Loaded;
use crate::problem::{FieldError, Problem, excerpt};
use crate::resources::{
    BuiltInPrices, CallPrices, Currency, DateText, ImageTokens, Pattern, PriceEntry, PriceLayer,
    PriceListSpec, PriceText, PriceTier, ServiceTier, TokenPrices,
};
use crate::schema::parse_unix_day;
use crate::snapshot::{ModelFacts, Price, PriceOverride, PriceRow, PriceRows, PriceScope, PriceTable};

/// Compiles every PriceList.
pub(in crate::compile) fn compile(index: &Index<'_>, problems: &mut Vec<Problem>) -> PriceTable {
    let mut layers: [Vec<PriceRow>; 3] = Default::default();
    let mut drops_built_in_prices = false;
    for Entry { loaded, spec } in index.price_lists.iter() {
        let PriceListSpec { currency: Currency::Usd, built_in, layer, prices } = spec;
        let is_tenant = index.is_tenant(loaded);
        if *built_in == BuiltInPrices::Drop && is_tenant {
            let expected = "Keep (only platform namespaces may drop the built-in prices)";
            problems.push(loaded.not_honoured("spec.builtIn", expected));
        }
        drops_built_in_prices |= *built_in == BuiltInPrices::Drop && !is_tenant;
        let scoped = |mut row: PriceRow| {
            if is_tenant {
                row.scope = PriceScope::Tenant(loaded.name.namespace.clone(), Box::new(row.scope));
            }
            row
        };
        for (i, entry) in prices.iter().enumerate() {
            let backends = entry
                .backends
                .as_ref()
                .map(|backends| backend_patterns(index, loaded, (i, backends), problems));
            let version =
                |content: &dyn Fn() -> String| format!("{}#{i}@{}", loaded.name, fingerprint(&content()));
            match read(entry, backends, *layer, version) {
                Ok(rows) => layers[*layer as usize].extend(rows.into_iter().map(scoped)),
                Err((field, value, expected)) => {
                    problems.push(loaded.problem(&format!("spec.prices[{i}]{field}"), value, expected));
                }
            }
        }
    }
    let [overrides, imported, fallback] = layers.map(PriceRows::new);
    PriceTable { overrides, imported, built_in: Some(built_in::rows), drops_built_in_prices, fallback }
}

/// Compiles one entry. `backends` are its resolved backend patterns. `version` builds the price version from a function
/// that returns the text to hash.
pub(super) fn read(
    entry: &PriceEntry,
    backends: Option<Vec<(String, String)>>,
    layer: PriceLayer,
    version: impl FnOnce(&dyn Fn() -> String) -> String,
) -> Result<Vec<PriceRow>, FieldError> {
    let PriceEntry {
        models,
        backends: _,
        provider,
        vendor,
        not_before,
        not_after,
        per_million_tokens,
        per_request,
        per_thousand_calls,
        tiers,
        service_tiers,
        context_window: _,
        max_output_tokens: _,
        hidden_reasoning: _,
        on_disconnect: _,
        image_tokens: _,
    } = entry;
    let (from_day, until_day) = days(not_before.as_ref(), not_after.as_ref())?;
    let providers = provider.map(|schema| PriceScope::Providers(vec![api_schema(schema)]));
    let scope = backends
        .map(PriceScope::Backends)
        .or(providers)
        .or(vendor.map(PriceScope::Vendor))
        .unwrap_or(PriceScope::Any);
    let prices = Prices {
        rates: per_million_tokens
            .as_ref()
            .map_or_else(|| Ok(Rates::default()), |prices| rates("", prices))?,
        request: per_request.as_ref().map_or(Ok(0), |price| nano_usd(".perRequest", price))?,
        searches: searches(per_thousand_calls.as_ref())?,
        tiers: long_input_tiers("", tiers)?,
    };
    prices.check().map_err(|invalid| (String::new(), String::new(), invalid.to_string()))?;
    let overrides = service_tiers.iter().enumerate().map(|tier| service_tier(&prices, tier));
    let overrides = overrides.collect::<Result<Vec<_>, _>>()?;
    // The version hashes `Debug` output, so renaming a type, field or variant in it changes recorded price versions.
    // Unused service tiers and search, audio and image prices are omitted, so that older versions stay the same.
    let version = version(&|| {
        let terms = if overrides.is_empty() { String::new() } else { format!("{overrides:?}") };
        format!("{prices:?}{scope:?}{models:?}{from_day:?}{until_day:?}{terms}")
            .replace(&format!("searches: {:?}, ", SearchPrices::default()), "")
            .replace(&format!(", modalities: {:?}", ModalityRates::default()), "")
    });
    let has_price = per_million_tokens.is_some() || per_request.is_some();
    if !has_price && (!tiers.is_empty() || !service_tiers.is_empty()) {
        return Err((String::new(), String::new(), "perMillionTokens in an entry that has tiers".to_owned()));
    }
    let price = Price { version, is_provisional: layer == PriceLayer::Fallback, prices, overrides };
    let (price, facts) = (has_price.then(|| Arc::new(price)), facts(entry, layer));
    let row = |model: &Pattern| PriceRow {
        model: if layer == PriceLayer::Catalog { model.to_ascii_lowercase() } else { model.to_string() },
        scope: scope.clone(),
        from_day,
        until_day,
        price: price.clone(),
        facts,
    };
    Ok(models.iter().map(row).collect())
}

fn facts(entry: &PriceEntry, layer: PriceLayer) -> ModelFacts {
    let images = |ImageTokens { base, tile_pixels, per_hundred_tiles, max, low_detail }| ImageRule {
        base: u64::from(base),
        tile_pixels: tile_pixels.map_or(1, u64::from),
        per_hundred_tiles: per_hundred_tiles.map_or(0, u64::from),
        max: u64::from(max),
        low_detail: low_detail.map(u64::from),
    };
    ModelFacts {
        context_window: entry.context_window.map(u64::from),
        max_prompt: entry.context_window.filter(|_| layer == PriceLayer::Override).map(u64::from),
        max_output: entry.max_output_tokens.map(u64::from),
        hidden_reasoning: entry.hidden_reasoning,
        on_disconnect: entry.on_disconnect,
        images: entry.image_tokens.map(images),
    }
}

fn days(first: Option<&DateText>, last: Option<&DateText>) -> Result<(Option<u32>, Option<u32>), FieldError> {
    match (date(".notBefore", first)?, date(".notAfter", last)?, last) {
        (Some(from), Some(until), Some(text)) if until < from => {
            Err((".notAfter".to_owned(), excerpt(text), "a date on or after notBefore".to_owned()))
        }
        (from, until, _) => Ok((from, until)),
    }
}

/// The first eight hex digits of the SHA-256 of `content`.
pub(super) fn fingerprint(content: &str) -> String {
    let digest = digest(&SHA256, content.as_bytes());
    let first = digest.as_ref().first_chunk().map_or(0, |bytes| u32::from_be_bytes(*bytes));
    format!("{first:08x}")
}

fn backend_patterns(
    index: &Index<'_>,
    loaded: &Loaded,
    (i, backends): (usize, &[Pattern]),
    problems: &mut Vec<Problem>,
) -> Vec<(String, String)> {
    let mut patterns = Vec::new();
    for (number, backend) in backends.iter().enumerate() {
        let full = covers::qualified(&loaded.name.namespace, backend);
        let mut all = index.service_backends.iter().map(|backend| backend.loaded.name.to_string());
        if !all.any(|name| tollgate_ratelimit::selector::matches(&full, &name)) {
            let field = format!("spec.prices[{i}].backends[{number}]");
            let expected = "an existing AIServiceBackend (this pattern matches nothing)";
            problems.push(loaded.problem(&field, excerpt(backend), expected));
        }
        let (namespace, name) = full.split_once('/').unwrap_or(("*", &full));
        patterns.push((namespace.to_owned(), name.to_owned()));
    }
    patterns
}

/// Compiles the prices of web and file searches.
fn searches(prices: Option<&CallPrices>) -> Result<SearchPrices, FieldError> {
    let Some(CallPrices { web_search, file_search }) = prices else { return Ok(SearchPrices::default()) };
    let read = |name: &str, price: &Option<PriceText>| {
        let read = |price| nano_usd(&format!(".perThousandCalls.{name}"), price);
        price.as_ref().map_or(Ok(0), read)
    };
    Ok(SearchPrices { web: read("webSearch", web_search)?, files: read("fileSearch", file_search)? })
}

/// Compiles the price of a non-default service tier.
fn service_tier(
    standard: &Prices,
    (i, tier): (usize, &ServiceTier),
) -> Result<(TermValue, PriceOverride), FieldError> {
    let ServiceTier { name, factor, per_million_tokens, tiers } = tier;
    let path = format!(".serviceTiers[{i}]");
    let term = TermValue::new(name);
    if term.is_empty() {
        let expected =
            "a non-default service tier (the entry's own prices apply to the default tier)".to_owned();
        return Err((format!("{path}.name"), excerpt(name), expected));
    }
    let price = match (factor, per_million_tokens) {
        (Some(factor), _) => PriceOverride::Times(nano_usd(&format!("{path}.factor"), factor)?),
        (None, Some(own)) => {
            let prices = Prices {
                rates: rates(&path, own)?,
                tiers: long_input_tiers(&path, tiers)?,
                ..standard.clone()
            };
            prices.check().map_err(|invalid| (path, String::new(), invalid.to_string()))?;
            PriceOverride::Prices(Box::new(prices))
        }
        (None, None) => return Err((path, String::new(), "either factor or perMillionTokens".to_owned())),
    };
    Ok((term, price))
}

/// Compiles the rates for long inputs.
fn long_input_tiers(path: &str, tiers: &[PriceTier]) -> Result<Vec<Tier>, FieldError> {
    let tier = |(i, tier): (usize, &PriceTier)| {
        let PriceTier { over_input_tokens, per_million_tokens } = tier;
        let rates = rates(&format!("{path}.tiers[{i}]"), per_million_tokens)?;
        Ok(Tier { over_input_tokens: u64::from(*over_input_tokens), rates })
    };
    tiers.iter().enumerate().map(tier).collect()
}

fn rates(path: &str, prices: &TokenPrices) -> Result<Rates, FieldError> {
    let TokenPrices {
        input,
        output,
        cached_input,
        cache_creation_input,
        hour_cache_input,
        reasoning,
        audio_input,
        cached_audio_input,
        audio_output,
        image_input,
        cached_image_input,
        image_output,
    } = prices;
    let read = |name: &str, price: &PriceText| nano_usd(&format!("{path}.perMillionTokens.{name}"), price);
    let optional =
        |name: &str, price: &Option<PriceText>| price.as_ref().map(|price| read(name, price)).transpose();
    Ok(Rates {
        input: read("input", input)?,
        output: optional("output", output)?.unwrap_or(0),
        cached_input: optional("cachedInput", cached_input)?,
        cache_creation_input: optional("cacheCreationInput", cache_creation_input)?,
        hour_cache_input: optional("hourCacheInput", hour_cache_input)?,
        reasoning: optional("reasoning", reasoning)?,
        modalities: ModalityRates {
            audio: TokenRates {
                input: optional("audioInput", audio_input)?,
                cached_input: optional("cachedAudioInput", cached_audio_input)?,
                output: optional("audioOutput", audio_output)?,
            },
            images: TokenRates {
                input: optional("imageInput", image_input)?,
                cached_input: optional("cachedImageInput", cached_image_input)?,
                output: optional("imageOutput", image_output)?,
            },
        },
    })
}

fn nano_usd(field: &str, price: &PriceText) -> Result<PerMillion, FieldError> {
    parse_usd(&format!("{} USD", &**price)).map_err(|_| {
        let expected = "a USD amount of at most 2,300,000,000 with at most 9 decimal places".to_owned();
        (field.to_owned(), excerpt(price), expected)
    })
}

fn date(field: &str, date: Option<&DateText>) -> Result<Option<u32>, FieldError> {
    let Some(text) = date else { return Ok(None) };
    let found = parse_unix_day(text);
    found.map(Some).ok_or_else(|| {
        (field.to_owned(), excerpt(text), "a valid date in 1970 or later, such as 2026-01-31".to_owned())
    })
}
