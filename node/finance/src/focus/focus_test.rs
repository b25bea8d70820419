//! Reads the same export in the forms in which people save it.

use std::io::Write as _;

use flate2::Compression;
use flate2::write::GzEncoder;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::*;
use crate::reconcile::invoice::Item;

const HEADER: [&str; 9] = [
    "BillingPeriodStart",
    "ChargePeriodStart",
    "ProviderName",
    "ServiceName",
    "ChargeDescription",
    "PricingQuantity",
    "PricingUnit",
    "BilledCost",
    "BillingCurrency",
];
/// 2026-11-01.
const FIRST_DAY: Day = 20_758;

fn read_parts(parts: &[Vec<u8>]) -> Result<Vec<Export>, String> {
    let directory = tempfile::tempdir().unwrap();
    for (part, number) in parts.iter().zip(0..) {
        std::fs::write(directory.path().join(format!("part-{number}.csv")), part).unwrap();
    }
    std::fs::write(directory.path().join("manifest.json"), "{}").unwrap();
    read(&[directory.path().to_owned(), directory.path().join("part-0.csv")])
}

fn one_row(changes: &[(&str, &str)]) -> Result<Vec<Export>, String> {
    let values = [
        "2026-11-01",
        "2026-11-03",
        "AWS",
        "Amazon Bedrock",
        "NovaPro-input-tokens",
        "2",
        "1K tokens",
        "1.5",
        "USD",
    ];
    let value = |(name, value)| {
        changes.iter().find(|(changed, _)| *changed == name).map_or(value, |(_, value)| *value)
    };
    let row: Vec<_> = HEADER.into_iter().zip(values).map(value).collect();
    read_parts(&[format!("{}\n{}\n", HEADER.join(","), row.join(",")).into_bytes()])
}

fn save(rng: &mut StdRng, rows: &[(Day, u32)]) -> Vec<u8> {
    let separator = [",", ";", "\t", "|"][rng.random_range(0..4)];
    let spelling = rng.random_range(0..7);
    let date = |day: Day| match spelling {
        0 => format!("2026-11-{day:02}T00:00:00.000Z"),
        1 => format!("2026-11-{day:02} 00:00:00 UTC"),
        2 => format!("2026-11-{day:02}T09:00+09:00"),
        3 => format!("11/{day}/2026 12:00:00 AM"),
        4 => format!("{day:02}/11/26"),
        5 => format!("{day:02}.11.2026 00:00"),
        _ => format!("2026/11/{day}"),
    };
    let point = if separator != "," && rng.random() { "," } else { "." };
    let mut lines = vec![HEADER.join(separator)];
    for (day, cents) in rows {
        let cost = format!("{}{point}{:02}", cents / 100, cents % 100);
        let description = "\"GPT 5, \"\"é\"\";\nOutp\"";
        lines.push(
            [&date(1), &date(*day), "Microsoft", "Azure OpenAI", description, "3", "1M", &cost, "USD"]
                .join(separator),
        );
        lines.push(
            [&date(1), &date(*day), "Microsoft", "Storage", "Hot", "NULL", "GB", "9", "USD"].join(separator),
        );
    }
    let start = if rng.random_ratio(1, 5) { format!("sep={separator}\n") } else { String::new() };
    let text = start
        + &lines.join(if rng.random() { "\r\n" } else { "\n" })
        + ["", "\n", "\r\n\r\n"][rng.random_range(0..3)];
    let bytes = match rng.random_range(0..3) {
        0 => text.into_bytes(),
        1 => format!("\u{feff}{text}").into_bytes(),
        _ => format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
    };
    let mut compressed = GzEncoder::new(Vec::new(), Compression::fast());
    compressed.write_all(&bytes).unwrap();
    if rng.random() { compressed.finish().unwrap() } else { bytes }
}

#[test]
fn every_way_of_saving_gives_the_same_charges() {
    for seed in 0..300 {
        let mut rng = StdRng::seed_from_u64(seed);
        let rows: Vec<(Day, u32)> =
            (0..12).map(|_| (rng.random_range(1..=30), rng.random_range(0..10_000_000))).collect();
        let parts: Vec<_> = rows.chunks(rng.random_range(1..=12)).map(|rows| save(&mut rng, rows)).collect();
        let mut expected: BTreeMap<Day, (u64, i64)> = BTreeMap::new();
        for (day, cents) in rows {
            let sum = expected.entry(FIRST_DAY + day - 1).or_default();
            *sum = (sum.0 + 3_000_000, sum.1 + i64::from(cents) * 10_000_000);
        }
        let exports = read_parts(&parts).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        let lines = exports[0].invoice.lines.iter().filter(|line| line.item == Item::Output);
        assert_eq!(
            lines.map(|line| (line.day, (line.tokens, line.nano_usd))).collect::<BTreeMap<_, _>>(),
            expected,
            "seed {seed}"
        );
        assert_eq!((exports[0].vendors(), exports[0].invoice.lines.len()), (vec!["azure"], expected.len()));
    }
}

#[test]
fn a_damaged_file_is_read_or_refused_with_a_reason() {
    for seed in 0..1_000 {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut bytes = save(&mut rng, &[(3, 150), (20, 7)]);
        let at = rng.random_range(0..bytes.len());
        if rng.random() {
            bytes.truncate(at);
        } else {
            bytes[at] = rng.random();
        }
        match read_parts(&[bytes]) {
            Ok(exports) => {
                assert!(exports.iter().all(|export| !export.invoice.lines.is_empty()), "seed {seed}");
            }
            Err(error) => assert!(
                error.contains("part-0.csv: ") || error.starts_with("none of"),
                "seed {seed}: {error}"
            ),
        }
    }
}

#[test]
fn an_error_names_its_cause() {
    for (changes, expected) in [
        (
            &[("BillingCurrency", "EUR")][..],
            "row 2: BillingCurrency: expected USD, the ledger's currency, got `EUR`",
        ),
        (&[("BilledCost", "n/a")], "row 2: BilledCost: expected an amount, got `n/a`"),
        (&[("BilledCost", "1,5")], "row 2: expected 9 fields, as in the header, got 10"),
        (&[("ChargePeriodStart", "soon")], "ChargePeriodStart: expected a date"),
        (&[("ChargePeriodStart", "3/4/2026"), ("BillingPeriodStart", "")], "day and month can be told apart"),
        (&[("ServiceName", "Amazon S3")], "none of the 1 rows"),
        (&[("ChargeDescription", &format!("\"{}", "x".repeat(2 << 20)))], "is a quote not closed?"),
    ] {
        let error = one_row(changes).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
    let error = read_parts(&[b"BilledCost,ServiceName,ProviderName\n".to_vec()]).unwrap_err();
    assert!(
        error.ends_with("part-0.csv: the header lacks the FOCUS column BillingCurrency, ChargePeriodStart"),
        "{error}"
    );
}

#[test]
fn a_description_tells_the_item_and_a_unit_the_tokens() {
    for (description, unit, expected) in [
        ("USE1-NovaPro-input-tokens", "1K tokens", (Item::Input, 2_000)),
        ("USE1-NovaPro-cache-read-input-token-count", "1000 Tokens", (Item::CachedInput, 2_000)),
        (
            "AWS Marketplace software usage|us-east-1|Million Cache Write Input Tokens",
            "Units",
            (Item::CacheWrite, 2_000_000),
        ),
        ("gpt 4.1 cached Inp glbl Tokens", "1K", (Item::CachedInput, 2_000)),
        ("Gemini 2.5 Pro Text Output - Predictions", "count", (Item::Output, 2)),
        ("Gemini 2.5 Pro Text Output - Predictions", "\"1,000,000 count\"", (Item::Output, 2_000_000)),
        ("Provisioned Managed Global Unit", "Hours", (Item::Fee, 2)),
        ("Gemini 2.5 Pro Input Text Caching Storage", "hour", (Item::Fee, 2)),
    ] {
        let line = one_row(&[("ChargeDescription", description), ("PricingUnit", unit)])
            .unwrap()
            .remove(0)
            .invoice
            .lines
            .remove(0);
        assert_eq!((line.item, line.tokens), expected, "{description}");
    }
}

#[test]
fn numbers_may_be_formatted() {
    // The first number is another one of the same file.
    for (before, text, expected) in [
        ("", "1.5E-7", Some(1.5e-7)),
        ("", "2.000", Some(2.0)),
        ("0.5", "$1,234.50", Some(1234.5)),
        ("0.5", "1,234", Some(1234.0)),
        ("0.5", "0,125", Some(0.125)),
        ("0.5", "(2.50)", Some(-2.5)),
        ("5,00", "1,234", Some(1.234)),
        ("5,00", "2.000", Some(2_000.0)),
        ("5,00", "-1.234,5", Some(-1234.5)),
        ("", "1.234.567", Some(1_234_567.0)),
        ("", "1,5E-07", Some(1.5e-7)),
        ("", "1,2,3", None),
        ("", "NaN", None),
        ("", "", None),
    ] {
        let mut decimals = Decimals::default();
        assert!(decimals.observe(before));
        assert_eq!(decimals.parse(text), expected, "{text}");
    }
    let mut decimals = Decimals::default();
    assert!(decimals.parse("2.000").is_some() && !decimals.observe("5,25"), "the first was misread");
}

#[test]
fn corrections_are_fees_and_tokens_must_have_a_day() {
    let read = |end: &str, class: &str, description: &str| {
        let row = format!("2026-11-01,2026-11-01,AWS,Amazon Bedrock,{description},2,1K,1,USD,{end},{class}");
        let text = format!("{},ChargePeriodEnd,ChargeClass\n{row}", HEADER.join(","));
        read_parts(&[text.into_bytes()]).map(|exports| exports[0].invoice.lines[0].item)
    };
    assert_eq!(read("2026-11-02", "", "input"), Ok(Item::Input));
    assert_eq!(read("2026-11-02", "Correction", "input"), Ok(Item::Fee));
    assert_eq!(read("2026-12-01", "", "provisioned"), Ok(Item::Fee));
    assert!(read("2026-12-01", "", "input").unwrap_err().ends_with("by day or by hour"));
}

#[test]
fn quantities_in_blocks_become_tokens() {
    let header = "ChargePeriodStart,ProviderName,BillingCurrency,ChargeDescription,BilledCost,ServiceName,\
                  PricingQuantity,PricingUnit,x_PricingBlockSize,x_PricingUnitDescription,ListUnitPrice";
    #[rustfmt::skip]
    let rows = [
        ("Azure OpenAI,500,Units,1000,1K,",                "blocks of a thousand"),
        ("Azure OpenAI,0.5,Units,1000000.0,1M,2",          "blocks of a million"),
        ("Azure OpenAI,500,Units,,1K,",                    "only the unit's description has the size"),
        ("Azure OpenAI,500,1K Tokens,1000,1K,0.002",       "a size that is stated twice counts once"),
        ("Azure OpenAI,500000,Units,1,1,0",                "single tokens"),
        ("Azure OpenAI,500,Units,1000,1K,0.004",           "a discount changes no count"),
        ("Azure OpenAI,0.5,Units,1000,1K,0.0025",          "the quantity was divided twice"),
        ("Claude (Amazon Bedrock Edition),0.5,Units,,,",    "no token costs two dollars"),
        ("Claude (Amazon Bedrock Edition),500000,Units,,,", "the price is that of single tokens"),
    ];
    for (row, why) in rows {
        let text = format!("{header}\n2026-11-03,Cloud,USD,Input Tokens,1,{row}\n");
        let exports = read_parts(&[text.into_bytes()]).unwrap();
        assert_eq!(exports[0].invoice.lines[0].tokens, 500_000, "{why}");
    }
}
