//! Keeps a temporary credential (an access token or AWS keys) available. One background task refreshes it well before
//! it expires. An expired credential is never used.
//!
//! ```text
//! obtained ──────────── refresh starts ────────── no longer used ──────── expiry
//!           in use           still in use          requests wait for a new one
//! ```
//!
//! A failed refresh is retried with exponential backoff, and the old credential is used until it expires. A request
//! that finds no valid credential waits for a limited time and then fails over to another backend.

use std::future::Future;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};
use tokio::task::AbortHandle;
use tokio::time::{sleep, sleep_until, timeout};

use tollgate_runtime::clock;

/// A credential is refreshed this long before it expires, or at half its lifetime if that is later.
const AHEAD: Duration = Duration::from_mins(5);
/// A credential is not used this close to expiry, because it must still be valid when it reaches the upstream.
const LEEWAY: Duration = Duration::from_secs(10);
/// Refresh interval for credentials that do not expire, which may still be rotated at their source.
const ENDLESS: Duration = Duration::from_mins(15);
/// Timeout of one attempt to obtain a credential, including all its HTTP requests.
const LONGEST_TRY: Duration = Duration::from_secs(30);
/// How long a request waits for a valid credential.
const PATIENCE: Duration = Duration::from_secs(10);
/// The delay after a failed attempt. It doubles after each further failure.
const SHORTEST_PAUSE: Duration = Duration::from_millis(500);
const LONGEST_PAUSE: Duration = Duration::from_secs(15);
/// Minimum time between refreshes that are triggered by upstreams rejecting an unexpired credential.
const DOUBT_PAUSE: Duration = Duration::from_mins(1);

/// A credential and its lifetime. `None` means that it does not expire.
pub struct Lent<T> {
    pub value: T,
    pub life: Option<Duration>,
}

/// A credential that is refreshed in the background. Dropping this stops the refresh task.
pub struct Renewal<T> {
    held: watch::Receiver<Held<T>>,
    wanted: Arc<Notify>,
    keeper: AbortHandle,
}

/// The state that the refresh task publishes.
enum Held<T> {
    /// The first attempt has not finished.
    Nothing,
    Value(T, Option<Span>),
    /// The last attempt failed for this reason, and there is no valid credential.
    Failure(String),
}

#[derive(Clone, Copy, Debug)]
struct Span {
    /// When to refresh the credential.
    renew: Instant,
    /// When to stop using it.
    until: Instant,
    /// The same deadline in wall-clock time, which keeps advancing while the machine is suspended.
    until_unix_ms: u64,
}

impl<T> Drop for Renewal<T> {
    fn drop(&mut self) {
        self.keeper.abort();
    }
}

impl<T: Clone + PartialEq + Send + Sync + 'static> Renewal<T> {
    /// Starts a task that refreshes the credential by calling `obtain`. `name` appears in logs.
    pub fn start<F>(name: String, runtime: &Handle, obtain: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Lent<T>, String>> + Send,
    {
        let (tell, held) = watch::channel(Held::Nothing);
        let wanted = Arc::new(Notify::new());
        let told = Arc::clone(&wanted);
        let keeper = runtime.spawn(async move { keep(&name, &obtain, (&tell, &told)).await });
        Self { held, wanted, keeper: keeper.abort_handle() }
    }

    /// Returns a valid credential, waiting for one if necessary.
    pub async fn current(&self) -> Result<T, String> {
        let waited = timeout(PATIENCE, self.valid()).await;
        waited.unwrap_or_else(|_| Err(format!("no valid credential within {} s", PATIENCE.as_secs())))
    }

    async fn valid(&self) -> Result<T, String> {
        let mut held = self.held.clone();
        loop {
            match &*held.borrow_and_update() {
                Held::Value(value, span) if is_valid(*span) => return Ok(value.clone()),
                Held::Failure(reason) => return Err(reason.clone()),
                // A refresh is in progress, or is overdue because the machine was suspended.
                Held::Value(..) => self.wanted.notify_one(),
                Held::Nothing => {}
            }
            held.changed().await.map_err(|_| "the credential refresh task has stopped".to_owned())?;
        }
    }

    /// Reports that an upstream rejected `value`. It may have been revoked, so this triggers an early refresh.
    pub fn doubt(&self, value: &T) {
        if matches!(&*self.held.borrow(), Held::Value(held, _) if held == value) {
            self.wanted.notify_one();
        }
    }
}

async fn keep<T, F>(
    name: &str,
    obtain: &(impl Fn() -> F + Sync),
    (tell, wanted): (&watch::Sender<Held<T>>, &Notify),
) where
    F: Future<Output = Result<Lent<T>, String>>,
{
    let mut pause = SHORTEST_PAUSE;
    let mut told = String::new();
    loop {
        // Measure the lifetime from before the request, to be safe.
        let asked = Instant::now();
        let tried = timeout(LONGEST_TRY, obtain()).await;
        let tried = tried.unwrap_or_else(|_| Err(format!("timed out after {} s", LONGEST_TRY.as_secs())));
        match tried {
            Ok(Lent { value, life }) => {
                (pause, told) = (SHORTEST_PAUSE, String::new());
                let span = life.map(|life| Span::new(asked, life));
                tell.send_replace(Held::Value(value, span));
                let renew = span.map_or(asked + ENDLESS, |span| span.renew);
                sleep_until(renew.min(asked + DOUBT_PAUSE).into()).await;
                tokio::select! {
                    () = sleep_until(renew.into()) => {}
                    () = wanted.notified() => {}
                }
            }
            Err(reason) => {
                if reason == told {
                    tracing::debug!(account = name, %reason, "credential refresh failed again");
                } else {
                    tracing::warn!(account = name, %reason, "credential refresh failed");
                    told.clone_from(&reason);
                }
                tell.send_modify(|held| {
                    if !matches!(held, Held::Value(_, span) if is_valid(*span)) {
                        *held = Held::Failure(reason);
                    }
                });
                sleep(pause).await;
                pause = (pause * 2).min(LONGEST_PAUSE);
            }
        }
    }
}

fn is_valid(span: Option<Span>) -> bool {
    span.is_none_or(|span| Instant::now() < span.until && clock::unix_ms() < span.until_unix_ms)
}

impl Span {
    fn new(asked: Instant, life: Duration) -> Self {
        let used = life.saturating_sub(LEEWAY.min(life / 10));
        let used_ms = u64::try_from(used.as_millis()).unwrap_or(u64::MAX);
        Self {
            renew: asked + life.saturating_sub(AHEAD.min(life / 2)),
            until: asked + used,
            until_unix_ms: clock::unix_ms().saturating_add(used_ms),
        }
    }
}

#[cfg(test)]
#[path = "renewal_test.rs"]
mod tests;
