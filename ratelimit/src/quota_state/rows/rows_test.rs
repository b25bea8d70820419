//! Usage rows: totals, size limits, queries and roll-ups.

use super::*;
use crate::test_rng::TestRng;
use crate::wire::snapshot::{Reader, Writer};

/// 2024-10-04.
const DAY: u32 = 20_000;

/// Midday of a day.
fn key(consumer: &str, model: &str, day: u32) -> RowKey {
    at(consumer, model, day * 24 + 12)
}

fn at(consumer: &str, model: &str, hour: u32) -> RowKey {
    let owned = str::to_owned;
    RowKey { consumer: owned(consumer), model: owned(model), backend: owned("default/openai"), hour }
}

/// The row of one request.
fn request(output: u64) -> Row {
    Row {
        requests: 1,
        usage: Usage { input: 1, output, total: 1 + output, ..Usage::default() },
        ..Row::default()
    }
}

fn row(requests: u64) -> Row {
    Row { requests, cost_nano_usd: requests * 10, ..Row::default() }
}

fn total(rows: &Rows) -> (u64, i64) {
    let all = rows.query(&Query::default());
    assert!(all.len() <= 1, "nothing is told apart");
    all.first().map_or((0, 0), |line| (line.row.requests, line.change.requests))
}

#[test]
fn totals_sum_settlements_and_track_estimates() {
    let mut quota_state = Rows::default();
    quota_state.add(&key("alice", "b", DAY), &request(3));
    quota_state.add(&key("alice", "a", DAY), &request(10));
    let estimated = Row { estimated_requests: 1, estimated_usage: request(5).usage, ..request(5) };
    quota_state.add(&key("alice", "a", DAY), &estimated);
    let mut other = Rows::default();
    other.add(&key("alice", "a", DAY), &request(2));
    quota_state.merge(&other);

    let rows: Vec<_> = quota_state.rows().collect();
    assert_eq!(rows.len(), 2);
    let (key, row) = &rows[0];
    assert_eq!(
        (key.model.as_str(), row.requests, row.usage.output),
        ("a", 3, 17),
        "ordered by name, not by number"
    );
    assert_eq!((row.estimated_requests, row.estimated_usage.output), (1, 5));
    assert_eq!(rows[1].1.usage.total, 4);
}

#[test]
fn unpriced_requests_differ_from_free_ones() {
    let mut quota_state = Rows::default();
    let usage = Usage { input: 1, total: 1, ..Usage::default() };
    #[rustfmt::skip]
    let rows = [
        ("free",    Row { requests: 2, usage, prices: 7, ..Row::default() },  0, "its price is nothing"),
        ("new",     Row { requests: 3, usage, ..Row::default() },             3, "nobody knows one"),
        ("counted", Row { requests: 4, ..Row::default() },                    0, "no token was spent"),
        ("priced",  Row { usage, prices: 7, ..row(5) },                       0, "it has one"),
    ];
    for (model, row, want, why) in rows {
        quota_state.add(&key("alice", model, DAY), &row);
        let query = Query { model: Some(model.to_owned()), ..Query::default() };
        assert_eq!(quota_state.query(&query)[0].unpriced_requests, want, "{why}");
    }
    assert_eq!(quota_state.query(&Query::default())[0].unpriced_requests, 3, "of all together");
}

#[test]
fn a_full_quota_state_keeps_its_totals() {
    let mut quota_state = Rows::default();
    for model in 0..MAX_ROWS + 10 {
        quota_state.add(&key("alice", &model.to_string(), DAY), &request(1));
    }
    let output: u64 = quota_state.rows().map(|(_, row)| row.usage.output).sum();
    assert_eq!(output, MAX_ROWS as u64 + 10);
    assert_eq!(quota_state.settled.len(), MAX_ROWS + 1, "one row more for all others of that hour");
    let known = quota_state.names.clone();

    // An arbitrary clock cannot make the table grow without bound either.
    for day in 0..20_000 {
        quota_state.add(&key("bob", "new", day * 100), &row(1));
    }
    assert!(quota_state.settled.len() <= MAX_ROWS + MAX_OTHER_ROWS + 9_000, "{}", quota_state.settled.len());
    assert_eq!(total(&quota_state).0, MAX_ROWS as u64 + 10 + 20_000);
    assert_eq!(quota_state.names, known, "names that no row can have are not kept");
}

#[test]
fn long_names_go_to_the_overflow_row() {
    let mut quota_state = Rows::default();
    let long = "x".repeat(256);
    quota_state.add(&key(&long, "a", DAY), &row(1));
    quota_state.add(&key(&format!("{long}x"), "a", DAY), &row(2));
    let rows: Vec<_> = quota_state.rows().map(|(key, row)| (key.consumer, row.requests)).collect();
    assert_eq!(rows, [(Rows::OTHER.to_owned(), 2), (long, 1)]);
}

#[test]
fn adjustments_are_kept_separate_from_usage() {
    let mut quota_state = Rows::default();
    quota_state.add(&key("alice", "a", DAY), &row(5));
    quota_state.change(&key("alice", "a", DAY), &Change { requests: -2, ..Change::default() });
    quota_state
        .change(&key("alice", "a", DAY), &Change { requests: 1, cost_nano_usd: -7, ..Change::default() });
    quota_state.change(&key("bob", "a", DAY), &Change { requests: 3, ..Change::default() });
    let lines = quota_state.query(&Query { group_by: vec![GroupBy::Consumer], ..Query::default() });
    let lines: Vec<_> = lines
        .iter()
        .map(|line| {
            (
                line.consumer.as_deref().unwrap(),
                line.row.requests,
                line.change.requests,
                line.change.cost_nano_usd,
            )
        })
        .collect();
    assert_eq!(lines, [("alice", 5, -1, -7), ("bob", 0, 3, 0)], "also of a row that nobody settled");
}

#[test]
#[rustfmt::skip]
fn queries_filter_and_group_by_any_column() {
    use GroupBy::{Consumer, Day, Model, Month};
    let mut quota_state = Rows::default();
    // 2024-10-04 and 05, and 2024-11-04.
    for (consumer, model, day, requests) in [
        ("bob", "a", DAY, 1), ("alice", "a", DAY, 2), ("alice", "b", DAY + 1, 4), ("alice", "a", DAY + 31, 8),
    ] {
        quota_state.add(&key(consumer, model, day), &row(requests));
    }
    let all = Query::default;
    let alice = || Query { consumer: Some("alice".to_owned()), ..all() };
    let rows: [(Query, Vec<GroupBy>, &[&str], &str); 12] = [
        (all(), vec![], &["15"], "all of it"),
        (all(), vec![Consumer], &["alice 14", "bob 1"], "ordered by name"),
        (all(), vec![Model, Consumer], &["alice a 10", "alice b 4", "bob a 1"], "always in one order"),
        (all(), vec![Day], &["2024-10-04 3", "2024-10-05 4", "2024-11-04 8"], "by day"),
        (all(), vec![Month], &["2024-10 7", "2024-11 8"], "by month"),
        (all(), vec![Month, Day], &["2024-10-04 3", "2024-10-05 4", "2024-11-04 8"], "the finer one"),
        (alice(), vec![], &["14"], "hers"),
        (Query { model: Some("a".to_owned()), ..alice() }, vec![Month], &["2024-10 2", "2024-11 8"], "hers, of one model"),
        (Query { backend: Some("none".to_owned()), ..all() }, vec![], &[], "a name that no row has"),
        (Query { since_hour: (DAY + 1) * 24, ..all() }, vec![], &["12"], "from a day on"),
        (Query { until_hour: Some((DAY + 1) * 24), ..all() }, vec![], &["3"], "up to a day, without it"),
        (Query { since_hour: (DAY + 1) * 24, until_hour: Some((DAY + 1) * 24), ..all() }, vec![], &[], "no day"),
    ];
    for (query, group_by, want, why) in rows {
        let lines = quota_state.query(&Query { group_by, ..query });
        assert_eq!(shown(&lines), want, "{why}");
    }
}

fn shown(lines: &[Line]) -> Vec<String> {
    let mut shown = Vec::new();
    for line in lines {
        let names = [&line.consumer, &line.model, &line.backend].into_iter().flatten().cloned();
        let term = line.term.map(|term| term.to_string());
        let coarse = line.coarse.then(|| "coarse".to_owned());
        let parts: Vec<_> = names.chain(term).chain([line.row.requests.to_string()]).chain(coarse).collect();
        shown.push(parts.join(" "));
    }
    shown
}

#[test]
#[rustfmt::skip]
fn old_rows_fold_into_whole_months_and_years() {
    let mut quota_state = Rows::default();
    // 2023-12-31, 2024-01-01, 2024-01-31, 2024-02-01, 2024-10-04.
    for (day, requests) in [(19_722, 1), (19_723, 2), (19_753, 4), (19_754, 8), (DAY, 16)] {
        quota_state.add(&key("alice", "a", day), &row(requests));
    }
    quota_state.change(&key("alice", "a", 19_753), &Change { requests: -3, ..Change::default() });
    let retention = Retention { days_of_hours: 0, keep_days: 30, keep_months: 3 };
    let rows: [(u32, &[&str], &str); 7] = [
        // today, by day, why
        (19_752, &["2023-12-31 1", "2024-01-01 2", "2024-01-31 4", "2024-02-01 8", "2024-10-04 16"], "December ended 29 days ago"),
        (19_753, &["2023-12 1 coarse", "2024-01-01 2", "2024-01-31 4", "2024-02-01 8", "2024-10-04 16"], "and now 30"),
        (19_783, &["2023-12 1 coarse", "2024-01-01 2", "2024-01-31 4", "2024-02-01 8", "2024-10-04 16"], "a month folds as a whole"),
        (19_784, &["2023-12 1 coarse", "2024-01 6 coarse", "2024-02-01 8", "2024-10-04 16"], "30 days after its last one"),
        (19_813, &["2023-12 1 coarse", "2024-01 6 coarse", "2024-02 8 coarse", "2024-10-04 16"], "March has not ended for long, February has"),
        (19_814, &["2023 1 coarse", "2024-01 6 coarse", "2024-02 8 coarse", "2024-10-04 16"], "April 1st: 2023 ended three months ago"),
        (u32::MAX, &["2023 1 coarse", "2024 30 coarse"], "in the end, years"),
    ];
    for (today, want, why) in rows {
        quota_state.roll_up(today, retention);
        assert_eq!(shown(&quota_state.query(&Query { group_by: vec![GroupBy::Day], ..Query::default() })), want, "{why}");
        assert_eq!(total(&quota_state), (31, -3), "nothing is lost: {why}");
    }
}

#[test]
#[rustfmt::skip]
fn lines_wider_than_the_query_are_marked_coarse() {
    let mut quota_state = Rows::default();
    // 2024-01-10, folded into its month, and 2024-10-04.
    quota_state.add(&key("alice", "a", 19_732), &row(1));
    quota_state.add(&key("alice", "a", DAY), &row(2));
    quota_state.roll_up(DAY, Retention { days_of_hours: 0, keep_days: 30, keep_months: 100 });
    let range_query = |since_day: u32, until_day: u32, group_by: &[GroupBy]| Query {
        since_hour: since_day * 24,
        until_hour: Some(until_day.saturating_mul(24)),
        group_by: group_by.to_vec(),
        ..Query::default()
    };
    let rows: [(Query, &[&str], &str); 7] = [
        (range_query(19_723, 19_754, &[]),                &["1"],                         "exactly its month"),
        (range_query(0, u32::MAX, &[]),                   &["3"],                         "around it"),
        (range_query(19_724, 19_754, &[]),                &["1 coarse"],                  "begins within it"),
        (range_query(19_723, 19_753, &[]),                &["1 coarse"],                  "ends within it"),
        (range_query(19_754, u32::MAX, &[]),              &["2"],                         "after it"),
        (range_query(0, u32::MAX, &[GroupBy::Month]),     &["2024-01 1", "2024-10 2"],    "months are fine enough"),
        (range_query(0, u32::MAX, &[GroupBy::Day]),       &["2024-01 1 coarse", "2024-10-04 2"], "days are not"),
    ];
    for (query, want, why) in rows {
        assert_eq!(shown(&quota_state.query(&query)), want, "{why}");
    }
    quota_state.add(&key("alice", "a", 19_732), &row(4));
    let january = range_query(19_723, 19_754, &[GroupBy::Day]);
    assert_eq!(shown(&quota_state.query(&january)), ["2024-01 1 coarse", "2024-01-10 4"], "a late settlement is an hour again");
    quota_state.roll_up(DAY, Retention { days_of_hours: 0, keep_days: 30, keep_months: 100 });
    assert_eq!(shown(&quota_state.query(&january)).len(), 2, "once a day is enough");
    quota_state.roll_up(DAY + 1, Retention { days_of_hours: 0, keep_days: 30, keep_months: 100 });
    assert_eq!(shown(&quota_state.query(&january)), ["2024-01 5 coarse"], "until it folds too");
}

#[test]
#[rustfmt::skip]
fn hourly_rows_are_kept_until_roll_up() {
    use GroupBy::{Day, Hour};
    let hour = |of_day: u32| DAY * 24 + of_day;
    let mut quota_state = Rows::default();
    for (hour, requests) in [(hour(0), 1), (hour(23), 2), (hour(24), 4)] {
        quota_state.add(&at("alice", "a", hour), &row(requests));
    }
    let range_query = |since_hour, until_hour, by: &[GroupBy]| Query {
        since_hour, until_hour: Some(until_hour), group_by: by.to_vec(), ..Query::default()
    };
    let whole: &[&str] = &["2024-10-04T00:00Z 1", "2024-10-04T23:00Z 2", "2024-10-05T00:00Z 4"];
    let rows: [(u32, Query, &[&str], &str); 8] = [
        // today, what is asked, the answer, why
        (DAY,      range_query(0, u32::MAX, &[Hour]),            whole,                                    "by hour"),
        (DAY,      range_query(0, u32::MAX, &[Day, Hour]),       whole,                                    "the finer one"),
        (DAY,      range_query(0, u32::MAX, &[Day]),             &["2024-10-04 3", "2024-10-05 4"],        "hours make days"),
        (DAY,      range_query(hour(1), hour(24), &[]),          &["2"],                                   "a part of a day"),
        (DAY + 7,  range_query(0, u32::MAX, &[Hour]),            whole,                                    "it ended six days ago"),
        (DAY + 8,  range_query(0, u32::MAX, &[Hour]),            &["2024-10-04 3 coarse", "2024-10-05T00:00Z 4"], "and now seven"),
        (DAY + 8,  range_query(hour(1), hour(24), &[]),          &["3 coarse"],                            "more hours than asked for"),
        (DAY + 9,  range_query(0, u32::MAX, &[Hour]),            &["2024-10-04 3 coarse", "2024-10-05 4 coarse"], "a day later the next"),
    ];
    for (today, query, want, why) in rows {
        quota_state.roll_up(today, Retention::default());
        assert_eq!(shown(&quota_state.query(&query)), want, "{why}");
    }
}

#[test]
fn a_crowded_table_keeps_only_todays_hours() {
    let mut quota_state = Rows::default();
    for model in 0..=u32::try_from(MAX_ROWS / 2).unwrap() / 2 {
        for hour in [11, 12] {
            quota_state.add(&at("alice", &model.to_string(), DAY * 24 + hour), &row(1));
        }
    }
    let crowded = quota_state.settled.len();
    quota_state.roll_up(DAY, Retention::default());
    assert_eq!(quota_state.settled.len(), crowded, "today is not over");
    quota_state.roll_up(DAY + 1, Retention::default());
    assert_eq!(quota_state.settled.len(), crowded / 2, "two hours a row");
    assert_eq!(total(&quota_state).0, crowded as u64);
}

#[test]
fn yearly_roll_up_respects_day_retention() {
    let mut quota_state = Rows::default();
    quota_state.add(&key("alice", "a", 19_722), &row(1)); // 2023-12-31
    let by_day = Query { group_by: vec![GroupBy::Day], ..Query::default() };
    for (today, want) in [(19_782, "2023-12-31 1"), (19_783, "2023 1 coarse")] {
        quota_state.roll_up(today, Retention { days_of_hours: 0, keep_days: 60, keep_months: 0 });
        assert_eq!(shown(&quota_state.query(&by_day)), [want]);
    }
}

/// Totals by name are the same with and without roll-ups, for any rows and any roll-up times.
#[test]
fn folding_never_changes_a_total() {
    let mut rng = TestRng(5);
    for round in 0..40 {
        let mut folded = Rows::default();
        let mut plain = Rows::default();
        let mut today = DAY;
        for _ in 0..150 {
            today += u32::try_from(rng.below(40)).unwrap();
            let day = today - u32::try_from(rng.below(900)).unwrap();
            let key = key(["alice", "bob"][usize::from(rng.below(2) == 0)], &rng.below(3).to_string(), day);
            let change = Change { requests: 3 - i64::try_from(rng.below(7)).unwrap(), ..Change::default() };
            let row = row(rng.below(100));
            for quota_state in [&mut folded, &mut plain] {
                quota_state.add(&key, &row);
                quota_state.change(&key, &change);
            }
            let retention = Retention {
                days_of_hours: u32::try_from(rng.below(9)).unwrap(),
                keep_days: u32::try_from(rng.below(200)).unwrap(),
                keep_months: u32::try_from(rng.below(30)).unwrap(),
            };
            folded.roll_up(today, retention);
        }
        let by =
            Query { group_by: vec![GroupBy::Consumer, GroupBy::Model, GroupBy::Backend], ..Query::default() };
        let sums = |quota_state: &Rows| -> Vec<Line> {
            quota_state.query(&by).into_iter().map(|line| Line { last: None, ..line }).collect()
        };
        assert_eq!(sums(&folded), sums(&plain), "round {round}");
        assert!(folded.settled.len() < plain.settled.len(), "round {round}: and something was folded");
    }
}

#[test]
fn a_table_is_written_and_read_again_byte_for_byte() {
    let mut quota_state = Rows::default();
    for n in 0..50 {
        quota_state.add(&key("alice", &n.to_string(), DAY - n * 20), &row(u64::from(n)));
    }
    quota_state.change(&key("bob", "a", DAY), &Change { requests: -2, ..Change::default() });
    quota_state.roll_up(DAY, Retention { days_of_hours: 0, keep_days: 30, keep_months: 6 });
    let bytes = written(&quota_state);
    let mut again = Rows::default();
    let mut reader = Reader::begin(bytes.as_slice()).unwrap();
    while let Some(chunk) = reader.chunk().unwrap() {
        again.restore(&chunk).unwrap();
    }
    assert_eq!(again, quota_state);
    assert_eq!(written(&again), bytes);
    // Names get the same numbers afterwards as in a table that was never written.
    for table in [&mut again, &mut quota_state] {
        table.add(&key("carol", "new", DAY), &row(1));
    }
    assert_eq!(written(&again), written(&quota_state));
}

fn written(rows: &Rows) -> Vec<u8> {
    let mut writer = Writer::begin([0; 16], Vec::new()).unwrap();
    rows.write(&mut writer).unwrap();
    writer.finish().unwrap()
}

#[test]
fn queries_can_group_by_key() {
    let by = |consumer: &str, key: Option<&str>, day: u32| key_of(&RowKey::caller(consumer, key), day);
    let mut quota_state = Rows::default();
    for (key, requests) in [
        (by("alice", None, DAY), 1), // Written by a version without key names.
        (by("alice", Some("laptop"), DAY), 10),
        (by("alice", Some("laptop"), DAY + 1), 20),
        (by("alice", Some("phone"), DAY), 100),
        (by("alicia", Some("laptop"), DAY), 1_000),
    ] {
        quota_state.add(&key, &row(requests));
    }
    let lines = |consumer: Option<&str>, group_by: &[GroupBy]| -> Vec<(String, String, u64)> {
        let consumer = consumer.map(str::to_owned);
        let group_by = group_by.to_vec();
        let lines = quota_state.query(&Query { consumer, group_by, ..Query::default() });
        let text = |text: Option<String>| text.unwrap_or_else(|| "all".to_owned());
        lines.into_iter().map(|line| (text(line.consumer), text(line.key), line.row.requests)).collect()
    };
    let line = |consumer: &str, key: &str, requests| (consumer.to_owned(), key.to_owned(), requests);
    assert_eq!(lines(None, &[GroupBy::Consumer]), [line("alice", "all", 131), line("alicia", "all", 1_000)]);
    let of_alice = [line("alice", "", 1), line("alice", "laptop", 30), line("alice", "phone", 100)];
    assert_eq!(lines(Some("alice"), &[GroupBy::Key]), of_alice);
    assert_eq!(lines(Some("laptop"), &[GroupBy::Key]), []);
    let by_key = quota_state.query(&Query { group_by: vec![GroupBy::Key], ..Query::default() });
    let last = by_key.iter().map(|line| line.last.map(|term| term.first_hour / 24));
    assert_eq!(last.collect::<Vec<_>>(), [DAY, DAY + 1, DAY, DAY].map(Some), "when each was last used");
}

#[test]
fn incremental_scan_matches_full_query() {
    let mut quota_state = Rows::default();
    let by = |consumer: u32, day| key_of(&RowKey::caller(&format!("c{consumer}"), Some("k")), day);
    for consumer in 0..100 {
        quota_state.add(&by(consumer, DAY), &row(1));
        quota_state.add(&by(consumer, DAY + 1), &row(10));
        quota_state.change(&by(consumer, DAY), &Change { requests: 5, ..Change::default() });
    }
    let query = Query { group_by: vec![GroupBy::Consumer, GroupBy::Model], ..Query::default() };
    let before = quota_state.query(&query);
    for max in [1, 7, 100, 1_000] {
        let mut cursor = Cursor::default();
        let pages = std::iter::repeat_with(|| quota_state.entries(&mut cursor, max));
        let pages: Vec<_> = pages.take_while(|page| !page.is_empty()).collect();
        assert_eq!(query.sum(&pages.concat()), before, "{max} at once");
        assert!(pages.len() >= 200 / max, "{} looks at {max}", pages.len());
    }
    // Rows added during the scan may or may not appear. Existing rows appear exactly once, even across a roll-up,
    // after which a reader starts again.
    let mut cursor = Cursor::default();
    let mut entries = Vec::new();
    for step in 0..50 {
        entries.extend(quota_state.entries(&mut cursor, 10));
        let rolled_up_on = quota_state.rolled_up_on();
        quota_state.add(&by(1_000 + step, DAY), &row(1));
        if step == 15 {
            quota_state.roll_up(DAY + 1_000, Retention::default());
        }
        if quota_state.rolled_up_on() != rolled_up_on {
            cursor = Cursor::default();
            entries = Vec::new();
        }
    }
    let lines = query.sum(&entries);
    let old = lines.iter().filter(|line| line.consumer.as_ref().is_some_and(|name| name.len() <= 3));
    let old: Vec<_> = old.map(|line| (line.row.requests, line.change.requests)).collect();
    assert_eq!(old, vec![(11, 5); 100]);
}

fn key_of(consumer: &str, day: u32) -> RowKey {
    key(consumer, "m", day)
}
