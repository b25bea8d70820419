//! A table, its segment and the segment's summary return the same query results.

use tollgate_ratelimit::quota_state::rows::{Change, Retention, Rows};
use tollgate_ratelimit::{Row, RowKey, Usage};

use super::*;
use crate::counters::Counters;
use crate::query::*;

const ROWS: u32 = 18_000;
const PROVISIONAL_TAGS: &str = r#"{"app":"mail","tollgate.price":"provisional"}"#;

fn filter(name: &str, pattern: &str) -> Filter {
    Filter { field: Field::parse(name).unwrap(), pattern: pattern.to_owned() }
}

/// Returns a row and a change in which every counter has a different value.
fn sample_counters() -> (Row, Change) {
    let usage = |from| Usage {
        input: from,
        cached_input: from + 1,
        cache_creation_input: from + 2,
        output: from + 3,
        reasoning: from + 4,
        total: from + 5,
    };
    let row = Row {
        requests: 1,
        estimated_requests: 2,
        usage: usage(10),
        estimated_usage: usage(20),
        unknown_requests: 3,
        unknown_usage: usage(30),
        cost_nano_usd: 4,
        prices: 0,
        saved: tollgate_ratelimit::Savings { requests: 1, tokens: 5, cost_nano_usd: 6 },
    };
    (row, Change { requests: -1, input: -2, output: -3, total: -4, cost_nano_usd: -5 })
}

fn table() -> Rows {
    let mut rows = Rows::default();
    let (row, change) = sample_counters();
    let old = RowKey { consumer: "anonymous".into(), model: "m".into(), backend: "a/b".into(), hour: 5 };
    rows.add(&old, &row);
    rows.change(&old, &change);
    rows.roll_up(30, Retention::default());
    rows.archive();
    for at in 0..ROWS {
        let user = format!("u{at}");
        let team = format!("t{}", at % 3);
        let consumer = format!("{}/{user}", if at < 17_000 { "a" } else { "b" });
        let tags = match at % 6 {
            0 | 2 | 4 => r#"{"app":"env","env":"prod"}"#,
            1 => PROVISIONAL_TAGS,
            3 => r#"{"app":"tollgate.price","provisional":"provisional"}"#,
            _ => "",
        };
        let texts = [
            &consumer,
            "k",
            &user,
            "",
            "o",
            &team,
            "m",
            "a/b",
            "s",
            "a/r",
            "eu",
            tags,
            "x:key-1234",
            "s-1",
            "provider",
        ];
        rows.add(&RowKey::detailed(&texts, 720 + at % 48), &row);
    }
    rows
}

#[test]
fn counters_round_trip() {
    let (row, change) = sample_counters();
    let flat = Counters::from_row(&row, &change);
    assert_eq!((flat.row(), flat.change()), (row, change));
}

#[test]
fn segment_queries_match_table_queries() {
    let rows = table();
    let no_consumers = Consumers::default();
    let data = tempfile::tempdir().unwrap();
    let (segment, bytes) = segment::write(&rows, 0, &no_consumers).unwrap();
    let directory = Directory::within(data.path());
    directory.offer(segment.digest, &bytes).unwrap();
    directory.commit(segment.digest).unwrap();
    let entries = rows.entries(&mut Cursor::default(), usize::MAX);
    #[rustfmt::skip]
    let cases = [
        ("model",    "*",         "tags",     ROWS + 1),
        ("consumer", "u9",        "team",     1),
        ("consumer", "u17500",    "user",     1),
        ("consumer", "a/u17500",  "user",     0),
        ("consumer", "b/*",       "team",     1_000),
        ("consumer", "a*",        "team",     1),
        ("user",     "u12345",    "consumer", 1),
        ("user",     "",          "consumer", 1),
        ("team",     "t1",        "tag:env",  ROWS / 3),
        ("tag:env",  "prod",      "team",     ROWS / 2),
        ("backend",  "b",         "key",      ROWS + 1),
    ];
    let periods = [Some(Period::Hour), Some(Period::Day), None].into_iter().cycle();
    for ((name, pattern, by, requests), period) in cases.into_iter().zip(periods) {
        let query = Query {
            filters: vec![filter(name, pattern)],
            group_by: vec![Field::parse(by).unwrap()],
            period,
            ..Query::default()
        };
        let mut of_table = Sums::new(&query);
        let mut of_segment = Sums::new(&query);
        of_table.add(&entries, &no_consumers);
        query.add_segment(&directory, &segment, &mut of_segment).unwrap();
        let lines: Vec<Line> = of_segment.lines().collect();
        assert_eq!(lines, of_table.lines().collect::<Vec<_>>(), "{name}={pattern}");
        let provisional: u64 = lines.iter().map(|line| line.counters.provisional_requests()).sum();
        assert!(requests <= ROWS || provisional == u64::from(ROWS / 6), "{name}={pattern}: {provisional}");
        assert_eq!(
            lines.iter().map(|line| line.counters.row().requests).sum::<u64>(),
            u64::from(requests),
            "{name}={pattern}"
        );
    }
}

#[test]
fn rollup_queries_match_segment_queries() {
    let data = tempfile::tempdir().unwrap();
    let directory = Directory::within(data.path());
    // January 1970 has 744 hours. One consumer has half of the rows, for many end users.
    let segments = [2, 100, 300, 700, 735, 800].map(|hour| {
        let mut rows = Rows::default();
        rows.archive();
        for at in hour..hour + 4_000 {
            let user = format!("u{}", at / 4);
            let model = format!("m{}", at % 3);
            let (consumer, end_user) = if at % 2 == 0 { (&*user, "") } else { ("u5", &*user) };
            let tags = if at % 7 == 0 { PROVISIONAL_TAGS } else { "" };
            let texts = [
                consumer,
                "k",
                "",
                end_user,
                "o",
                "t",
                &model,
                "a/b",
                "s",
                "a/r",
                "eu",
                tags,
                "x:key-1234",
                "s-1",
                "provider",
            ];
            rows.add(&RowKey::detailed(&texts, hour + at % 5), &sample_counters().0);
        }
        let (segment, bytes) = segment::write(&rows, 0, &Consumers::default()).unwrap();
        directory.offer(segment.digest, &bytes).and_then(|()| directory.commit(segment.digest)).unwrap();
        segment
    });
    assert_eq!(rollup::expected(&segments[..4])[0].hours, (12, 12 + 28 * 24), "the month is not over");
    let rollups = rollup::expected(&segments);
    assert_eq!(rollups.iter().map(|one| one.segments.len()).collect::<Vec<_>>(), [3]);
    directory.roll_up(&rollups[0]).unwrap();
    for (hours, period, zone, is_taken) in [
        ((0, 999), None, "UTC", true),
        ((0, 999), Some(Period::Month), "Pacific/Auckland", true),
        ((0, 999), Some(Period::Day), "UTC", false),
        ((200, 999), None, "UTC", false),
    ] {
        let group_by = ["consumer", "end_user", "model"].map(|name| Field::parse(name).unwrap()).to_vec();
        let query = Query { hours, group_by, period, zone: time::zone(zone).unwrap(), ..Query::default() };
        let [with, without] = [&rollups[..], &[]].map(|rollups| {
            let mut sums = Sums::new(&query);
            query.add_files(&directory, rollups, segments.to_vec(), &mut sums).unwrap();
            sums.lines().collect::<Vec<_>>()
        });
        assert!(with == without && query.can_use_rollup(&rollups[0]) == is_taken, "{query:?}");
    }
}

#[test]
fn no_row_group_is_skipped_that_has_a_match() {
    let mut names = ["", "a", "a/", "a/a", "a/a/b", "a/ab", "a/b", "a-b/a", "ab", "b/a", "b/c"];
    names.sort_unstable();
    for pattern in names.into_iter().chain(["*", "a*", "*b", "a/*", "c"]) {
        for filter in [filter("consumer", pattern), filter("model", pattern)] {
            for group in (1..=names.len()).flat_map(|length| names.windows(length)) {
                let may = filter.may_match_range((group[0].as_bytes(), group[group.len() - 1].as_bytes()));
                assert!(may || !group.iter().any(|name| filter.matches(name)), "{filter:?} in {group:?}");
            }
        }
    }
    assert!(!filter("consumer", "z").may_match_range((b"a/b", b"a/c")));
}

/// A directory with one committed segment of 37 requests.
fn small_segment(data: &std::path::Path) -> (Directory, Segment) {
    let mut rows = Rows::default();
    rows.archive();
    rows.add(&RowKey::detailed(&["x"; _], 5), &Row { requests: 37, ..Row::default() });
    let (segment, bytes) = segment::write(&rows, 0, &Consumers::default()).unwrap();
    let directory = Directory::within(data);
    directory.offer(segment.digest, &bytes).and_then(|()| directory.commit(segment.digest)).unwrap();
    (directory, segment)
}

fn requests_by(field: &str, directory: &Directory, segment: Segment) -> Option<u64> {
    let query = Query { group_by: vec![Field::parse(field).unwrap()], ..Query::default() };
    let mut sums = Sums::new(&query);
    query.add_files(directory, &[], vec![segment], &mut sums).ok()?;
    Some(sums.lines().map(|line| line.counters.row().requests).sum())
}

/// Flips a bit wherever the file has the number of requests. Returns the original content.
fn flip_requests(path: &std::path::Path) -> Vec<u8> {
    let good = std::fs::read(path).unwrap();
    let mut bad = good.clone();
    for (at, _) in good.windows(8).enumerate().filter(|(_, bytes)| **bytes == 37_u64.to_le_bytes()) {
        bad[at + 2] ^= 4;
    }
    assert_ne!(bad, good);
    std::fs::write(path, bad).unwrap();
    good
}

#[test]
fn a_damaged_or_unverifiable_summary_is_rebuilt() {
    let data = tempfile::tempdir().unwrap();
    let (directory, segment) = small_segment(data.path());
    let summary = directory.summary(segment.digest);
    assert_eq!(requests_by("model", &directory, segment), Some(37));
    let good = flip_requests(&summary);
    assert_eq!(requests_by("model", &directory, segment), None);
    assert_eq!(requests_by("model", &directory, segment), Some(37), "the next attempt reads the volume");
    directory.commit(segment.digest).unwrap();
    assert_eq!((std::fs::read(&summary).unwrap(), directory.damaged_count()), (good.clone(), 1));

    flip_requests(&summary);
    std::fs::remove_file(summary.with_extension("sha256")).unwrap();
    assert_eq!(requests_by("model", &directory, segment), Some(37), "older versions wrote no checksum");
    directory.commit(segment.digest).unwrap();
    assert_eq!((std::fs::read(&summary).unwrap(), directory.damaged_count()), (good, 1));
}

#[test]
fn a_damaged_segment_is_kept_and_never_served() {
    let data = tempfile::tempdir().unwrap();
    let (directory, segment) = small_segment(data.path());
    let path = directory.segment(segment.digest);
    let good = flip_requests(&path);
    assert_eq!(requests_by("consumer", &directory, segment), None);
    assert!(directory.is_damaged(segment.digest) && directory.recover(segment.digest).is_err());

    std::fs::write(path.with_extension("damaged"), good).unwrap();
    directory.recover(segment.digest).and_then(|()| directory.commit(segment.digest)).unwrap();
    assert_eq!(requests_by("consumer", &directory, segment), Some(37));

    flip_requests(&path);
    assert!(
        directory.read_chunk(segment.digest, 0, usize::MAX).is_err() && directory.is_damaged(segment.digest)
    );
}
