//! Expected costs derived from published prices.

use super::*;
use crate::modalities::{TokenRates, Tokens};
use crate::test_rng::TestRng;

/// Converts dollars and hundredths of a cent to nano-dollars per million tokens, so that values read like a price list.
const fn dollars(whole: u64, ten_thousandths: u64) -> PerMillion {
    whole * NANO_USD + ten_thousandths * (NANO_USD / 10_000)
}

fn plain(input: PerMillion, output: PerMillion) -> Prices {
    Prices { rates: Rates { input, output, ..Rates::default() }, ..Prices::default() }
}

/// $2.50, $10.00, cached $1.25.
fn gpt_4o() -> Prices {
    let mut prices = plain(dollars(2, 5_000), dollars(10, 0));
    prices.rates.cached_input = Some(dollars(1, 2_500));
    prices
}

/// $3, $15, cache read $0.30, cache write $3.75; over 200,000 input tokens $6, $22.50, $0.60, $7.50.
fn sonnet() -> Prices {
    let rates = Rates {
        input: dollars(3, 0),
        output: dollars(15, 0),
        cached_input: Some(dollars(0, 3_000)),
        cache_creation_input: Some(dollars(3, 7_500)),
        ..Rates::default()
    };
    let long = Rates {
        input: dollars(6, 0),
        output: dollars(22, 5_000),
        cached_input: Some(dollars(0, 6_000)),
        cache_creation_input: Some(dollars(7, 5_000)),
        ..Rates::default()
    };
    Prices { rates, tiers: vec![Tier { over_input_tokens: 200_000, rates: long }], ..Prices::default() }
}

fn usage(input: u64, cached_input: u64, cache_creation_input: u64, output: u64, reasoning: u64) -> Usage {
    Usage { input, cached_input, cache_creation_input, output, reasoning, total: input + output }
}

#[test]
#[rustfmt::skip]
fn costs_match_published_prices() {
    let flash = plain(dollars(0, 375), dollars(0, 1_500));
    let small = plain(dollars(0, 500), dollars(0, 0));
    let thinking = Prices { rates: Rates { reasoning: Some(dollars(60, 0)), ..plain(0, dollars(15, 0)).rates }, ..Prices::default() };
    let search = Prices { request: 5_000_000, ..plain(dollars(1, 0), dollars(1, 0)) };
    let rows = [
        // prices, usage,                                cost,            why
        (&small,    usage(1, 0, 0, 0, 0),                 50,              "$0.05 per million: 50 nano-dollars a token"),
        (&small,    usage(1_000_000, 0, 0, 0, 0),         50_000_000,      "and five cents for a million"),
        (&flash,    usage(2, 0, 0, 0, 0),                 75,              "$0.0375 per million is 37.5 a token"),
        (&flash,    usage(1, 0, 0, 0, 0),                 38,              "37.5 goes to the even neighbour, above"),
        (&flash,    usage(3, 0, 0, 0, 0),                 112,             "112.5 goes to the even neighbour, below"),
        (&flash,    usage(1, 0, 0, 1, 0),                 188,             "37.5 + 150 = 187.5, rounded once, not kind by kind"),
        (&gpt_4o(), usage(1_000, 0, 0, 500, 0),           7_500_000,       "1,000 x 2,500 + 500 x 10,000"),
        (&gpt_4o(), usage(1_000, 600, 0, 500, 0),         6_750_000,       "400 x 2,500 + 600 x 1,250 + 500 x 10,000"),
        (&gpt_4o(), usage(1_000, 0, 400, 0, 0),           2_500_000,       "no price for cache writes: as other input"),
        (&gpt_4o(), usage(0, 0, 0, 500, 300),             5_000_000,       "reasoning is a part of the output, not more of it"),
        (&thinking, usage(0, 0, 0, 500, 300),             21_000_000,      "200 x 15,000 + 300 x 60,000"),
        (&sonnet(), usage(10_000, 8_000, 1_000, 100, 0),  10_650_000,      "1,000 x 3,000 + 8,000 x 300 + 1,000 x 3,750 + 100 x 15,000"),
        (&sonnet(), usage(200_000, 0, 0, 0, 0),           600_000_000,     "not over the tier's length"),
        (&sonnet(), usage(200_001, 0, 0, 1_000, 0),       1_222_506_000,   "200,001 x 6,000 + 1,000 x 22,500: all tokens go by the tier"),
        (&sonnet(), usage(200_001, 200_001, 0, 0, 0),     120_000_600,     "cached input counts for the length"),
        (&search,   usage(1_000, 0, 0, 0, 0),             6_000_000,       "half a cent for the request itself"),
        (&search,   usage(0, 0, 0, 0, 0),                 5_000_000,       "even with no token"),
        (&gpt_4o(), usage(100, 500, 0, 0, 0),             125_000,         "a part that is larger than the whole: 100 x 1,250"),
        (&sonnet(), usage(100, 60, 60, 0, 0),             168_000,         "parts that are larger together: 60 x 300 + 40 x 3,750"),
    ];
    for (prices, usage, cost, why) in rows {
        assert_eq!(prices.cost(&usage, &ExtraUsage::default()), cost, "{why}");
        prices.check().unwrap();
    }
}

#[test]
fn one_hour_cache_writes_have_their_own_price() {
    let mut claude = sonnet();
    claude.rates.hour_cache_input = Some(dollars(6, 0));
    #[rustfmt::skip]
    let rows = [
        // prices,  of 1,000 written, for an hour, cost,      why
        (&claude,   0,                             3_750_000, "all for some minutes"),
        (&claude,   400,                           4_650_000, "600 x 3,750 + 400 x 6,000"),
        (&claude,   9_999,                         6_000_000, "never more than was written"),
        (&sonnet(), 400,                           3_750_000, "no such price: as the others"),
    ];
    for (prices, hour, cost, why) in rows {
        let extra = ExtraUsage { hour_cache_input: hour, ..ExtraUsage::default() };
        assert_eq!(prices.cost(&usage(1_000, 0, 1_000, 0, 0), &extra), cost, "{why}");
    }
    assert_eq!(
        claude.max_cost(&UsageBounds { input: 1_000, ..UsageBounds::default() }),
        6_000_000,
        "and what is held covers it"
    );
}

#[test]
fn searches_are_paid_for_beside_the_tokens() {
    let searches = SearchPrices { web: dollars(10, 0), files: dollars(2, 5_000) };
    let luna = Prices { searches, ..plain(dollars(0, 1_000), dollars(0, 5_000)) };
    let odd = Prices { searches: SearchPrices { web: 500, files: 0 }, ..Prices::default() };
    #[rustfmt::skip]
    let rows = [
        // prices,  web, files, cost,        why
        (&luna,     0,   0,     800_000,     "8,000 x 100"),
        (&luna,     1,   0,     10_800_000,  "and a cent"),
        (&luna,     3,   2,     35_800_000,  "three cents, and two quarters of one"),
        (&odd,      1,   0,     0,           "half a nano-dollar goes to the even neighbour"),
        (&odd,      3,   0,     2,           "and so does one and a half"),
        (&gpt_4o(), 9,   9,     20_000_000,  "no such price"),
    ];
    for (prices, web, files, cost, why) in rows {
        let searches = Searches { web, files };
        let extra = ExtraUsage { searches, ..ExtraUsage::default() };
        assert_eq!(prices.cost(&usage(8_000, 0, 0, 0, 0), &extra), cost, "{why}");
        let max = UsageBounds { input: 8_000, searches, ..UsageBounds::default() };
        assert!(prices.max_cost(&max) >= cost, "what is held covers it: {why}");
    }
}

#[test]
#[rustfmt::skip]
fn audio_and_images_use_their_own_rates() {
    let flash = {
        let mut prices = plain(dollars(0, 3_000), dollars(2, 5_000));
        prices.rates.cached_input = Some(dollars(0, 300));
        prices.rates.modalities.audio = TokenRates { input: Some(dollars(1, 0)), cached_input: Some(dollars(0, 1_000)), output: None };
        prices.rates.modalities.images.output = Some(dollars(30, 0));
        prices
    };
    let tokens = |input, cached_input, output| Tokens { input, cached_input, output };
    let none = Tokens::default();
    let rows = [
        // prices,  usage,                         audio,               images,             cost,       why
        (&flash,    usage(1_000, 0, 0, 0, 0),      none,                none,               300_000,    "text alone"),
        (&flash,    usage(1_000, 0, 0, 0, 0),      tokens(400, 0, 0),   none,               580_000,    "600 x 300 + 400 x 1,000"),
        (&flash,    usage(1_000, 500, 0, 0, 0),    tokens(400, 300, 0), none,               256_000,    "400 x 300 + 100 x 1,000 + 200 x 30 + 300 x 100"),
        (&flash,    usage(1_000, 0, 0, 100, 40),   none,                tokens(900, 0, 50), 1_925_000,  "images are read as text, and made at their own price: 300,000 + 50 x 30,000 + 50 x 2,500"),
        (&flash,    usage(10, 0, 0, 0, 0),         tokens(9_999, 0, 0), none,               10_000,     "never more than the input"),
        (&gpt_4o(), usage(1_000, 0, 0, 100, 0),    tokens(500, 0, 50),  none,               3_500_000,  "no such price: as text"),
    ];
    for (prices, usage, audio, images, cost, why) in rows {
        let extra = ExtraUsage { modalities: Modalities { audio, images }, ..ExtraUsage::default() };
        assert_eq!(prices.cost(&usage, &extra), cost, "{why}");
    }
}

#[test]
fn costs_saturate_at_max_amount() {
    const MANY: Searches = Searches { web: u64::MAX, files: u64::MAX };
    let prices = plain(MAX_PRICE, MAX_PRICE);
    prices.check().unwrap();
    let max = Usage { input: u64::MAX, output: u64::MAX, ..Usage::default() };
    assert_eq!(prices.cost(&max, &ExtraUsage::default()), MAX_AMOUNT);
    let bound = UsageBounds { input: u64::MAX, output: u64::MAX, searches: MANY, has_media: true };
    assert_eq!(prices.max_cost(&bound), MAX_AMOUNT);
    assert_eq!(
        plain(u64::MAX, u64::MAX).cost(&max, &ExtraUsage::default()),
        MAX_AMOUNT,
        "even by prices that nobody checked"
    );
    assert_eq!(plain(u64::MAX, u64::MAX).max_cost(&bound), MAX_AMOUNT, "and to hold");
}

#[test]
#[rustfmt::skip]
fn max_cost_assumes_the_most_expensive_token_mix() {
    let flash = plain(dollars(0, 375), 0);
    let cheaper_when_long = Prices {
        tiers: vec![Tier { over_input_tokens: 10, rates: plain(dollars(1, 0), 0).rates }],
        ..plain(dollars(2, 0), 0)
    };
    let rows = [
        (&flash,             1,       0,     38,            "rounded up"),
        (&flash,             3,       0,     113,           "where the cost would be rounded down"),
        (&gpt_4o(),          1_000,   500,   7_500_000,     "nothing read from a cache"),
        (&sonnet(),          1_000,   100,   5_250_000,     "all of it written to a cache: 1,000 x 3,750 + 100 x 15,000"),
        (&sonnet(),          200_000, 0,     750_000_000,   "at the tier's length"),
        (&sonnet(),          200_001, 0,     1_500_007_500, "over it: 200,001 x 7,500"),
        (&cheaper_when_long, 12,      0,     24_000,        "it may turn out to be short of the tier"),
    ];
    for (prices, input, output, bound, why) in rows {
        assert_eq!(prices.max_cost(&UsageBounds { input, output, ..UsageBounds::default() }), bound, "{why}");
    }
}

/// Reservations rely on this: no mix of token kinds costs more than the reserved bound.
#[test]
fn no_usage_within_a_bound_costs_more() {
    let mut rng = TestRng(4);
    for round in 0..20_000 {
        let rates = |rng: &mut TestRng| {
            let maybe = |rng: &mut TestRng| (rng.below(2) == 0).then(|| rng.below(20_000_000_000));
            Rates {
                input: rng.below(20_000_000_000),
                output: rng.below(20_000_000_000),
                cached_input: maybe(rng),
                cache_creation_input: maybe(rng),
                hour_cache_input: maybe(rng),
                reasoning: maybe(rng),
                modalities: ModalityRates {
                    audio: TokenRates { input: maybe(rng), cached_input: maybe(rng), output: maybe(rng) },
                    images: TokenRates { input: maybe(rng), cached_input: maybe(rng), output: maybe(rng) },
                },
            }
        };
        let tiers =
            (1..=rng.below(3)).map(|n| Tier { over_input_tokens: n * 300, rates: rates(&mut rng) }).collect();
        let searches = SearchPrices { web: rng.below(20_000_000_000), files: rng.below(5_000) };
        let prices = Prices { rates: rates(&mut rng), request: rng.below(1_000), searches, tiers };
        let max_input = rng.below(1_000);
        let max_output = rng.below(1_000);
        let input = rng.below(max_input + 1);
        let output = rng.below(max_output + 1);
        let cached = rng.below(input + 1);
        let created = rng.below(input - cached + 1);
        let usage = usage(input, cached, created, output, rng.below(output + 1));
        let max = Searches { web: rng.below(9), files: rng.below(9) };
        let searches = Searches { web: rng.below(max.web + 1), files: rng.below(max.files + 1) };
        let has_media = rng.below(2) == 0;
        // Providers may report more than there is.
        let tokens = |rng: &mut TestRng| Tokens {
            input: if has_media { rng.below(1_000) } else { 0 },
            cached_input: rng.below(1_000),
            output: rng.below(1_000),
        };
        let modalities = Modalities { audio: tokens(&mut rng), images: tokens(&mut rng) };
        let extra = ExtraUsage { hour_cache_input: rng.below(created + 1), searches, modalities };
        let max = UsageBounds { input: max_input, output: max_output, searches: max, has_media };
        let cost = prices.cost(&usage, &extra);
        let bound = prices.max_cost(&max);
        assert!(cost <= bound, "round {round}: {usage:?} costs {cost}, held were {bound} by {prices:?}");
    }
}

#[test]
#[rustfmt::skip]
fn invalid_prices_are_rejected() {
    let tier = |over_input_tokens| Tier { over_input_tokens, rates: Rates::default() };
    let with = |tiers| Prices { tiers, ..Prices::default() };
    let expensive = Some(MAX_PRICE + 1);
    let rows = [
        (Prices::default(),                                           None,          "free"),
        (with(vec![tier(1), tier(2)]),                                None,          "rising"),
        (with(vec![tier(2), tier(2)]),                                Some("tiers"), "which one?"),
        (with(vec![tier(3), tier(2)]),                                Some("tiers"), "the first would never apply"),
        (with((0..17).map(tier).collect()),                           Some("tiers"), "too many"),
        (plain(MAX_PRICE, MAX_PRICE + 1),                           Some("output"), "too dear"),
        (Prices { rates: Rates { reasoning: expensive, ..Rates::default() }, ..Prices::default() }, Some("reasoning"), "too dear"),
        (with(vec![Tier { over_input_tokens: 1, rates: Rates { cached_input: expensive, ..Rates::default() } }]), Some("cachedInput"), "in a tier"),
        (Prices { request: MAX_PRICE + 1, ..Prices::default() },     Some("request"), "too dear"),
        (Prices { searches: SearchPrices { web: 0, files: MAX_PRICE + 1 }, ..Prices::default() }, Some("fileSearch"), "too dear"),
    ];
    for (prices, field, why) in rows {
        assert_eq!(prices.check().err().map(|invalid| invalid.field), field, "{why}");
    }
}

#[test]
fn multiplier_applies_to_token_rates_only() {
    let rates = Rates {
        input: 5 * NANO_USD,
        output: 25 * NANO_USD,
        cached_input: Some(NANO_USD / 2),
        ..Rates::default()
    };
    let tiers = vec![Tier { over_input_tokens: 10, rates }];
    let searches = SearchPrices { web: 10 * NANO_USD, files: 0 };
    let prices = Prices { rates, request: 7, searches, tiers };
    let more = prices.times(1_100_000_000);
    let want = Rates {
        input: 5_500_000_000,
        output: 27_500_000_000,
        cached_input: Some(550_000_000),
        ..Rates::default()
    };
    assert_eq!((more.rates, more.tiers[0].rates, more.request, more.searches), (want, want, 7, searches));
    assert_eq!(prices.times(1_000_000_000), prices, "once is the same");
    let expensive = Prices { rates: Rates { input: MAX_PRICE, ..rates }, ..prices };
    assert!(expensive.times(u64::MAX).check().is_ok(), "the dearest stays the dearest");
}
