//! Compiles PriceLists into the price table. Built-in prices are the fallback, unless a PriceList disables them.

use std::sync::Arc;

use ring::digest::{SHA256, digest};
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
    BuiltInPrices, CallPrices, Currency, DateText, Pattern, PriceEntry, PriceListSpec, PriceText, PriceTier,
    ServiceTier, TokenPrices,
};
use crate::schema::parse_unix_day;
use crate::snapshot::{Price, PriceOverride, PriceRow, PriceScope, PriceTable};

/// Compiles every PriceList.
pub(super) fn compile(index: &Index<'_>, problems: &mut Vec<Problem>) -> PriceTable {
    let mut rows = Vec::new();
    let mut keep = true;
    for Entry { loaded, spec } in index.price_lists.iter() {
        let PriceListSpec { currency: Currency::Usd, built_in, prices } = spec;
        keep &= *built_in == BuiltInPrices::Keep;
        for (i, entry) in prices.iter().enumerate() {
            match read(index, loaded, (i, entry), problems) {
                Ok(read) => rows.extend(read),
                Err((field, value, expected)) => {
                    problems.push(loaded.problem(&format!("spec.prices[{i}]{field}"), value, expected));
                }
            }
        }
    }
    PriceTable::new(rows, keep.then(built_in::table))
}

fn read(
    index: &Index<'_>,
    loaded: &Loaded,
    (i, entry): (usize, &PriceEntry),
    problems: &mut Vec<Problem>,
) -> Result<Vec<PriceRow>, FieldError> {
    let PriceEntry {
        models,
        backends,
        provider,
        not_before,
        not_after,
        per_million_tokens,
        per_request,
        per_thousand_calls,
        tiers,
        service_tiers,
    } = entry;
    let from_day = date(".notBefore", not_before.as_ref())?;
    let until_day = date(".notAfter", not_after.as_ref())?;
    if let (Some(from), Some(until), Some(text)) = (from_day, until_day, not_after)
        && until < from
    {
        return Err((".notAfter".to_owned(), excerpt(text), "a date on or after notBefore".to_owned()));
    }
    let of = match (backends, provider) {
        (Some(backends), _) => PriceScope::Backends(backend_patterns(index, loaded, (i, backends), problems)),
        (None, Some(schema)) => PriceScope::Providers(vec![api_schema(*schema)]),
        (None, None) => PriceScope::Any,
    };
    let prices = Prices {
        rates: per_million_tokens
            .as_ref()
            .map_or_else(|| Ok(Rates::default()), |prices| rates("", prices))?,
        request: per_request.as_ref().map_or(Ok(0), |price| nano_usd(".perRequest", price))?,
        searches: searches(per_thousand_calls.as_ref())?,
        tiers: long_input_tiers("", tiers)?,
    };
    prices.check().map_err(|invalid| (String::new(), String::new(), invalid.to_string()))?;
    let others = service_tiers.iter().enumerate().map(|tier| service_tier(&prices, tier));
    let others = others.collect::<Result<Vec<_>, _>>()?;
    // The version hashes `Debug` output, so renaming a type, field or variant in it changes recorded price versions.
    // Omit unused service tiers from the hash, so that the versions of existing price lists do not change.
    let terms = if others.is_empty() { String::new() } else { format!("{others:?}") };
    let content = format!("{prices:?}{of:?}{models:?}{from_day:?}{until_day:?}{terms}");
    // Likewise omit unused search, audio and image prices.
    let content = content
        .replace(&format!("searches: {:?}, ", SearchPrices::default()), "")
        .replace(&format!(", modalities: {:?}", ModalityRates::default()), "");
    let version = format!("{}#{i}@{}", loaded.name, fingerprint(&content));
    let row = |model: &Pattern| PriceRow {
        model: model.to_string(),
        scope: of.clone(),
        from_day,
        until_day,
        price: Arc::new(Price {
            version: version.clone(),
            prices: prices.clone(),
            overrides: others.clone(),
        }),
    };
    Ok(models.iter().map(row).collect())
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
    let word = TermValue::new(name);
    if word.is_empty() {
        let expected =
            "a non-default service tier (the entry's own prices apply to the default tier)".to_owned();
        return Err((format!("{path}.name"), excerpt(name), expected));
    }
    let other = match (factor, per_million_tokens) {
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
    Ok((word, other))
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
