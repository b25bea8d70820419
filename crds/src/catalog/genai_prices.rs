//! Converts the price data of genai-prices to catalog entries: <https://github.com/pydantic/genai-prices>. The format
//! is that of the types in its Python package, version 0.4.
//!
//! The data lists providers, each with `models`. A model has a `match` clause for its names, and `prices`: either one
//! object, or a list in which each item has a `constraint`, such as a start date or a time of day. Its `price_variants`
//! override some prices under a condition, such as a service tier. In price keys, `mtok` means per million tokens and
//! `kcount` per thousand. Days are `YYYY-MM-DD`, so they can be compared as text.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use regex::Regex;
use serde_json::{Map, Value};

use super::entry::{Entry, PriceMap, ServiceTier, TokenPrices, decimal};
use super::vendor::Vendor;
use super::{Import, Model};
use crate::schema::parse_unix_day;

/// Pairs of a price key in genai-prices and its name in a PriceList.
const TOKEN_KEYS: [(&str, &str); 12] = [
    ("input_mtok", "input"),
    ("output_mtok", "output"),
    ("cache_read_mtok", "cachedInput"),
    ("cache_write_mtok", "cacheCreationInput"),
    ("cache_write_1h_mtok", "hourCacheInput"),
    ("output_reasoning_mtok", "reasoning"),
    ("input_audio_mtok", "audioInput"),
    ("cache_audio_read_mtok", "cachedAudioInput"),
    ("output_audio_mtok", "audioOutput"),
    ("input_image_mtok", "imageInput"),
    ("cache_image_read_mtok", "cachedImageInput"),
    ("output_image_mtok", "imageOutput"),
];
const CALL_KEYS: [(&str, &str); 2] =
    [("web_searches_kcount", "webSearch"), ("storage_searches_kcount", "fileSearch")];

type Prices = Map<String, Value>;

/// Converts a list of providers. Prices that ended before `today` are left out.
pub(super) fn read(providers: &[Value], today: &str) -> Import {
    let mut import = Import::default();
    for provider in providers {
        let vendor = Vendor::named(match provider["id"].as_str().unwrap_or_default() {
            "x-ai" => "xai",
            "fireworks" => "fireworks_ai",
            "moonshotai" => "moonshot",
            "voyageai" => "voyage",
            id => id,
        });
        for model in list(&provider["models"]) {
            import.add(vendor, |vendor| read_model(vendor, model, today));
        }
    }
    import
}

/// Reads a model's entry for `today`, followed by one entry for each later day on which its prices change.
fn read_model(vendor: Vendor, model: &Value, today: &str) -> Option<Model> {
    let id = model["id"].as_str()?;
    let variants = list(&model["price_variants"]);
    let dated = list(&model["prices"]).iter().chain(variants);
    let later: BTreeSet<&str> = dated.filter_map(start_date).filter(|day| *day > today).collect();
    let mut entries = vec![read_entry(vendor, id, model, today)?];
    for day in later {
        let entry = read_entry(vendor, id, model, day)?;
        entries.push(Entry { not_before: Some(day.to_owned()), ..entry });
    }
    Some(Model { vendor, patterns: patterns(&model["match"]), entries })
}

/// Reads the prices and limits that a model has on `day`. Returns `None` if the day or the standard prices are invalid.
fn read_entry(vendor: Vendor, id: &str, model: &Value, day: &str) -> Option<Entry> {
    // This only validates the date.
    parse_unix_day(day)?;
    let standard = prices_on(&model["prices"], day)?;
    let per_audio_minute = per_audio_minute(standard);
    let tokens =
        if per_audio_minute.is_some() { TokenPrices::default() } else { token_prices(vendor, id, standard)? };

    let variants = list(&model["price_variants"]);
    let tier_names: BTreeSet<&str> = variants.iter().filter_map(tier_name).collect();
    let mut service_tiers = Vec::new();
    for name in tier_names {
        let prices = variant_prices(standard, variants, name, day);
        // A service tier is listed only if its prices differ from the standard ones.
        if let Some(own) = token_prices(vendor, id, &prices)
            && own != tokens
        {
            service_tiers.push(ServiceTier { name: name.to_owned(), factor: None, tokens: own });
        }
    }

    let mut per_thousand_calls = PriceMap::new();
    for (key, name) in CALL_KEYS {
        if let Some(price) = standard.get(key).and_then(price_text) {
            per_thousand_calls.insert(name.to_owned(), price);
        }
    }

    let entry = Entry {
        service_tiers,
        per_thousand_calls,
        per_request: standard.get("requests_kcount").and_then(|price| decimal(number(price)? / 1_000.0)),
        context_window: super::limit(&model["context_window"]),
        tokens,
        per_audio_minute,
        ..Entry::default()
    };
    Some(entry.for_vendor(vendor, id))
}

/// Converts a price to decimal text. Returns `None` if it is invalid.
fn price_text(price: &Value) -> Option<String> {
    decimal(number(price)?)
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn number(value: &Value) -> Option<f64> {
    value.as_f64().or_else(|| value.as_str()?.parse().ok())
}

fn start_date(conditional: &Value) -> Option<&str> {
    conditional["constraint"]["start_date"].as_str()
}

fn has_started(conditional: &Value, day: &str) -> bool {
    start_date(conditional).is_none_or(|start| start <= day)
}

/// The latest prices that are in effect on `day`. If prices vary by time of day, the highest are used. This format
/// lacks weekdays, so off-peak hours come from LiteLLM.
fn prices_on<'a>(prices: &'a Value, day: &str) -> Option<&'a Prices> {
    let Some(all) = prices.as_array() else { return prices.as_object() };
    let is_part_of_day = |item: &Value| !item["constraint"]["start_time"].is_null();
    // The candidates are the last all-day prices that have started, and the time-of-day prices listed after them.
    let current = all.iter().rposition(|item| !is_part_of_day(item) && has_started(item, day)).unwrap_or(0);
    let time_of_day_prices = all[current..].iter().filter(|item| is_part_of_day(item));
    let candidates = all.get(current).into_iter().chain(time_of_day_prices);
    let input = |item: &&Value| number(&item["prices"]["input_mtok"]).unwrap_or(0.0);
    candidates.max_by(|a, b| input(a).total_cmp(&input(b)))?["prices"].as_object()
}

/// The service tier of a price variant. Returns `None` if the variant depends on something that responses do not
/// report.
fn tier_name(variant: &Value) -> Option<&str> {
    let when = variant["when"].as_object().filter(|when| when.len() == 1)?;
    let name = ["service_tier", "speed", "processing"].into_iter().find_map(|key| when.get(key)?.as_str())?;
    super::is_tier_name(name).then_some(name)
}

/// The prices of the service tier `name` on `day`. Each price comes from the first variant in effect that sets it, or
/// else from `standard`.
fn variant_prices(standard: &Prices, variants: &[Value], name: &str, day: &str) -> Prices {
    let mut prices = standard.clone();
    // The variants are applied in reverse, so that an earlier one overwrites a later one.
    for variant in
        variants.iter().rev().filter(|item| tier_name(item) == Some(name) && has_started(item, day))
    {
        let own = variant["prices"].as_object().into_iter().flatten().filter(|(_, price)| !price.is_null());
        prices.extend(own.map(|(key, price)| (key.clone(), price.clone())));
    }
    prices
}

/// The price of a model that is billed only by duration. It may list the same price as both `audio_hours` and
/// `input_audio_hours`, so only `audio_hours` is read.
fn per_audio_minute(prices: &Prices) -> Option<String> {
    let has_only_hours = prices
        .iter()
        .all(|(key, price)| price.is_null() || ["audio_hours", "input_audio_hours"].contains(&&**key));
    if !has_only_hours {
        return None;
    }
    let per_hour = number(prices.get("audio_hours")?)?;
    decimal(per_hour / 60.0)
}

/// Returns `None` if token prices do not cover the model's full cost. A missing price is safer than a wrong price.
fn token_prices(vendor: Vendor, id: &str, prices: &Prices) -> Option<TokenPrices> {
    let has = |key: &str| prices.get(key).is_some_and(|price| !price.is_null());
    if prices.values().all(Value::is_null) {
        return free_prices(vendor, id);
    }
    // A PriceList cannot express a price for video output.
    let bills_video = has("output_video_mtok");
    let lacks_audio_price = id.contains("-audio") && !has("input_audio_mtok");
    if !has("input_mtok") || bills_video || lacks_audio_price {
        return None;
    }

    // The prices by the input length above which they apply. Length 0 has the base prices.
    let mut steps: BTreeMap<u32, PriceMap> = BTreeMap::new();
    for (key, name) in TOKEN_KEYS.into_iter().filter(|(key, _)| has(key)) {
        let price = &prices[key];
        // A price is a number, or an object with a `base` and with `tiers` for long inputs.
        let base = price_text(price.get("base").unwrap_or(price))?;
        steps.entry(0).or_default().insert(name.to_owned(), base);

        for tier in list(&price["tiers"]) {
            let start = super::limit(&tier["start"])?;
            steps.entry(start).or_default().insert(name.to_owned(), price_text(&tier["price"])?);
        }
    }
    Some(TokenPrices::from_steps(steps))
}

/// The prices of a model for which the data lists none. It is free, except at a reseller, where missing prices usually
/// mean that they are unknown.
fn free_prices(vendor: Vendor, id: &str) -> Option<TokenPrices> {
    let is_reseller = matches!(vendor, Vendor::OpenRouter | Vendor::Together | Vendor::Preset(_));
    if is_reseller && !id.ends_with(":free") {
        return None;
    }
    let per_million_tokens = PriceMap::from([("input".to_owned(), "0".to_owned())]);
    Some(TokenPrices { per_million_tokens, tiers: Vec::new() })
}

/// Converts a match clause to wildcard patterns. For example, `{"starts_with": "gpt-4o"}` becomes `gpt-4o*`.
/// A clause that no pattern can express is left out.
fn patterns(clause: &Value) -> Vec<String> {
    let Some((kind, operand)) = clause.as_object().and_then(|clause| clause.iter().next()) else {
        return Vec::new();
    };
    let text = operand.as_str().unwrap_or_default();
    match (kind.as_str(), list(operand)) {
        ("or", clauses) => clauses.iter().flat_map(patterns).collect(),
        // The second clause only excludes names, with a negative look-ahead. It can be ignored, because those names
        // have longer patterns, which take precedence.
        ("and", [first, second])
            if second["regex"].as_str().is_some_and(|regex| regex.starts_with("^(?!")) =>
        {
            patterns(first)
        }
        ("contains", _) if text == "moderation" => vec!["*moderation*".to_owned()],
        // Otherwise no pattern starts with a wildcard: `ends_with` is narrowed to the exact name, and `contains` to the
        // names that start with the text.
        ("equals" | "ends_with", _) => vec![text.trim_start_matches('/').to_owned()],
        ("starts_with" | "contains", _) if !text.is_empty() => vec![format!("{text}*")],
        ("regex", _) => dated_patterns(text).unwrap_or_default(),
        _ => Vec::new(),
    }
}

/// Converts a regular expression to wildcard patterns, if it matches a name followed by a date (`-20*`) or by a version
/// such as 001 (`-0*`). For example, `^gpt-4o(-\d{8})?$` becomes `gpt-4o-20*` and `gpt-4o`.
fn dated_patterns(regex: &str) -> Option<Vec<String>> {
    static DATED: LazyLock<Regex> = LazyLock::new(|| {
        // This matches the source text of another regex, such as `^gpt-4o(-\d{8})?$`. The groups capture the name
        // (`gpt-4o`), the `(` of an optional suffix, the separators (`-` or `[-@]`) and the digits (`\d{8})?$`).
        let name = r"^\^(?:\([a-z]+/\)\?)?((?:[a-zA-Z0-9_/-]|\\\.)+?)";
        let suffix = r"(\(?)(\[-@\]|-)(\\d|\\d\{8\}(?:\)\?)?\$|\\d\{4\}-\\d\{2\}-\\d\{2\}\$)$";
        Regex::new(&[name, suffix].concat()).expect("the pattern is valid")
    });
    let (_, [name, optional, separators, digits]) = DATED.captures(regex)?.extract();
    let name = name.replace('\\', "");
    // A bare `\d` can start a version or a year. The longer forms are dates.
    let starts: &[&str] = if digits == r"\d" { &["0", "20"] } else { &["20"] };
    let mut patterns = Vec::new();
    for separator in separators.trim_matches(['[', ']']).chars() {
        for start in starts {
            patterns.push(format!("{name}{separator}{start}*"));
        }
    }
    // If the suffix is optional, the name also matches by itself.
    if !optional.is_empty() {
        patterns.push(name);
    }
    Some(patterns)
}
