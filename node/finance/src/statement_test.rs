//! Rounding to cents, in each currency.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::*;

fn settings(currency: Option<&str>) -> Settings {
    Settings {
        currency: currency.map(|code| code.parse().unwrap()),
        rates: Rates::new(),
        unallocated: Vec::new(),
    }
}

fn stated(micros: i64, currency: &str, costs: &[u64]) -> Bill {
    let usage =
        |(cost, team): (&u64, u8)| (team.to_string(), TeamUsage { nano_usd: *cost, ..TeamUsage::default() });
    let teams = costs.iter().zip(0..).map(usage).collect();
    Bill::of_usage("all".to_owned(), &teams, Money { currency: currency.parse().unwrap(), micros })
}

#[test]
fn a_total_is_divided_in_its_own_currency() {
    let charges = |bill| {
        let Statement { currency, parts } = Statement::new(vec![bill], &settings(None)).unwrap();
        parts.iter().map(|part| (currency.format(part.cents()), part.usd_cents)).collect::<Vec<_>>()
    };
    let expected = [("0.34", Some(34)), ("0.33", Some(33)), ("0.33", Some(33)), ("0.00", Some(0))];
    assert_eq!(
        charges(stated(1_000_000, "USD", &[1, 1, 1, 0])),
        expected.map(|(text, usd)| (text.to_owned(), usd))
    );
    assert_eq!(
        charges(stated(100_000_000, "JPY", &[1, 2])),
        [("33".to_owned(), None), ("67".to_owned(), None)]
    );

    let error = Statement::new(vec![stated(1, "EUR", &[1])], &settings(Some("USD"))).err().unwrap();
    assert!(error.starts_with("cannot convert all to USD: pass --rate EUR=RATE"), "{error}");
}

#[test]
fn the_parts_add_up_and_are_each_within_a_cent() {
    for seed in 0..500 {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut shares = Vec::new();
        for team in 0..rng.random_range(1..50) {
            for kind in ShareKind::ALL {
                // Multiples of 1.25 millionths of a dollar are whole millionths of a euro.
                let size = i64::from(rng.random::<u32>() >> rng.random_range(0..32)) * 1_250;
                let nano_usd = if kind == ShareKind::Credits { -size } else { size };
                shares.push(Share { team: Some(format!("t{team}")), kind, nano_usd, ..Share::default() });
            }
        }
        // A credit may cover the whole bill.
        if seed % 5 == 0 {
            shares[0].nano_usd -= shares.iter().map(|share| share.nano_usd).sum::<i64>();
        }
        let nano_usd: i64 = shares.iter().map(|share| share.nano_usd).sum();
        let euro: Currency = "EUR".parse().unwrap();
        let billed = CurrencyTotal {
            currency: euro.clone(),
            micros: nano_usd / 1_250,
            nano_usd,
            excluded_micros: 0,
            usd_per_unit: 1.25,
        };
        let bill =
            Bill { account: "a".to_owned(), shares: shares.clone(), total: Total::OfShares(vec![billed]) };
        let unallocated: Vec<_> =
            [None, Some(ShareKind::Outside)].choose(&mut rng).unwrap().iter().copied().collect();
        let statement =
            Statement::new(vec![bill], &Settings { unallocated: unallocated.clone(), ..settings(None) })
                .unwrap();

        assert_eq!(
            (&statement.currency, statement.cents()),
            (&euro, euro.to_cents(nano_usd / 1_250)),
            "seed {seed}"
        );
        assert!((statement.usd_cents().unwrap() * 10_000_000 - nano_usd).abs() <= 5_001_000, "seed {seed}");
        // The rounding of the total adds up to half a cent.
        let is_near = |cents: i64, exact: i64| (cents * 10_000 - exact / 1_250).abs() < 15_000;
        for kind in ShareKind::ALL {
            let of_kind = || shares.iter().filter(|share| share.kind == kind);
            assert!(
                is_near(statement.cents_of(kind), of_kind().map(|share| share.nano_usd).sum()),
                "seed {seed}: {kind:?}"
            );
            for part in &statement.parts {
                let pays = |share: &&Share| {
                    let payer =
                        if unallocated.contains(&kind) { Some(UNALLOCATED) } else { share.team.as_deref() };
                    payer == Some(&part.team)
                };
                let exact = of_kind().filter(pays).map(|share| share.nano_usd).sum();
                assert!(is_near(part.cents_of(kind), exact), "seed {seed}: {part:?}");
            }
        }
    }
}
