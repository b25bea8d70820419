//! Compiles PriceLists, and the entries of the built-in catalog, into the price table.
//!
//! Each PriceList is in one of three layers: the operator's own prices (`Override`), imported ones (`Catalog`), or
//! those for models without another price (`Fallback`). A price's version identifies its content in the ledger.
//!
//! An entry becomes one `PriceRow` for each of its model patterns. It either sets a price, or changes the price that
//! another entry sets: by a discount, or by a *patch* (`inherit: true`) that replaces some of its values.

use std::sync::Arc;

use ring::digest::{SHA256, digest};
use tollgate_api_types::bound::ImageRule;
use tollgate_api_types::terms::TermValue;
use tollgate_ratelimit::modalities::{ModalityRates, TokenRates};
use tollgate_ratelimit::money::parse_usd;
use tollgate_ratelimit::price::{Factor, NANO_USD, PerMillion, Prices, Rates, Tier};
use tollgate_ratelimit::searches::SearchPrices;

use super::{built_in, covers, rules};
use crate::compile::backends::api_schema;
use crate::compile::index::{Entry, Index};
use crate::load::Loaded;
use crate::problem::{FieldError, Problem, ProblemKind, excerpt};
use crate::resources::{
    BuiltInPrices, CallPrices, Currency, DateText, ImageTokens, OffPeakPeriod, Pattern, PriceEntry,
    PriceLayer, PriceListSpec, PriceText, PriceTier, ServiceTier, TokenPrices,
};
use crate::schema::parse_unix_day;
use crate::snapshot::{
    Discount, ModelFacts, OffPeak, Patch, Price, PriceChange, PriceOrigin, PriceOverride, PriceRow,
    PriceRows, PriceScope, PriceTable,
};

const NO_OUTPUT: &str =
    "a price (output tokens are free without one; write \"0\" if they are, or set inherit)";
/// Models with one of these in their name have no output tokens.
const WITHOUT_OUTPUT: [&str; 3] = ["embed", "rerank", "moderation"];

/// Compiles every PriceList.
pub(in crate::compile) fn compile(index: &Index<'_>, problems: &mut Vec<Problem>) -> PriceTable {
    // The rows of each layer, indexed by `PriceLayer`.
    let mut layers: [Vec<PriceRow>; 3] = Default::default();
    let mut drops_built_in_prices = false;
    for Entry { loaded, spec } in index.price_lists.iter() {
        let PriceListSpec { currency: Currency::Usd, built_in, layer, prices } = spec;
        let is_tenant = index.is_tenant(loaded);
        if *built_in == BuiltInPrices::Drop && is_tenant {
            let expected = "Keep (only platform namespaces may drop the built-in prices)";
            problems.push(loaded.ignored("spec.builtIn", expected));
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
                .map(|backends| backend_patterns(index, loaded, i, backends, problems));
            // Such as `default/prices#3@1a2b3c4d`: the list, the entry's index, and a hash of its content.
            let version =
                |content: &dyn Fn() -> String| format!("{}#{i}@{}", loaded.name, fingerprint(&content()));
            match read(entry, backends, *layer, version) {
                Ok(rows) => {
                    if *layer != PriceLayer::Catalog && lacks_output(entry) {
                        let field = format!("spec.prices[{i}].perMillionTokens.output");
                        problems.push(loaded.ignored(&field, NO_OUTPUT));
                    }
                    layers[*layer as usize].extend(rows.into_iter().map(scoped));
                }
                Err(FieldError { field, value, expected }) => {
                    problems.push(loaded.problem(&format!("spec.prices[{i}]{field}"), value, expected));
                }
            }
        }
    }
    let [overrides, imported, fallback] = layers.map(PriceRows::new);
    PriceTable { overrides, imported, built_in: Some(built_in::rows), drops_built_in_prices, fallback }
}

/// Whether an entry charges for input, but omits the output price of a model that has output.
fn lacks_output(entry: &PriceEntry) -> bool {
    let has_output =
        |model: &Pattern| !WITHOUT_OUTPUT.iter().any(|word| model.to_ascii_lowercase().contains(word));
    // A price is decimal text, so it is above zero if it has a digit other than 0.
    let is_paid = |price: &PriceText| price.contains(|digit| ('1'..='9').contains(&digit));
    let is_missing =
        |prices: &TokenPrices| prices.output.is_none() && prices.input.as_ref().is_some_and(is_paid);
    entry.inherit != Some(true)
        && entry.per_million_tokens.as_ref().is_some_and(is_missing)
        && entry.models.iter().any(has_output)
}

/// Compiles one entry. `backends` are its backend patterns, each as namespace and name. `version` builds the price's
/// version. It gets the text to hash as a function, because the built-in catalog has a fixed version and needs no text.
pub(super) fn read(
    entry: &PriceEntry,
    backends: Option<Vec<(String, String)>>,
    layer: PriceLayer,
    version: impl FnOnce(&dyn Fn() -> String) -> String,
) -> Result<Vec<PriceRow>, FieldError> {
    let PriceEntry { models, provider, vendor, not_before, not_after, .. } = entry;
    let (from_day, until_day) = days(not_before.as_ref(), not_after.as_ref())?;
    let providers = provider.map(|schema| PriceScope::Providers(vec![api_schema(schema)]));
    // The most specific scope that the entry sets applies: backends, then the provider, then the vendor.
    let scope = backends
        .map(PriceScope::Backends)
        .or(providers)
        .or(vendor.map(PriceScope::Vendor))
        .unwrap_or(PriceScope::Any);
    let mut price = price(entry, layer)?;
    let discount = discount(entry)?;
    // The version hashes `Debug` output, so renaming a type, field or variant in it changes recorded price versions.
    // Optional features are left out of the text while they are unused. A price that does not use them thus keeps the
    // version that older releases recorded.
    price.version = version(&|| {
        let prices = &price.prices;
        let parts = optional_parts(&price, discount);
        without_default_fields(&format!("{prices:?}{scope:?}{models:?}{from_day:?}{until_day:?}{parts}"))
    });
    let (price, change) = match effect(entry, price, discount)? {
        Effect::Sets(price) => (Some(price), None),
        Effect::Changes(change) if layer == PriceLayer::Override => (None, Some(Arc::new(change))),
        Effect::Changes(_) => {
            return Err(invalid("", "discountPercent and inherit only in a list with the layer Override"));
        }
        Effect::None => (None, None),
    };
    let facts = facts(entry, layer);
    date(".shutdownDate", entry.shutdown_date.as_ref())?;
    let shutdown = entry.shutdown_date.as_ref().map(|date| Arc::from(&**date));
    let rules = rules::read(entry)?.map(Arc::new);
    let row = |model: &Pattern| PriceRow {
        model: if layer == PriceLayer::Catalog { model.to_ascii_lowercase() } else { model.to_string() },
        scope: scope.clone(),
        from_day,
        until_day,
        price: price.clone(),
        change: change.clone(),
        facts,
        shutdown: shutdown.clone(),
        rules: rules.clone(),
    };
    Ok(models.iter().map(row).collect())
}

/// The `Debug` text of the optional parts that a price uses: service tiers, off-peak periods, and the audio price or
/// the discount.
fn optional_parts(price: &Price, discount: Option<Factor>) -> String {
    let Price { overrides, per_audio_minute, off_peak, .. } = price;
    let parts =
        [format!("{overrides:?}"), format!("{off_peak:?}"), format!("{:?}", per_audio_minute.or(discount))];
    parts.into_iter().filter(|part| part != "[]" && part != "None").collect()
}

/// Removes the fields `searches` and `modalities` from `Debug` text where they have their default values.
fn without_default_fields(text: &str) -> String {
    text.replace(&format!("searches: {:?}, ", SearchPrices::default()), "")
        .replace(&format!(", modalities: {:?}", ModalityRates::default()), "")
}

/// Compiles the prices of an entry, with an empty `version`. Prices that the entry omits are 0.
fn price(entry: &PriceEntry, layer: PriceLayer) -> Result<Price, FieldError> {
    let PriceEntry {
        models: _,
        backends: _,
        provider: _,
        vendor: _,
        not_before: _,
        not_after: _,
        discount_percent: _,
        inherit,
        per_million_tokens,
        per_request,
        per_audio_minute,
        off_peak,
        per_thousand_calls,
        tiers,
        service_tiers,
        context_window: _,
        max_output_tokens: _,
        hidden_reasoning: _,
        on_disconnect: _,
        shutdown_date: _,
        half_price_batches: _,
        discounted_windows: _,
        preview_search_percent: _,
        image_tokens: _,
        rules: _,
        rules_of: _,
    } = entry;
    // A patch may omit the input price.
    let read_rates = if *inherit == Some(true) { partial_rates } else { rates };
    let prices = Prices {
        // The empty path stands for the entry itself, as opposed to one of its tiers.
        rates: match per_million_tokens {
            Some(prices) => read_rates("", prices)?,
            None => Rates::default(),
        },
        request: per_request.as_ref().map_or(Ok(0), |price| nano_usd(".perRequest", price))?,
        searches: searches(per_thousand_calls.as_ref())?,
        tiers: long_input_tiers("", tiers)?,
    };
    prices.check().map_err(|error| invalid("", &error.to_string()))?;
    // A price's `overrides` are the prices of its service tiers. They are unrelated to the layer `Override`.
    let overrides = service_tiers.iter().enumerate().map(|(i, tier)| service_tier(&prices, i, tier));
    Ok(Price {
        version: String::new(),
        origin: match layer {
            PriceLayer::Override => PriceOrigin::Own,
            PriceLayer::Catalog => PriceOrigin::Catalog,
            PriceLayer::Fallback => PriceOrigin::Fallback,
        },
        per_audio_minute: per_audio_minute
            .as_ref()
            .map(|price| nano_usd(".perAudioMinute", price))
            .transpose()?,
        off_peak: off_peak
            .iter()
            .enumerate()
            .map(|(i, period)| off_peak_period(i, period))
            .collect::<Result<_, _>>()?,
        overrides: overrides.collect::<Result<_, _>>()?,
        prices,
    })
}

/// What an entry does to the price of its models.
enum Effect {
    /// It sets the price.
    Sets(Arc<Price>),
    /// It changes the price that another entry sets, by a discount or a patch.
    Changes(PriceChange),
    /// It has only limits and capabilities.
    None,
}

/// Decides the effect of an entry whose compiled prices are `price`.
fn effect(entry: &PriceEntry, price: Price, discount: Option<Factor>) -> Result<Effect, FieldError> {
    let has_price =
        entry.per_million_tokens.is_some() || entry.per_request.is_some() || entry.per_audio_minute.is_some();
    let has_tiers = !entry.tiers.is_empty() || !entry.service_tiers.is_empty() || !entry.off_peak.is_empty();

    if let Some(factor) = discount {
        if has_price || has_tiers || entry.per_thousand_calls.is_some() {
            return Err(invalid(".discountPercent", "an entry without prices (put them into another entry)"));
        }
        return Ok(Effect::Changes(PriceChange::Discount(Discount { version: price.version, factor })));
    }
    if entry.inherit == Some(true) {
        return Ok(Effect::Changes(PriceChange::Patch(Box::new(patch(entry, price)))));
    }
    if has_price {
        return Ok(Effect::Sets(Arc::new(price)));
    }
    if has_tiers {
        return Err(invalid("", "perMillionTokens in an entry that has tiers"));
    }
    Ok(Effect::None)
}

/// Builds the patch of an entry with `inherit`. `price` has 0 for five prices if the entry omits them. A patch must
/// tell an omitted price from a written 0, so each of them is `Some` only if the entry writes it.
fn patch(entry: &PriceEntry, price: Price) -> Patch {
    let tokens = entry.per_million_tokens.as_ref();
    let calls = entry.per_thousand_calls.as_ref();
    let Prices { rates, request, searches, .. } = price.prices;
    Patch {
        input: tokens.and_then(|prices| prices.input.as_ref()).map(|_| rates.input),
        output: tokens.and_then(|prices| prices.output.as_ref()).map(|_| rates.output),
        request: entry.per_request.as_ref().map(|_| request),
        web_search: calls.and_then(|prices| prices.web_search.as_ref()).map(|_| searches.web),
        file_search: calls.and_then(|prices| prices.file_search.as_ref()).map(|_| searches.files),
        price,
    }
}

/// The factor by which an entry's discount multiplies prices, in billionths. A discount of 20 percent gives
/// 800,000,000, which is 0.8.
fn discount(entry: &PriceEntry) -> Result<Option<Factor>, FieldError> {
    let Some(text) = &entry.discount_percent else { return Ok(None) };
    // Percentages are in billionths too, and `NANO_USD` stands for 1.
    let discount_percent = nano_usd(".discountPercent", text)?;
    let remaining_percent = (100 * NANO_USD).checked_sub(discount_percent);
    let factor = remaining_percent.map(|percent| percent.div_ceil(100));
    factor.map(Some).ok_or_else(|| FieldError::new(".discountPercent", excerpt(text), "at most 100"))
}

fn off_peak_period(i: usize, period: &OffPeakPeriod) -> Result<OffPeak, FieldError> {
    let OffPeakPeriod { weekdays, from_hour, until_hour, factor: text } = period;
    let hours = *from_hour..*until_hour;
    let factor = nano_usd(&format!(".offPeak[{i}].factor"), text)?;
    if hours.is_empty() {
        let expected = "an hour after fromHour (use two periods across midnight)".to_owned();
        return Err(FieldError::new(format!(".offPeak[{i}].untilHour"), until_hour.to_string(), expected));
    } else if factor > NANO_USD {
        return Err(FieldError::new(format!(".offPeak[{i}].factor"), excerpt(text), "at most 1"));
    }
    Ok(OffPeak { weekdays: weekdays.clone(), hours, factor })
}

fn invalid(field: &str, expected: &str) -> FieldError {
    FieldError::new(field, "", expected)
}

/// The limits and capabilities that an entry states.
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
        // Only the operator's own value is trusted as a hard limit, because providers may offer larger context windows
        // than the catalog lists.
        max_prompt: if layer == PriceLayer::Override { entry.context_window.map(u64::from) } else { None },
        max_output: entry.max_output_tokens.map(u64::from),
        hidden_reasoning: entry.hidden_reasoning,
        on_disconnect: entry.on_disconnect,
        images: entry.image_tokens.map(images),
        half_price_batches: entry.half_price_batches,
        discounted_windows: entry.discounted_windows,
        preview_search_percent: entry.preview_search_percent,
    }
}

/// Reads `notBefore` and `notAfter` as days since 1970-01-01.
fn days(first: Option<&DateText>, last: Option<&DateText>) -> Result<(Option<u32>, Option<u32>), FieldError> {
    let from_day = date(".notBefore", first)?;
    let until_day = date(".notAfter", last)?;
    if let Some(from) = from_day
        && let Some(until) = until_day
        && let Some(text) = last
        && until < from
    {
        return Err(FieldError::new(".notAfter", excerpt(text), "a date on or after notBefore"));
    }
    Ok((from_day, until_day))
}

/// The first eight hex digits of the SHA-256 of `content`.
pub(super) fn fingerprint(content: &str) -> String {
    let digest = digest(&SHA256, content.as_bytes());
    let first = digest.as_ref().first_chunk().map_or(0, |bytes| u32::from_be_bytes(*bytes));
    format!("{first:08x}")
}

/// Splits the backend patterns of entry `i` into namespace and name, and reports those that match nothing.
fn backend_patterns(
    index: &Index<'_>,
    loaded: &Loaded,
    i: usize,
    backends: &[Pattern],
    problems: &mut Vec<Problem>,
) -> Vec<(String, String)> {
    let mut patterns = Vec::new();
    for (number, backend) in backends.iter().enumerate() {
        let full = covers::qualified(&loaded.name.namespace, backend);
        let mut all = index.service_backends.iter().map(|backend| backend.loaded.name.to_string());
        if !all.any(|name| tollgate_ratelimit::selector::matches(&full, &name)) {
            let field = format!("spec.prices[{i}].backends[{number}]");
            let expected = ProblemKind::MatchesNothing
                .expecting("an existing AIServiceBackend (this pattern matches nothing)");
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
    i: usize,
    tier: &ServiceTier,
) -> Result<(TermValue, PriceOverride), FieldError> {
    let ServiceTier { name, factor, per_million_tokens, tiers } = tier;
    let path = format!(".serviceTiers[{i}]");
    let term = TermValue::new(name);
    if term.is_empty() {
        let expected =
            "a non-default service tier (the entry's own prices apply to the default tier)".to_owned();
        return Err(FieldError::new(format!("{path}.name"), excerpt(name), expected));
    }
    let price = match (factor, per_million_tokens) {
        (Some(factor), _) => PriceOverride::Times(nano_usd(&format!("{path}.factor"), factor)?),
        (None, Some(own)) => {
            let prices = Prices {
                rates: rates(&path, own)?,
                tiers: long_input_tiers(&path, tiers)?,
                ..standard.clone()
            };
            prices.check().map_err(|invalid| FieldError::new(path, "", invalid.to_string()))?;
            PriceOverride::Prices(Box::new(prices))
        }
        (None, None) => return Err(FieldError::new(path, "", "either factor or perMillionTokens")),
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

/// Compiles token prices, which must include the input price.
fn rates(path: &str, prices: &TokenPrices) -> Result<Rates, FieldError> {
    if prices.input.is_none() {
        return Err(invalid(&format!("{path}.perMillionTokens.input"), "a price"));
    }
    partial_rates(path, prices)
}

/// Compiles token prices of which any may be missing, as in an entry with `inherit`.
fn partial_rates(path: &str, prices: &TokenPrices) -> Result<Rates, FieldError> {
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
        input: optional("input", input)?.unwrap_or(0),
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

/// Parses a decimal number into billionths. It is used for factors and percentages as well as for dollars.
pub(in crate::compile) fn nano_usd(field: &str, price: &PriceText) -> Result<PerMillion, FieldError> {
    parse_usd(&format!("{} USD", &**price)).map_err(|_| {
        let expected = "a USD amount of at most 2,300,000,000 with at most 9 decimal places".to_owned();
        FieldError::new(field, excerpt(price), expected)
    })
}

fn date(field: &str, date: Option<&DateText>) -> Result<Option<u32>, FieldError> {
    let Some(text) = date else { return Ok(None) };
    let found = parse_unix_day(text);
    found.map(Some).ok_or_else(|| {
        FieldError::new(field, excerpt(text), "a valid date in 1970 or later, such as 2026-01-31")
    })
}
