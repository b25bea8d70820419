//! Tests of entries and claims on one node.

use std::pin::pin;

use futures_util::FutureExt;

use super::*;
use crate::kept::provenance::Author;
use crate::owner::Owner;

const TTL: Duration = Duration::from_mins(10);

fn lookup(mode: Mode) -> Lookup {
    let provenance = Provenance::new(Author { names: Default::default(), time_ms: 0 }, std::iter::empty());
    Lookup {
        key: [1; 32],
        policy: PolicyVersion::default(),
        owner: Owner([1; 8]),
        provenance,
        mode,
        max_age: TTL,
        ttl: TTL,
        max_wait: TTL,
    }
}

fn entry(body: &'static str) -> Entry {
    Entry { body: body.into(), ..Entry::default() }
}

fn describe(found: Option<&Found>) -> String {
    match found {
        None => "waits".to_owned(),
        Some(Found::Hit(hit)) => String::from_utf8_lossy(&hit.entry.body).into_owned(),
        Some(Found::Miss(miss, Some(_))) => format!("{miss:?}, claimed"),
        Some(Found::Miss(miss, None)) => format!("{miss:?}"),
    }
}

fn ask(store: &Arc<Store>, mode: Mode) -> String {
    describe(store.look_up(lookup(mode)).now_or_never().as_ref())
}

fn claim(store: &Arc<Store>, mode: Mode) -> crate::cache::Claim {
    let Some(Found::Miss(_, Some(claim))) = store.look_up(lookup(mode)).now_or_never() else {
        panic!("no claim")
    };
    claim
}

#[tokio::test]
async fn those_who_wait_get_the_response_or_take_over() {
    type Ending = fn(crate::cache::Claim);
    #[rustfmt::skip]
    let rows: [(Ending, [&str; 2], &str); 3] = [
        (|claim| claim.finish(Some(entry("one"))), ["one", "one"],               "both get the response"),
        (|claim| claim.finish(None),               ["Absent", "Absent"],         "after a failure, nobody waits twice"),
        (drop,                                     ["Absent, claimed", "waits"], "one takes over from a holder who left"),
    ];
    for (end, want, why) in rows {
        let store = Arc::new(Store::new(1 << 20));
        let first = claim(&store, Mode::Normal);
        let mut waiting =
            [pin!(store.look_up(lookup(Mode::Normal))), pin!(store.look_up(lookup(Mode::Normal)))];
        assert!(waiting.iter_mut().all(|one| one.now_or_never().is_none()), "{why}");
        assert_eq!(ask(&store, Mode::ReadOnly), "Absent");
        end(first);
        let found = waiting.map(FutureExt::now_or_never);
        assert_eq!(found.each_ref().map(|one| describe(one.as_ref())), want, "{why}");
    }
}

#[tokio::test]
async fn the_newest_claim_decides_the_entry() {
    let store = Arc::new(Store::new(1 << 20));
    claim(&store, Mode::Normal).finish(Some(entry("first")));
    let [older, newer] = [claim(&store, Mode::Refresh), claim(&store, Mode::Refresh)];
    assert_eq!(ask(&store, Mode::Normal), "waits", "the rejected entry is gone");
    newer.finish(Some(entry("newer")));
    older.finish(Some(entry("older")));
    assert_eq!(ask(&store, Mode::Normal), "newer");
    assert!(store.claims.lock().open.is_empty());
}

#[tokio::test]
async fn an_entry_ends_with_its_age_or_an_erasure() {
    let store = Arc::new(Store::new(1 << 20));
    claim(&store, Mode::Normal).finish(Some(entry("one")));
    let after = |minutes, max_age| {
        let lookup = Lookup { max_age, ..lookup(Mode::ReadOnly) };
        let Look::Found(found) = store.look(&lookup, 0, Instant::now() + Duration::from_mins(minutes)) else {
            panic!("it waits");
        };
        describe(Some(&found))
    };
    assert_eq!([after(6, TTL), after(6, TTL / 2), after(10, Duration::MAX)], ["one", "Stale", "Stale"]);

    store.erase(|_| false);
    store.remove_expired(Instant::now() + TTL / 2);
    assert_eq!(ask(&store, Mode::ReadOnly), "one");
    store.remove_expired(Instant::now() + TTL);
    assert_eq!(store.bytes(), 0);

    let running = claim(&store, Mode::Normal);
    store.erase(|_| true);
    running.finish(Some(entry("late")));
    assert_eq!(ask(&store, Mode::ReadOnly), "Absent", "a response that arrives after an erasure");
}
