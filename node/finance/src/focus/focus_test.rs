//! Reads the same export in the forms in which people save it.

use std::collections::BTreeMap;
use std::io::Write as _;

use flate2::Compression;
use flate2::write::GzEncoder;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::numbers::Decimals;
use super::*;
use crate::reconcile::invoice::{InvoiceLine, Item};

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
    read_with(parts, |_| {})
}

fn read_with(parts: &[Vec<u8>], change: impl FnOnce(&mut Options)) -> Result<Vec<Export>, String> {
    let mut options = Options { month: None, rates: Rates::new(), amortizes: true };
    change(&mut options);
    let directory = tempfile::tempdir().unwrap();
    for (part, number) in parts.iter().zip(0..) {
        std::fs::write(directory.path().join(format!("part-{number}.csv")), part).unwrap();
    }
    std::fs::write(directory.path().join("manifest.json"), "{}").unwrap();
    read(&[directory.path().to_owned(), directory.path().join("part-0.csv")], &options)
}

/// The values of the columns in `HEADER` that a test does not set.
const VALUES: [&str; 9] = [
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

/// Reads a file with one row for each list of columns and values.
pub(super) fn read_rows(
    rows: &[&[(&str, &str)]],
    change: impl FnOnce(&mut Options),
) -> Result<Vec<Export>, String> {
    let names: BTreeSet<&str> = rows.iter().copied().flatten().map(|(name, _)| *name).chain(HEADER).collect();
    let mut writer = csv::Writer::from_writer(Vec::new());
    writer.write_record(&names).unwrap();
    for row in rows {
        let values: BTreeMap<_, _> = HEADER.into_iter().zip(VALUES).chain(row.iter().copied()).collect();
        writer.write_record(names.iter().map(|name| values.get(name).copied().unwrap_or_default())).unwrap();
    }
    read_with(&[writer.into_inner().unwrap()], change)
}

pub(super) fn only_line(row: &[(&str, &str)]) -> InvoiceLine {
    let [line] = read_rows(&[row], |_| {}).unwrap().remove(0).invoice.lines.try_into().unwrap();
    line
}

fn one_row(changes: &[(&str, &str)]) -> Result<Vec<Export>, String> {
    let value = |(name, value)| {
        changes.iter().find(|(changed, _)| *changed == name).map_or(value, |(_, value)| *value)
    };
    let row: Vec<_> = HEADER.into_iter().zip(VALUES).map(value).collect();
    read_parts(&[format!("{}\n{}\n", HEADER.join(","), row.join(",")).into_bytes()])
}

fn save(rng: &mut StdRng, rows: &[(Day, u32)]) -> Vec<u8> {
    let separator = [",", ";", "\t", "|"][rng.random_range(0..4)];
    let spelling = rng.random_range(0..10);
    let date = |day: Day| match spelling {
        0 => format!("2026-11-{day:02}T00:00:00.000Z"),
        1 => format!("2026-11-{day:02} 00:00:00 UTC"),
        2 => format!("2026-11-{day:02}T09:00+09:00"),
        3 => format!("11/{day}/2026 12:00:00 AM"),
        4 => format!("{day:02}/11/26"),
        5 => format!("{day:02}.11.2026 00:00"),
        6 => format!("{day}-Nov-26"),
        7 => format!("\"Nov {day}, 2026 3:00 PM\""),
        8 => (46_326 + day).to_string(),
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
    if rng.random() {
        let cents: u32 = rows.iter().map(|(_, cents)| cents + 900).sum();
        let label = ["Total", ""][rng.random_range(0..2)];
        lines.push(
            [label, "", "", "", "", "", "", &format!("{}{point}{:02}", cents / 100, cents % 100), ""]
                .join(separator),
        );
    }
    let starts =
        [String::new(), format!("sep={separator}\n"), "BilledCost, November; all teams\n\n".to_owned()];
    let start = starts[rng.random_range(0..3)].clone();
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
        let Invoice { lines, notes, .. } = &exports[0].invoice;
        assert_eq!(
            (exports[0].vendors(), lines.len(), notes),
            (vec!["azure"], 2 * expected.len(), &Vec::new())
        );
        let excluded: i64 = lines.iter().filter(|line| line.is_excluded).map(|line| line.nano_usd).sum();
        assert_eq!(excluded, 12 * 9_000_000_000, "seed {seed}");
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
            "row 2: the cost is in EUR, and not also in USD; pass --rate EUR=RATE",
        ),
        (&[("BilledCost", "n/a")], "row 2: BilledCost: expected an amount, got `n/a`"),
        (&[("BilledCost", "1,5")], "row 2: expected 9 fields, as in the header, got 10"),
        (&[("ChargePeriodStart", "soon")], "ChargePeriodStart: expected a date"),
        (&[("ChargePeriodStart", "3/4/2026"), ("BillingPeriodStart", "")], "day and month can be told apart"),
        (&[("ChargePeriodStart", "")], "ChargePeriodStart: expected a date"),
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
        ("0.5", "2.50-", Some(-2.5)),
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
        ("Azure OpenAI,0.5,1K Tokens,,,0.002",             "the same with the size in the unit"),
        ("Claude (Amazon Bedrock Edition),0.5,Units,,,",    "no token costs two dollars"),
        ("Claude (Amazon Bedrock Edition),500000,Units,,,", "the price is that of single tokens"),
    ];
    for (row, why) in rows {
        let text = format!("{header}\n2026-11-03,Cloud,USD,Input Tokens,1,{row}\n");
        let exports = read_parts(&[text.into_bytes()]).unwrap();
        assert_eq!(exports[0].invoice.lines[0].tokens, 500_000, "{why}");
    }
}

#[test]
fn a_count_that_contradicts_the_cost_is_dropped() {
    let invoice = |price| read_rows(&[&[("ListUnitPrice", price)]], |_| {}).unwrap().remove(0).invoice;
    assert_eq!(invoice("1.5").lines[0].tokens, 2_000, "half price is a discount");
    let Invoice { lines, notes, .. } = invoice("750");
    assert_eq!((lines[0].tokens, lines[0].nano_usd), (0, 1_500_000_000));
    assert!(notes[0].contains("the quantity contradicts the cost"), "{notes:?}");
}

#[test]
fn rows_belong_to_their_billing_period() {
    for [start, end, last, corrected, next] in [
        [
            "2026-11-01T08:00:00Z",
            "2026-12-01T08:00:00Z",
            "2026-12-01T03:00:00Z",
            "2026-10-05",
            "2026-12-01T09:00:00Z",
        ],
        ["11/1/2026 8:00", "12/1/2026 8:00", "12/1/2026 3:00 AM", "10/5/2026", "12/1/2026 9:00"],
    ] {
        let row = |at, cost| {
            [
                ("BillingPeriodStart", start),
                ("BillingPeriodEnd", end),
                ("ChargePeriodStart", at),
                ("BilledCost", cost),
            ]
        };
        let december = [("BillingPeriodStart", end), ("ChargePeriodStart", next)];
        let rows = [&row(last, "40")[..], &row(corrected, "-3"), &december];
        let export = read_rows(&rows, |options| options.month = Some(FIRST_DAY)).unwrap().remove(0);
        let lines: Vec<_> =
            export.invoice.lines.iter().map(|line| (line.day, line.item, line.corrects)).collect();
        assert_eq!(
            lines,
            [(FIRST_DAY, Item::Fee, Some(FIRST_DAY - 27)), (FIRST_DAY + 30, Item::Input, None)]
        );
        assert_eq!(export.days, [FIRST_DAY, FIRST_DAY + 31]);
        assert_eq!(export.invoice.hours, Some([FIRST_DAY * 24 + 8, (FIRST_DAY + 30) * 24 + 8]));

        let error = read_rows(&rows, |options| options.month = Some(FIRST_DAY - 31)).unwrap_err();
        assert!(error.ends_with("only other billing periods: 2026-11, 2026-12"), "{error}");
    }
}

#[test]
fn another_currency_is_converted_by_the_export_or_by_a_stated_rate() {
    #[rustfmt::skip]
    let rows: [(&[_], _); 4] = [
        (&[("x_BilledCostInUsd", "1.8")],                                  1_800),
        (&[("x_BilledCostInUsd", "0"), ("x_BillingExchangeRate", "0.75")], 2_000),
        (&[("x_BillingExchangeRate", "1"), ("PricingCurrency", "EUR")],    1_650),
        (&[],                                                              1_650),
    ];
    for (columns, milli_usd) in rows {
        let row = [columns, &[("BillingCurrency", "EUR")]].concat();
        let with_rate = |options: &mut Options| options.rates = [("eur".parse().unwrap(), 1.1)].into();
        let invoice = read_rows(&[&row], with_rate).unwrap().remove(0).invoice;
        let InvoiceLine { nano_usd, billed, .. } = &invoice.lines[0];
        assert_eq!(
            (*nano_usd, billed.as_ref().unwrap().micros),
            (milli_usd * 1_000_000, 1_500_000),
            "{columns:?}"
        );
        assert_eq!(invoice.has_stated_rate, milli_usd == 1_650);
    }
}

#[test]
fn a_reservation_is_amortized_and_the_rows_still_add_up() {
    let row = |category, billed, effective| {
        [
            ("ChargeDescription", "Provisioned"),
            ("ChargeCategory", category),
            ("BilledCost", billed),
            ("EffectiveCost", effective),
        ]
    };
    for (amortizes, expected) in [(true, [100, 1_100]), (false, [1_200, 0])] {
        let rows = [&row("Purchase", "1200", "0")[..], &row("Usage", "0", "100")];
        let lines =
            read_rows(&rows, |options| options.amortizes = amortizes).unwrap().remove(0).invoice.lines;
        let sum = |is_excluded| {
            lines.iter().filter(|line| line.is_excluded == is_excluded).map(|line| line.nano_usd).sum::<i64>()
        };
        assert_eq!([sum(false), sum(true)], expected.map(|usd| usd * 1_000_000_000));
    }
}

#[test]
fn a_wrong_total_and_a_remark_are_noted() {
    let text = format!("{}\n{}\nTotal,,,,,,,9.5\nExported by Ann\n", HEADER.join(","), VALUES.join(","));
    let Invoice { lines, notes, .. } = read_parts(&[text.into_bytes()]).unwrap().remove(0).invoice;
    assert_eq!(lines.len(), 1);
    assert_eq!(
        notes,
        [
            "row 3: it states a total of 9.5, but the rows before it add up to 1.50",
            "row 4: it is not a charge, and was skipped"
        ]
    );
}

#[test]
fn edited_names_stay_one_provider_and_one_charge() {
    let typed = [("ProviderName", "Microsoft"), ("ChargeDescription", "Azure OpenAI - o7 Inp")];
    let edited = [("ProviderName", "MICROSOFT."), ("ChargeDescription", "Azure\u{a0}OpenAI \u{2013} o7 Inp")];
    let [export] = read_rows(&[&typed, &edited], |_| {}).unwrap().try_into().unwrap();
    let lines: Vec<_> = export.invoice.lines.iter().map(|line| line.nano_usd).collect();
    assert_eq!((export.provider.as_str(), lines), ("Microsoft", vec![3_000_000_000]));
}

#[test]
fn an_amount_that_may_be_a_thousand_times_larger_is_not_guessed_silently() {
    let read = |currency: &str, costs: &[&str]| {
        let rows: Vec<_> =
            costs.iter().map(|cost| [("BillingCurrency", currency), ("BilledCost", *cost)]).collect();
        let rows: Vec<&[_]> = rows.iter().map(|row| &row[..]).collect();
        let with_rate = |options: &mut Options| options.rates = [("EUR".parse().unwrap(), 1.0)].into();
        let invoice = read_rows(&rows, with_rate)?.remove(0).invoice;
        Ok::<_, String>((invoice.lines[0].nano_usd / 1_000_000, invoice.notes.concat().contains("two ways")))
    };
    assert!(read("EUR", &["9,000"]).unwrap_err().contains("can be read in two ways"));
    assert!(read("EUR", &["9,000", "0,125"]).unwrap_err().contains("another decimal separator"));
    assert_eq!(read("EUR", &["0,125", "9,000"]), Ok((9_125, false)));
    assert_eq!(read("EUR", &["9,000", "0.5"]), Ok((9_000_500, false)));
    assert_eq!(read("EUR", &["9.000"]), Ok((9_000, false)));
    assert_eq!(read("USD", &["9,000"]), Ok((9_000_000, true)));
}

#[test]
fn an_invoice_can_be_reduced_to_the_fields_of_version_0_2_0() {
    let marketplace = [
        ("ProviderName", "Microsoft"),
        ("ChargeDescription", "claude-consumption-units"),
        ("ChargeClass", "Correction"),
        ("BillingPeriodEnd", "2026-12-01"),
        ("BillingCurrency", "EUR"),
    ];
    let storage = [
        ("ProviderName", "Microsoft"),
        ("ServiceName", "Storage"),
        ("ChargeDescription", "Hot"),
        ("BillingPeriodEnd", "2026-12-01"),
    ];
    let with_rate = |options: &mut Options| options.rates = [("EUR".parse().unwrap(), 1.0)].into();
    let mut invoice = read_rows(&[&marketplace, &storage], with_rate).unwrap().remove(0).invoice;
    invoice.drop_newer_fields();

    let json = serde_json::to_value(&invoice).unwrap();
    let fields =
        |object: &serde_json::Value| object.as_object().unwrap().keys().cloned().collect::<BTreeSet<_>>();
    let names = |names: &str| names.split(' ').map(str::to_owned).collect::<BTreeSet<_>>();
    assert_eq!(fields(&json), names("lines keys open_from is_skewed notes"));
    assert_eq!(invoice.lines.len(), 1);
    assert_eq!(
        fields(&json["lines"][0]),
        names("day model is_description key item tokens requests nano_usd")
    );
    assert_eq!(fields(&json["keys"]["(Marketplace)"]), names("name identity"));
}
