//! The log against a plain list, its limits, damaged files and its stored form.

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tollgate_ratelimit::time::{DAY_MS, HOUR_MS};

use super::*;
use crate::pseudonym::Person;

type Wanted = fn(&Request<'_>) -> bool;

const LIMITS: Limits = Limits { retention_ms: 30 * DAY_MS, max_bytes: 1 << 30 };

fn request(number: u64, time_ms: u64) -> Request<'static> {
    Request {
        time_ms,
        request_id: format!("req_{number}").into(),
        upstream_request_id: format!("up_{number}").into(),
        consumer: format!("default/c{}", number % 7).into(),
        user: format!("u{}", number % 7).into(),
        team: format!("t{}", number % 3).into(),
        status: if number.is_multiple_of(11) { 503 } else { 200 },
        kind: if number.is_multiple_of(11) { "refused" } else { "" }.into(),
        ..Request::default()
    }
}

fn by(filters: &[(&str, &str)]) -> Search {
    let filters = filters.iter().map(|(name, pattern)| ((*name).to_owned(), (*pattern).to_owned())).collect();
    Search { filters, limit: 97, ..Search::default() }
}

/// Follows the pages to the last.
fn all(log: &RequestLog, mut search: Search, now_ms: u64) -> Vec<Request<'static>> {
    let mut all = Vec::new();
    loop {
        let Found { requests, more, .. } = log.search(&search, now_ms);
        search.before = requests.last().map(|last| (last.time_ms, last.request_id.to_string()));
        all.extend(requests);
        if !more {
            return all;
        }
    }
}

#[test]
fn searches_find_what_a_list_would_across_sealed_files_and_restarts() {
    let data = tempfile::tempdir().unwrap();
    let mut rng = StdRng::seed_from_u64(1);
    let mut list = Vec::new();
    for round in 0..4 {
        let log = RequestLog::new(data.path(), LIMITS);
        for number in 700 * round..700 * (round + 1) {
            // Times repeat, and overlap between rounds, as after a step of the clock.
            list.push(request(number, 100 * round + rng.random_range(0..150)));
            log.record(list.last().unwrap());
        }
        log.write(round).unwrap();
        if round < 3 {
            log.write(HOUR_MS + round).unwrap();
        }
    }
    list.sort_by(|one, other| (other.time_ms, &other.request_id).cmp(&(one.time_ms, &one.request_id)));
    let log = RequestLog::new(data.path(), LIMITS);
    let id = |id: &str| Search { id: Some(id.to_owned()), ..by(&[]) };
    let rows: [(Search, Wanted); 9] = [
        (by(&[]), |_| true),
        (by(&[("consumer", "c3"), ("team", "t1")]), |one| one.user == "u3" && one.team == "t1"),
        (by(&[("status", "5*")]), |one| one.status == 503),
        (by(&[("team", "t1"), ("team", "t2")]), |_| false),
        (by(&[("newer", "*")]), |_| false),
        (Search { is_incident: true, since_ms: 130, ..by(&[]) }, |one| {
            one.status == 503 && one.time_ms >= 130
        }),
        (id("req_5"), |one| one.request_id == "req_5"),
        (id("up_2799"), |one| one.request_id == "req_2799"),
        (Search { filters: by(&[("user", "u6")]).filters, ..id("req_5") }, |_| false),
    ];
    // The last round's file is open at first, and sealed by a later search.
    for now_ms in [0, HOUR_MS] {
        for (search, is_wanted) in &rows {
            let wanted: Vec<_> = list.iter().filter(|one| is_wanted(one)).cloned().collect();
            assert_eq!(all(&log, search.clone(), now_ms), wanted, "{search:?}");
        }
    }
    assert_eq!(files::sealed_files(&log.directory).len(), 4);
}

#[test]
fn the_oldest_records_go_when_the_log_is_too_large_or_too_old() {
    let data = tempfile::tempdir().unwrap();
    let max_bytes = 200 << 10;
    let log = RequestLog::new(data.path(), Limits { max_bytes, ..LIMITS });
    let size = || disk::entries(&log.directory).map(|(_, bytes)| bytes).sum::<u64>();
    for number in 0..20_000 {
        log.record(&request(number, number));
        if number % 100 == 0 {
            log.write(number).unwrap();
            assert!(size() <= max_bytes, "{} after {number}", size());
        }
    }
    let kept = all(&log, Search { limit: MAX_RESULTS, ..by(&[]) }, 20_000);
    assert!((2_000..20_000).contains(&kept.len()), "{}", kept.len());
    assert!(kept.iter().map(|one| one.time_ms).eq((20_000 - kept.len() as u64..20_000).rev()));
    assert_eq!(all(&log, by(&[]), 30 * DAY_MS + 19_990).len(), 10);
    assert_eq!((all(&log, by(&[]), 31 * DAY_MS), size(), log.dropped()), (Vec::new(), 0, 0));
}

#[test]
fn damage_loses_only_its_part_and_never_changes_a_record() {
    let list: Vec<_> = (0..600).rev().map(|number| request(number, number)).collect();
    for seed in 0..60 {
        let data = tempfile::tempdir().unwrap();
        let mut rng = StdRng::seed_from_u64(seed);
        let log = RequestLog::new(data.path(), LIMITS);
        for (half, now_ms) in list.rchunks(300).zip([HOUR_MS, 0]) {
            for one in half {
                log.record(one);
            }
            log.write(0).and_then(|()| log.write(now_ms)).unwrap();
        }
        let path = log.directory.join(disk::entries(&log.directory).nth(rng.random_range(0..2)).unwrap().0);
        let mut bytes = std::fs::read(&path).unwrap();
        let at = rng.random_range(0..bytes.len());
        if rng.random() {
            bytes.truncate(at);
        } else {
            bytes[at] ^= 1 << rng.random_range(0..8);
        }
        std::fs::write(path, bytes).unwrap();
        let found =
            all(&RequestLog::new(data.path(), LIMITS), Search { limit: MAX_RESULTS, ..by(&[]) }, HOUR_MS);
        assert!(found.len() >= 300 && found.iter().all(|one| list.contains(one)), "seed {seed}");
    }
}

#[test]
fn a_person_is_replaced_and_the_others_stay() {
    let data = tempfile::tempdir().unwrap();
    let now_ms = clock::unix_ms();
    let log = RequestLog::new(data.path(), LIMITS);
    for number in 0..14 {
        let message = format!("the API key default/c{}/laptop has expired", number % 7).into();
        log.record(&Request { client: Some([10, 0, 0, 1].into()), message, ..request(number, now_ms) });
    }
    let mut names =
        Pseudonymizer::new(b"secret", Person { names: ["u3".to_owned()].into(), ..Person::default() });
    names.claim_consumer("default/c3", "u3");
    assert_eq!([log.pseudonymize(&names).unwrap(), log.pseudonymize(&names).unwrap()], [2, 0]);
    let after = all(&log, by(&[]), now_ms);
    assert!(
        !format!("{after:?}").contains("c3/")
            && !after.iter().any(|one| one.user == "u3" || one.consumer == "default/c3")
    );
    assert_eq!(after.iter().filter(|one| one.client.is_some()).count(), 12);
    assert_eq!(all(&log, by(&[("user", &names.pseudonym("u3"))]), now_ms).len(), 2);
}

#[test]
fn the_stored_form_of_a_row_does_not_change() {
    let json = serde_json::json!({
        "time_ms": 1, "request_id": "a", "upstream_request_id": "b", "consumer": "c", "team": "d", "user": "e", "end_user": "f",
        "key": "g", "session": "h", "model": "i", "route": "j", "backend": "k", "reason": "l", "kind": "m", "status": 200,
        "message": "n", "method": "o", "path": "p", "client": "1.2.3.4", "served_model": "q", "budget": "r", "streamed": true,
        "has_content": false, "duration_us": 2, "first_token_us": 3, "admission_us": 4, "queue_us": 5,
        "usage": {"input": 6, "cached_input": 7, "cache_creation_input": 8, "output": 9, "reasoning": 10, "is_reported": true},
        "cost_nano_usd": 11, "attempts": 12, "failed_attempts": [{"backend": "s", "after_us": 13, "reason": "t", "message": "u"}],
        "guardrails": [{"rule": "v", "phase": "w", "result": "x"}],
    });
    let mut rows = Vec::new();
    serde_json::from_value::<Request<'_>>(json.clone()).unwrap().write(&mut rows);
    let row = record::split(&rows).next().unwrap();
    let stored = "0332303001016101620163016401650166016701680169016a016b016c016dc801016e016f0170010001020304017101720100\
        0201030104010501060708090a01010b0c0101730d0174017501017601770178";
    assert_eq!(hex::encode(row), stored);
    for (name, value) in COLUMNS.into_iter().zip(record::Keys::read(row).unwrap().columns()) {
        assert_eq!(json[name].to_string().trim_matches('"'), value, "{name}");
    }
}
