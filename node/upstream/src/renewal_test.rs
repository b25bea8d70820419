//! A credential is renewed by one request at a time and is used only until it expires.

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use super::*;

#[test]
fn credentials_are_renewed_and_retired_before_expiry() {
    let requested_at = Instant::now();
    #[rustfmt::skip]
    let cases = [
        // life  renewed after  used until
        (3_600,  3_300.0,       3_590.0),
        (600,    300.0,         590.0),
        (60,     30.0,          54.0),   // short lives: at half, and to nine tenths
        (2,      1.0,           1.8),
        (0,      0.0,           0.0),    // never used
    ];
    for (life, renew, until) in cases {
        let span = Validity::new(requested_at, Duration::from_secs(life));
        let after = |moment: Instant| (moment - requested_at).as_secs_f64();
        assert!(
            (after(span.refresh_at) - renew).abs() < 1e-6,
            "{life}: {:?}",
            span.refresh_at - requested_at
        );
        assert!((after(span.until) - until).abs() < 1e-6, "{life}: {:?}", span.until - requested_at);
    }
    let slept =
        Validity { until_unix_ms: clock::unix_ms(), ..Validity::new(requested_at, Duration::from_hours(1)) };
    assert!(!is_valid(Some(slept)), "the wall clock expired during a suspend");
    assert!(is_valid(None));
}

/// A credential source that issues increasing numbers, and fails while `refuses` is set.
#[derive(Default)]
struct FakeIssuer {
    requests: AtomicU64,
    refuses: Mutex<Option<&'static str>>,
}

fn renewal(issuer: &Arc<FakeIssuer>, life: Option<Duration>) -> Renewal<u64> {
    let issuer = Arc::clone(issuer);
    Renewal::start("test".to_owned(), &Handle::current(), move || {
        let number = issuer.requests.fetch_add(1, Ordering::SeqCst) + 1;
        let refuses = *issuer.refuses.lock();
        async move {
            match refuses {
                Some(reason) => Err(reason.to_owned()),
                None => Ok(Expiring { value: number, lifetime: life }),
            }
        }
    })
}

#[tokio::test]
async fn concurrent_callers_share_one_request() {
    let issuer = Arc::new(FakeIssuer::default());
    let renewal = renewal(&issuer, None);
    let all = futures_util::future::join_all((0..50).map(|_| renewal.current())).await;
    assert!(all.iter().all(|one| *one == Ok(1)), "{all:?}");
    assert_eq!(issuer.requests.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn a_credential_is_used_until_expiry_while_renewal_fails() {
    let issuer = Arc::new(FakeIssuer::default());
    let renewal = renewal(&issuer, Some(Duration::from_millis(600)));
    assert_eq!(renewal.current().await, Ok(1));
    *issuer.refuses.lock() = Some("closed");
    let begun = Instant::now();
    let reason = loop {
        let age = begun.elapsed(); // Read before the call, so that a stall cannot fail the test.
        match renewal.current().await {
            Ok(value) => assert!(value == 1 && age < Duration::from_millis(600)),
            Err(reason) => break reason,
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    };
    assert_eq!(reason, "closed");
    *issuer.refuses.lock() = None;
    let found = timeout(WAIT_TIMEOUT, async {
        loop {
            if let Ok(value) = renewal.current().await {
                return value;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    });
    assert!(found.await.unwrap() > 1, "it came back by itself");
}
