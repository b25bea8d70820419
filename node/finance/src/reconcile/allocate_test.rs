//! Who pays for each kind of charge. Amounts are in dollars, and a million tokens cost one.

use std::collections::BTreeSet;

use tollgate_crds::{BillRule, ChargeKind};

use super::*;
use crate::reconcile::compare::compare;
use crate::reconcile::invoice::{Invoice, Item, ModelHints};
use crate::reconcile::recognize::{count_rows, recognize};

const USD: i64 = 1_000_000_000;
const DAY: Day = 40;

/// Each row has a team, its model, its millions of input tokens, and their cost in the ledger, if they have one.
fn ledger(rows: &[(&str, &str, u64, Option<u64>)]) -> Recorded {
    let mut recorded = Recorded { identities: [None].into(), ..Recorded::default() };
    for (team, model, millions, cost) in rows {
        let metered = recorded.usage.entry((DAY, (*model).to_owned())).or_default();
        metered.tokens[0] += millions * 1_000_000;
        metered.nano_usd += i64::try_from(cost.unwrap_or(0)).unwrap() * USD;
        metered.lacks_prices |= cost.is_none();
        let of_team = metered.teams.entry((*team).to_owned()).or_default();
        of_team.tokens[0] = millions * 1_000_000;
        of_team.value = cost.unwrap_or(*millions) * USD.unsigned_abs();
    }
    recorded
}

fn usage(name: &str, millions: u64, usd: i64) -> InvoiceLine {
    InvoiceLine { item: Item::Input, tokens: millions * 1_000_000, ..fee(name, usd) }
}

fn fee(name: &str, usd: i64) -> InvoiceLine {
    InvoiceLine {
        day: DAY,
        model: name.to_owned(),
        is_description: true,
        nano_usd: usd * USD,
        hints: ModelHints { spellings: vec![name.to_owned()], ..ModelHints::default() },
        ..InvoiceLine::default()
    }
}

/// Returns the shares as `team kind dollars`, and the causes of the difference.
fn close(recorded: &Recorded, lines: Vec<InvoiceLine>, earlier: &EarlierMonths) -> (String, String) {
    let catalog: BTreeSet<String> = ["gpt-7", "gpt-8", "gpt-9"].map(str::to_owned).into();
    let invoice = Invoice { lines, open_from: Day::MAX, ..Invoice::default() };
    let charges = recognize(&invoice.lines, recorded, &catalog);
    let prices = |_: &Metered| [USD.unsigned_abs(); 4];
    let pairs = compare(recorded, &invoice, &charges, prices);
    let shares = allocate(&Books { recorded, charges: &charges, pairs: &pairs, earlier }, prices);

    let rows = count_rows(&invoice.lines, &charges);
    let divided: i64 = shares.iter().map(|share| share.nano_usd).sum();
    assert_eq!(divided, rows.matched_nano_usd + rows.unrecognized_nano_usd);
    assert_eq!(divided + rows.excluded_nano_usd, rows.bill_nano_usd);

    let mut sums = BTreeMap::<_, i64>::new();
    for Share { team, kind, nano_usd, .. } in shares {
        *sums.entry((team.unwrap_or_default(), kind)).or_default() += nano_usd;
    }
    let sums = sums.into_iter().filter(|(_, sum)| *sum != 0);
    let shares: Vec<_> = sums
        .map(|((team, kind), sum)| format!("{team} {} {}", kind.name(), (sum + USD / 2).div_euclid(USD)))
        .collect();
    let total = crate::reconcile::report::Amounts::sum(pairs.values().map(|pair| pair.line.amounts));
    let causes = total.difference_nano_usd.named().into_iter().filter(|(_, amount)| *amount != 0);
    let causes: Vec<_> = causes.map(|(cause, amount)| format!("{cause} {}", amount / USD)).collect();
    (shares.join(", "), causes.join(", "))
}

#[test]
fn each_charge_goes_to_the_teams_that_caused_it() {
    let two = || ledger(&[("a", "gpt-7", 10, Some(10)), ("b", "gpt-8", 30, Some(30))]);
    let with = |line| vec![usage("gpt 7 Inp", 10, 10), usage("gpt 8 Inp", 30, 30), line];
    let mapped = |mut line: InvoiceLine, model: Option<&str>, treat_as| {
        line.apply_first(&[BillRule {
            contains: "zeta".to_owned(),
            model: model.map(str::to_owned),
            treat_as,
            ..BillRule::default()
        }]);
        line
    };
    let all_claude = ModelHints { stands_for: "claude-*".to_owned(), ..ModelHints::default() };
    #[rustfmt::skip]
    let rows = [
        (ledger(&[("a", "gpt-7", 2, Some(2)), ("b", "gpt-8", 1, None)]), vec![usage("gpt 7 Inp", 2, 2), usage("gpt 8 Inp", 1, 30)],
            "a usage 2, b usage 30", "price 30", "a model without a price"),
        (ledger(&[("a", "gpt-7", 1, Some(1)), ("b", "gpt-7", 3, None)]), vec![usage("gpt 7 Inp", 4, 4)],
            "a usage 1, b usage 3", "price 3", "the price came after one team's usage"),
        (ledger(&[("a", "gpt-7", 10, Some(10)), ("b", "gpt-7", 10, Some(5))]), vec![usage("gpt 7 Inp", 10, 10), usage("gpt 7 Batch Inp", 10, 5)],
            "a usage 10, b usage 5", "", "one team's batch costs half"),
        (two(), with(usage("gpt 9 Inp", 8, 8)),
            "a usage 10, a outside 2, b usage 30, b outside 6", "bypass 8", "a model of the catalog"),
        (two(), with(usage("Zeta Inp", 8, 8)),
            "a usage 10, a unrecognized 2, b usage 30, b unrecognized 6", "unrecognized 8", "an unknown name is no bypass"),
        (two(), vec![usage("gpt 7 Inp", 10, 10), usage("Zeta Inp", 30, 30)],
            "a usage 10, b unrecognized 30", "", "the unknown name may be the model that the bill lacks"),
        (ledger(&[("a", "gpt-7", 99, Some(99)), ("b", "gpt-8", 1, Some(1))]), vec![usage("gpt 7 Inp", 99, 99), usage("Zeta Inp", 9, 1_010)],
            "a usage 99, a unrecognized 990, b unrecognized 20", "unrecognized 1009", "but not if it costs far more"),
        (ledger(&[("a", "prod-chat", 5, Some(5))]), vec![usage("gpt 9 Inp", 5, 5)],
            "a unrecognized 5", "", "a deployment may be the catalog's model"),
        (two(), vec![usage("gpt 7 Inp", 10, 10), mapped(usage("Zeta Inp", 30, 30), Some("gpt-8"), None)],
            "a usage 10, b usage 30", "", "a mapping"),
        (two(), with(mapped(usage("Zeta Inp", 8, 8), None, Some(ChargeKind::Excluded))),
            "a usage 10, b usage 30", "", "an excluded charge"),
        (two(), with(fee("gpt 7 hosting", 8)),
            "a usage 10, a fees 8, b usage 30", "fees 8", "a fee for one model"),
        (two(), with(fee("Promotion", -8)),
            "a usage 10, a credits -2, b usage 30, b credits -6", "fees -8", "a credit"),
        (two(), vec![usage("gpt 7 Inp", 10, 10), fee("Provisioned Managed", 50)],
            "a usage 10, b fees 50", "fees 50, unexplained -30", "capacity that only one team used"),
        (ledger(&[("a", "claude-x-1", 1, Some(2)), ("b", "claude-y-1", 1, Some(8)), ("c", "gpt-7", 1, Some(1))]),
            vec![usage("gpt 7 Inp", 1, 1), InvoiceLine { item: Item::OtherUsage, hints: all_claude, ..fee("units", 10) }],
            "a usage 2, b usage 8, c usage 1", "", "one meter for all Claude models"),
        (ledger(&[("a", "gpt-7", 1, Some(1)), ("b", "gpt-7-preview", 3, Some(3))]), vec![usage("gpt 7 Inp", 4, 4)],
            "a usage 1, b usage 3", "", "a preview without a name of its own"),
    ];
    for (recorded, lines, shares, causes, why) in rows {
        assert_eq!(
            close(&recorded, lines, &EarlierMonths::new()),
            (shares.to_owned(), causes.to_owned()),
            "{why}"
        );
    }
}

#[test]
fn a_correction_goes_to_the_teams_of_the_month_that_it_corrects() {
    let earlier = [(0, ledger(&[("old", "gpt-7", 5, Some(5)), ("other", "gpt-8", 5, Some(5))]))].into();
    let lines = vec![usage("gpt 7 Inp", 10, 10), InvoiceLine { corrects: Some(20), ..fee("gpt 7 Inp", -3) }];
    let (shares, _) = close(&ledger(&[("new", "gpt-7", 10, Some(10))]), lines, &earlier);
    assert_eq!(shares, "new usage 10, old corrections -3");
}

#[test]
fn a_doubtful_mapping_is_noted() {
    let recorded = ledger(&[("a", "gpt-7", 1, Some(1)), ("b", "gpt-7-mini", 1, Some(1))]);
    for (mut line, model, expected) in [
        (usage("gpt 7 Inp", 1, 1), "gpt-7", ""),
        (
            usage("gpt 7 mini Inp", 1, 1),
            "gpt-7",
            "`gpt 7 mini Inp` is mapped to gpt-7, but seems to be for gpt-7-mini",
        ),
        (
            fee("gpt 7 hosting", 1),
            "gtp-7",
            "a charge is mapped to gtp-7, which the ledger lacks in this period",
        ),
    ] {
        line.apply_first(&[BillRule {
            contains: "gpt 7".to_owned(),
            model: Some(model.to_owned()),
            ..BillRule::default()
        }]);
        assert_eq!(String::from_iter(recognize(&[line], &recorded, &BTreeSet::new()).notes), expected);
    }
}
