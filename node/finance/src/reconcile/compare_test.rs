//! Plants differences of each kind in random traffic, and checks that each is named with its amount.

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::*;
use crate::reconcile::invoice::ProviderKey;
use crate::reconcile::recognize::recognize;

const ITEMS: PerType<Item> = [Item::Input, Item::CachedInput, Item::CacheWrite, Item::Output];
/// In nano-dollars per token.
const PRICES: PerType<i64> = [1_250, 125, 1_560, 10_000];
const OPEN_FROM: Day = 20;

/// Both sides of some traffic, and the differences that were planted.
struct Books {
    rng: StdRng,
    recorded: Recorded,
    invoice: Invoice,
    expected: BTreeMap<(String, Day), Causes>,
}

fn cost(tokens: PerType<u64>, prices: PerType<i64>) -> i64 {
    tokens.into_iter().zip(prices).map(|(count, price)| i64::try_from(count).unwrap() * price).sum()
}

impl Books {
    fn new(seed: u64) -> Self {
        let key = |id: &str| {
            (id.to_owned(), ProviderKey { identity: Some(format!("key-{id}")), ..ProviderKey::default() })
        };
        let invoice =
            Invoice { keys: ["ours", "else"].map(key).into(), open_from: OPEN_FROM, ..Invoice::default() };
        let recorded = Recorded { identities: [Some("key-ours".to_owned())].into(), ..Recorded::default() };
        Self { rng: StdRng::seed_from_u64(seed), recorded, invoice, expected: BTreeMap::new() }
    }

    fn tokens(&mut self) -> PerType<u64> {
        std::array::from_fn(|_| self.rng.random_range(1..5_000_000))
    }

    fn record(&mut self, (model, day): (&str, Day), tokens: PerType<u64>) -> &mut Metered {
        let usage = self.recorded.usage.entry((day, model.to_owned())).or_default();
        usage.requests += 1;
        usage.nano_usd += cost(tokens, PRICES);
        usage.tokens = std::array::from_fn(|index| usage.tokens[index] + tokens[index]);
        usage
    }

    fn bill(
        &mut self,
        (model, day): (&str, Day),
        key: &str,
        tokens: PerType<u64>,
        prices: PerType<i64>,
    ) -> i64 {
        let lines = (0..ITEMS.len()).map(|index| InvoiceLine {
            day,
            model: format!("{model}-2026-01-01"),
            key: key.to_owned(),
            item: ITEMS[index],
            tokens: tokens[index],
            requests: u64::from(index == 0),
            nano_usd: i64::try_from(tokens[index]).unwrap() * prices[index],
            ..InvoiceLine::default()
        });
        self.invoice.lines.extend(lines);
        cost(tokens, prices)
    }

    /// One day of a model. Each kind of difference has a chance of `share`.
    fn run_day(&mut self, at @ (model, day): (&str, Day), share: f64) {
        let mut causes = Causes::default();
        let mut prices = PRICES;
        let usual = self.tokens();
        if self.rng.random_bool(share) {
            prices = PRICES.map(|_| self.rng.random_range(1..20_000));
        }
        self.record(at, usual);
        causes.price = self.bill(at, "ours", usual, prices) - cost(usual, PRICES);
        let [other, own, billed] = [self.tokens(), self.tokens(), self.tokens()];
        if self.rng.random_bool(share) {
            causes.bypass += self.bill(at, "else", other, PRICES);
        }
        // These share a key, a day and a model with the usual traffic, so only one of them can be told apart.
        match self.rng.random_bool(share).then(|| self.rng.random_range(0..3)) {
            Some(0) => causes.bypass += self.bill(at, "ours", own, prices),
            Some(1) => {
                let usage = self.record(at, own);
                usage.estimated_requests = 1;
                usage.estimated_tokens = own;
                causes.estimates = self.bill(at, "ours", billed, prices) - cost(own, prices);
                causes.price += cost(own, prices) - cost(own, PRICES);
            }
            Some(_) => {
                self.record(at, own);
                *(if day >= OPEN_FROM { &mut causes.open } else { &mut causes.unexplained }) =
                    -cost(own, prices);
                causes.price += cost(own, prices) - cost(own, PRICES);
            }
            None => {}
        }
        self.expected.insert((model.to_owned(), day), causes);
        if self.rng.random_bool(share) {
            let name = format!("storage of {model}");
            let nano_usd = self.rng.random_range(1..1_000_000_000_000);
            self.invoice.lines.push(InvoiceLine {
                day,
                model: name.clone(),
                nano_usd,
                ..InvoiceLine::default()
            });
            self.expected.insert((name, day), Causes { fees: nano_usd, ..Causes::default() });
        }
    }

    fn compare(&self) -> Pairs {
        let charges = recognize(&self.invoice.lines, &self.recorded, &BTreeSet::new());
        compare(&self.recorded, &self.invoice, &charges, |_| [0; 4])
    }
}

#[test]
fn each_planted_difference_is_named_with_its_amount() {
    for seed in 0..300 {
        let mut books = Books::new(seed);
        for (model, day) in ["gpt-5", "gpt-5-mini"]
            .into_iter()
            .flat_map(|model| (0..30).step_by(3).map(move |day| (model, day)))
        {
            books.run_day((model, day), if seed == 0 { 0.0 } else { 0.4 });
        }
        let pairs = books.compare();
        let found: BTreeMap<_, _> =
            pairs.iter().map(|(key, pair)| (key.clone(), pair.line.amounts.difference_nano_usd)).collect();
        assert_eq!(found, books.expected, "seed {seed}");
        for ReportLine { amounts, bypass_by_key, is_approximate, .. } in pairs.values().map(|pair| &pair.line)
        {
            let causes = amounts.difference_nano_usd;
            let sum: i64 = causes.named().into_iter().map(|(_, amount)| amount).sum();
            assert_eq!(sum, amounts.provider_nano_usd - amounts.ledger_nano_usd, "seed {seed}");
            assert_eq!(
                (bypass_by_key.values().sum::<i64>(), *is_approximate),
                (causes.bypass, false),
                "seed {seed}"
            );
        }
    }
}

#[test]
fn usage_that_is_billed_the_next_day_is_no_bypass() {
    let mut books = Books::new(0);
    let [batch, extra] = [books.tokens(), books.tokens()];
    books.record(("m", 1), batch);
    let late = books.bill(("m", 2), "ours", batch, PRICES);
    let bypass = books.bill(("m", 2), "ours", extra, PRICES);
    let causes: Vec<_> =
        books.compare().into_values().map(|pair| pair.line.amounts.difference_nano_usd).collect();
    assert_eq!(
        causes,
        [Causes { timing: -late, ..Causes::default() }, Causes { timing: late, bypass, ..Causes::default() }]
    );
}

#[test]
fn no_key_is_blamed_while_one_of_the_gateways_is_unknown() {
    let mut books = Books::new(0);
    books.recorded.identities.insert(None);
    let [one, other, extra] = [books.tokens(), books.tokens(), books.tokens()];
    for (key, tokens) in [("ours", one), ("else", other)] {
        books.record(("m", 1), tokens);
        books.bill(("m", 1), key, tokens, PRICES);
    }
    let bypass = books.bill(("m", 1), "else", extra, PRICES);
    let line = books.compare().into_values().next().unwrap().line;
    assert_eq!(line.bypass_by_key, [("else or ours".to_owned(), bypass)].into());
}

#[test]
fn tokens_without_their_cost_show_no_price() {
    // The cost report has nothing yet, or is behind the usage report.
    for (day, prices, is_skewed) in
        [(1, [0; 4], false), (OPEN_FROM, [0; 4], false), (OPEN_FROM, [1; 4], true)]
    {
        let mut books = Books::new(0);
        let tokens = books.tokens();
        books.invoice.is_skewed = is_skewed;
        books.record(("m", day), tokens);
        let missing = books.bill(("m", day), "ours", tokens, prices) - cost(tokens, PRICES);
        let (open, unexplained) = if day == OPEN_FROM { (missing, 0) } else { (0, missing) };
        let line = books.compare().into_values().next().unwrap().line;
        assert_eq!(line.amounts.difference_nano_usd, Causes { open, unexplained, ..Causes::default() });
    }
}

#[test]
fn a_count_with_an_implausible_price_gives_no_price_and_no_bypass() {
    let mut books = Books::new(0);
    let tokens = [1_000_000, 0, 0, 0];
    books.record(("m", 1), tokens);
    books.bill(("m", 1), "ours", [1_000, 0, 0, 0], PRICES.map(|price| price * 1_000));
    let pair = books.compare().into_values().next().unwrap();
    assert!(pair.is_implausible && !pair.theirs.has_prices());
    assert_eq!(pair.line.amounts.difference_nano_usd, Causes::default());
}

#[test]
fn a_fallback_price_does_not_make_a_count_implausible() {
    for (is_fallback, is_implausible) in [(true, false), (false, true)] {
        let mut books = Books::new(0);
        let tokens = [1_000_000, 0, 0, 0];
        books.record(("m", 1), tokens).lacks_prices = is_fallback;
        books.bill(("m", 1), "ours", tokens, [20; 4]);
        let charges = recognize(&books.invoice.lines, &books.recorded, &BTreeSet::new());
        let pairs = compare(&books.recorded, &books.invoice, &charges, |_| [5_000_000_000; 4]);
        assert_eq!(pairs.into_values().next().unwrap().is_implausible, is_implausible);
    }
}

#[test]
fn a_cost_without_a_count_is_no_bypass_if_the_ledger_lacks_a_price() {
    let mut books = Books::new(0);
    let usage = books.record(("m", 1), [1_000, 0, 0, 0]);
    usage.lacks_prices = true;
    usage.estimated_tokens = [1, 0, 0, 0];
    let line = InvoiceLine {
        day: 1,
        model: "m".to_owned(),
        key: "ours".to_owned(),
        item: Item::Input,
        nano_usd: 2_250_000,
        ..InvoiceLine::default()
    };
    books.invoice.lines.push(line);
    let causes = books.compare().into_values().next().unwrap().line.amounts.difference_nano_usd;
    assert_eq!(causes, Causes { unexplained: 1_000_000, ..Causes::default() });
}
