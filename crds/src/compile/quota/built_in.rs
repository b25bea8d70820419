//! Built-in prices of well-known models, by service tier. A PriceList always takes precedence. A model that is not
//! listed has no price, so a cost budget refuses it instead of billing a wrong amount.
//!
//! The data is in `built_in.txt`, whose header gives its source, date and format. All snapshots share one table.

use std::sync::{Arc, LazyLock};

use tollgate_api::endpoint::Schema;
use tollgate_api::terms::TermValue;
use tollgate_ratelimit::money::parse_usd;
use tollgate_ratelimit::price::{PerMillion, Prices, Rates, Tier};

use crate::schema::parse_unix_day;
use crate::snapshot::{Price, PriceOverride, PriceRow, PriceScope, PriceTable};

const TEXT: &str = include_str!("built_in.txt");

/// The model of the demo and the provider simulator. Its price is zero, so that cost budgets can be tried with it.
const DEMO_MODEL: &str = "tollgate-demo";

/// Returns the table of built-in prices.
pub(super) fn table() -> Arc<PriceTable> {
    static TABLE: LazyLock<Arc<PriceTable>> = LazyLock::new(|| {
        let rows = read(TEXT).expect("a test checks that built_in.txt parses");
        Arc::new(PriceTable::new(rows, None))
    });
    Arc::clone(&TABLE)
}

/// Parses a price table. An error is the invalid line.
fn read(text: &str) -> Result<Vec<PriceRow>, String> {
    let mut version = String::new();
    let (mut scope, mut token_scope) = (PriceScope::Any, None);
    let mut multipliers = Vec::new();
    let mut rows = vec![row(DEMO_MODEL, PriceScope::Any, None, &Arc::default())];
    for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        if let Some(source) = line.strip_prefix("source ") {
            version = format!("built-in, {source}");
        } else if let Some(names) = line.strip_prefix("for ") {
            scope = parse_scope(names).ok_or(line)?;
            token_scope = None;
            multipliers.clear();
        } else if let Some(names) = line.strip_prefix("tokens for ") {
            token_scope = Some(parse_scope(names).ok_or(line)?);
        } else if let Some(factor) = line.strip_prefix("at ") {
            multipliers.push(parse_multiplier(factor).ok_or(line)?);
        } else {
            let (patterns, words) = line.split_once(' ').ok_or(line)?;
            let token_prices: Vec<_> = words.split(' ').filter(|word| !is_search_price(word)).collect();
            let token_prices = token_scope.as_ref().map(|scope| (scope, token_prices.join(" ")));
            for (scope, words) in [(&scope, words.to_owned())].into_iter().chain(token_prices) {
                let (from_day, prices, mut others) = parse_prices(&words).ok_or(line)?;
                others.extend(multipliers.iter().cloned());
                let price = Arc::new(Price { version: version.clone(), prices, overrides: others });
                rows.extend(patterns.split(',').map(|pattern| row(pattern, scope.clone(), from_day, &price)));
            }
        }
    }
    Ok(rows)
}

fn parse_scope(schemas: &str) -> Option<PriceScope> {
    if schemas == "Vertex" {
        return Some(PriceScope::Vertex);
    }
    let by_name = |name: &str| Schema::ALL.into_iter().find(|schema| schema.name() == name);
    schemas.split(' ').map(by_name).collect::<Option<_>>().map(PriceScope::Providers)
}

fn is_search_price(word: &str) -> bool {
    word.starts_with("web=") || word.starts_with("files=")
}

/// Parses a price multiplier that applies to all models of a provider, such as `us times=1.1`.
fn parse_multiplier(text: &str) -> Option<(TermValue, PriceOverride)> {
    let (name, factor) = text.split_once(" times=")?;
    Some((TermValue::new(name), PriceOverride::Times(dollars(factor)?)))
}

/// The first valid day, the standard prices, and the prices of other service tiers.
type ModelPrices = (Option<u32>, Prices, Vec<(TermValue, PriceOverride)>);

/// Parses the part of a line after the model names.
fn parse_prices(words: &str) -> Option<ModelPrices> {
    let mut terms = words.split(" at=");
    let (from_day, standard) = parse_tier(terms.next()?)?;
    let mut others = Vec::new();
    for term in terms {
        let (names, words) = term.split_once(' ')?;
        let (None, prices) = parse_tier(words)? else { return None };
        others.extend(
            names
                .split(',')
                .map(|name| (TermValue::new(name), PriceOverride::Prices(Box::new(prices.clone())))),
        );
    }
    Some((from_day, standard, others))
}

/// Parses the prices of one service tier.
fn parse_tier(words: &str) -> Option<(Option<u32>, Prices)> {
    let mut from_day = None;
    let mut prices = Prices::default();
    for word in words.split(' ') {
        let (name, value) = word.split_once('=')?;
        let rates = prices.tiers.last_mut().map_or(&mut prices.rates, |tier| &mut tier.rates);
        match name {
            "from" => from_day = Some(parse_unix_day(value)?),
            "over" => {
                let over_input_tokens = value.parse().ok()?;
                prices.tiers.push(Tier { over_input_tokens, rates: Rates::default() });
            }
            "input" => rates.input = dollars(value)?,
            "output" => rates.output = dollars(value)?,
            "read" => rates.cached_input = Some(dollars(value)?),
            "written" => rates.cache_creation_input = Some(dollars(value)?),
            "hour" => rates.hour_cache_input = Some(dollars(value)?),
            "reasoning" => rates.reasoning = Some(dollars(value)?),
            "audio" => rates.modalities.audio.input = Some(dollars(value)?),
            "audio-read" => rates.modalities.audio.cached_input = Some(dollars(value)?),
            "audio-made" => rates.modalities.audio.output = Some(dollars(value)?),
            "image" => rates.modalities.images.input = Some(dollars(value)?),
            "image-read" => rates.modalities.images.cached_input = Some(dollars(value)?),
            "image-made" => rates.modalities.images.output = Some(dollars(value)?),
            "web" => prices.searches.web = dollars(value)?,
            "files" => prices.searches.files = dollars(value)?,
            _ => return None,
        }
    }
    prices.check().ok()?;
    Some((from_day, prices))
}

fn dollars(text: &str) -> Option<PerMillion> {
    parse_usd(&format!("{text} USD")).ok()
}

fn row(model: &str, scope: PriceScope, from_day: Option<u32>, price: &Arc<Price>) -> PriceRow {
    PriceRow { model: model.to_owned(), scope, from_day, until_day: None, price: Arc::clone(price) }
}

#[cfg(test)]
mod tests {
    use tollgate_api::terms::BillingTerms;
    use tollgate_ratelimit::money::format_usd;

    use super::*;

    #[test]
    fn every_built_in_price_can_be_read() {
        let rows = read(TEXT).unwrap();
        assert!(rows.len() > 500, "{}", rows.len());
        // TypeSafe publishes no prices.
        for schema in Schema::ALL.into_iter().filter(|schema| *schema != Schema::TypeSafe) {
            let is_for =
                |row: &PriceRow| matches!(&row.scope, PriceScope::Providers(all) if all.contains(&schema));
            assert!(rows.iter().any(is_for), "{}", schema.name());
        }
    }

    #[test]
    fn service_tiers_have_their_own_prices() {
        let rows = read(TEXT).unwrap();
        let table = PriceTable::new(rows, None);
        #[rustfmt::skip]
        let cases = [
            // model            tier        geo   input   output  of OpenAI's and Anthropic's price pages
            ("gpt-5.5",         "",         "",   "5.00",  "30.00"),
            ("gpt-5.5",         "priority", "",   "12.50", "75.00"),
            ("gpt-5.5",         "flex",     "",   "2.50",  "15.00"),
            ("gpt-5",           "priority", "",   "2.50",  "20.00"),
            ("claude-opus-5-5", "fast",     "",   "8.00",  "40.00"),
            ("claude-opus-5-5", "",         "us", "4.40",  "22.00"),
            ("claude-opus-5-5", "fast",     "us", "8.80",  "44.00"),
        ];
        for (model, tier, geo, input, output) in cases {
            let makers = |row: &&PriceRow| {
                let PriceScope::Providers(all) = &row.scope else { return false };
                row.model == model && (all.contains(&Schema::OpenAi) || all.contains(&Schema::Anthropic))
            };
            let row = table.rows().iter().find(makers).unwrap();
            let rates = row
                .price
                .for_terms(BillingTerms { tier: TermValue::new(tier), geo: TermValue::new(geo) })
                .rates;
            let shown = [rates.input, rates.output].map(format_usd);
            assert_eq!(shown, [format!("{input} USD"), format!("{output} USD")], "{model} {tier} {geo}");
        }
    }

    #[test]
    fn search_prices_match_published_prices_and_are_zero_for_azure() {
        let rows = read(TEXT).unwrap();
        #[rustfmt::skip]
        let cases = [
            // model            whose                 web      files   of OpenAI's, Anthropic's and Google's price pages
            ("gpt-5.5",          Schema::OpenAi,       "10.00", "2.50"),
            ("gpt-5.5",          Schema::AzureOpenAi,  "0.00",  "0.00"),
            ("gpt-5-search-api", Schema::OpenAi,       "10.00", "0.00"),
            ("claude-opus-5-5",  Schema::Anthropic,    "10.00", "0.00"),
            ("gemini-2.5-pro",   Schema::GcpVertexAi,  "35.00", "0.00"),
            ("gemini-3.8-flash", Schema::GcpVertexAi,  "14.00", "0.00"),
        ];
        let table = PriceTable::new(rows, None);
        for (model, schema, web, files) in cases {
            let is_for =
                |row: &&PriceRow| matches!(&row.scope, PriceScope::Providers(all) if all.contains(&schema));
            let fits = |row: &&PriceRow| row.model.trim_end_matches('*') == model;
            let row = table.rows().iter().filter(is_for).find(fits).unwrap();
            for tier in ["", "priority", "fast"] {
                let searches = row
                    .price
                    .for_terms(BillingTerms { tier: TermValue::new(tier), ..BillingTerms::default() })
                    .searches;
                let shown = [searches.web, searches.files].map(format_usd);
                assert_eq!(
                    shown,
                    [format!("{web} USD"), format!("{files} USD")],
                    "{model} {schema:?} {tier}"
                );
            }
        }
    }

    #[test]
    fn price_lines_are_parsed_with_scope_rates_and_start_date() {
        let text = "# Not this.\nsource a table, 2026-12-18\n\nfor Anthropic AWSAnthropic\n\
                    a*,b from=2027-01-01 input=3 output=15 read=0.3 written=3.75 hour=6 over=200000 input=6 reasoning=0.0375\n";
        let rows = read(text).unwrap();
        let [_free, a, b] = &rows[..] else { panic!("{rows:?}") };
        assert_eq!((a.model.as_str(), b.model.as_str()), ("a*", "b"));
        assert_eq!(a.scope, PriceScope::Providers(vec![Schema::Anthropic, Schema::AwsAnthropic]));
        assert_eq!(a.from_day, Some(20_819), "days since 1970");
        assert_eq!(a.price.version, "built-in, a table, 2026-12-18");
        let Rates { input, output, cached_input, cache_creation_input, hour_cache_input, reasoning, .. } =
            a.price.prices.rates;
        let shown =
            [Some(input), Some(output), cached_input, cache_creation_input, hour_cache_input, reasoning]
                .map(|price| price.map_or("-".to_owned(), format_usd));
        assert_eq!(shown, ["3.00 USD", "15.00 USD", "0.30 USD", "3.75 USD", "6.00 USD", "-"]);
        let [tier] = &a.price.prices.tiers[..] else { panic!("{:?}", a.price) };
        assert_eq!((tier.over_input_tokens, tier.rates.reasoning), (200_000, Some(37_500_000)));
        for broken in [
            "for Nobody",
            "a",
            "a input=x",
            "a from=2027-02-30 input=1",
            "a sugar=1",
            "a input=1 over=5 over=4",
        ] {
            assert_eq!(read(broken).unwrap_err(), broken);
        }
    }
}
