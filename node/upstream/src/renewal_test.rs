//! A credential is renewed by one request at a time and is used only until it expires.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use super::*;

#[test]
fn renewed_before_the_end_and_not_used_at_it() {
    let asked = Instant::now();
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
        let span = Validity::new(asked, Duration::from_secs(life));
        let after = |moment: Instant| (moment - asked).as_secs_f64();
        assert!((after(span.refresh_at) - renew).abs() < 1e-6, "{life}: {:?}", span.refresh_at - asked);
        assert!((after(span.until) - until).abs() < 1e-6, "{life}: {:?}", span.until - asked);
    }
    let slept = Validity { until_unix_ms: clock::unix_ms(), ..Validity::new(asked, Duration::from_hours(1)) };
    assert!(!is_valid(Some(slept)), "the wall clock expired during a suspend");
    assert!(is_valid(None));
}

/// A credential source that issues increasing numbers, and fails while `refuses` is set.
#[derive(Default)]
struct Lender {
    asked: AtomicU64,
    refuses: Mutex<Option<&'static str>>,
}

fn renewal(lender: &Arc<Lender>, life: Option<Duration>) -> Renewal<u64> {
    let lender = Arc::clone(lender);
    Renewal::start("test".to_owned(), &Handle::current(), move || {
        let number = lender.asked.fetch_add(1, Ordering::SeqCst) + 1;
        let refuses = *lender.refuses.lock().unwrap();
        async move {
            match refuses {
                Some(reason) => Err(reason.to_owned()),
                None => Ok(Expiring { value: number, lifetime: life }),
            }
        }
    })
}

#[tokio::test]
async fn all_who_wait_are_served_by_one_question() {
    let lender = Arc::new(Lender::default());
    let renewal = renewal(&lender, None);
    let all = futures_util::future::join_all((0..50).map(|_| renewal.current())).await;
    assert!(all.iter().all(|one| *one == Ok(1)), "{all:?}");
    assert_eq!(lender.asked.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn what_is_valid_serves_while_there_is_no_other_and_not_longer() {
    let lender = Arc::new(Lender::default());
    let renewal = renewal(&lender, Some(Duration::from_millis(600)));
    assert_eq!(renewal.current().await, Ok(1));
    *lender.refuses.lock().unwrap() = Some("closed");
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
    *lender.refuses.lock().unwrap() = None;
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
