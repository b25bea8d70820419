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
const REFRESH_AHEAD: Duration = Duration::from_mins(5);
/// A credential is not used this close to expiry, because it must still be valid when it reaches the upstream.
const EXPIRY_MARGIN: Duration = Duration::from_secs(10);
/// Refresh interval for credentials that do not expire, which may still be rotated at their source.
const NO_EXPIRY_REFRESH_INTERVAL: Duration = Duration::from_mins(15);
/// Timeout of one attempt to obtain a credential, including all its HTTP requests.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a request waits for a valid credential.
const WAIT_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay after a failed attempt. It doubles after each further failure.
const MIN_BACKOFF: Duration = Duration::from_millis(500);
const MAX_BACKOFF: Duration = Duration::from_secs(15);
/// Minimum time between refreshes that are triggered by upstreams rejecting an unexpired credential.
const MIN_REFRESH_INTERVAL: Duration = Duration::from_mins(1);

/// A credential and its lifetime. `None` means that it does not expire.
pub struct Expiring<T> {
    pub value: T,
    pub lifetime: Option<Duration>,
}

/// A credential that is refreshed in the background. Dropping this stops the refresh task.
pub struct Renewal<T> {
    state: watch::Receiver<RenewalState<T>>,
    refresh_now: Arc<Notify>,
    task: AbortHandle,
}

/// The state that the refresh task publishes.
enum RenewalState<T> {
    /// The first attempt has not finished.
    Pending,
    /// The latest credential, which may have expired. The validity is `None` if it never does.
    Value(T, Option<Validity>),
    /// The last attempt failed for this reason, and there is no valid credential.
    Failure(String),
}

#[derive(Clone, Copy, Debug)]
struct Validity {
    /// When to refresh the credential.
    refresh_at: Instant,
    /// When to stop using it.
    until: Instant,
    /// The same deadline in wall-clock time, which keeps advancing while the machine is suspended.
    until_unix_ms: u64,
}

impl<T> Drop for Renewal<T> {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl<T: Clone + PartialEq + Send + Sync + 'static> Renewal<T> {
    /// Starts a task that refreshes the credential by calling `obtain`. `name` appears in logs.
    pub fn start<F>(name: String, runtime: &Handle, obtain: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Expiring<T>, String>> + Send,
    {
        let (sender, state) = watch::channel(RenewalState::Pending);
        let refresh_now = Arc::new(Notify::new());
        let notify = Arc::clone(&refresh_now);
        let task = runtime.spawn(async move { refresh_loop(&name, &obtain, &sender, &notify).await });
        Self { state, refresh_now, task: task.abort_handle() }
    }

    /// Returns a valid credential, waiting for one if necessary.
    pub async fn current(&self) -> Result<T, String> {
        let result = timeout(WAIT_TIMEOUT, self.wait_until_valid()).await;
        result.unwrap_or_else(|_| Err(format!("no valid credential within {} s", WAIT_TIMEOUT.as_secs())))
    }

    async fn wait_until_valid(&self) -> Result<T, String> {
        let mut state = self.state.clone();
        loop {
            match &*state.borrow_and_update() {
                RenewalState::Value(value, validity) if is_valid(*validity) => return Ok(value.clone()),
                RenewalState::Failure(reason) => return Err(reason.clone()),
                // A refresh is in progress, or is overdue because the machine was suspended.
                RenewalState::Value(..) => self.refresh_now.notify_one(),
                RenewalState::Pending => {}
            }
            state.changed().await.map_err(|_| "the credential refresh task has stopped".to_owned())?;
        }
    }

    /// Reports that an upstream rejected `value`. It may have been revoked, so this triggers an early refresh.
    pub fn report_rejected(&self, value: &T) {
        if matches!(&*self.state.borrow(), RenewalState::Value(current, _) if current == value) {
            self.refresh_now.notify_one();
        }
    }
}

async fn refresh_loop<T, F>(
    name: &str,
    obtain: &(impl Fn() -> F + Sync),
    sender: &watch::Sender<RenewalState<T>>,
    refresh_now: &Notify,
) where
    F: Future<Output = Result<Expiring<T>, String>>,
{
    let mut backoff = MIN_BACKOFF;
    let mut last_reason = String::new();
    loop {
        // Measure the lifetime from before the request, to be safe.
        let requested_at = Instant::now();
        let result = timeout(ATTEMPT_TIMEOUT, obtain()).await;
        let result =
            result.unwrap_or_else(|_| Err(format!("timed out after {} s", ATTEMPT_TIMEOUT.as_secs())));
        match result {
            Ok(Expiring { value, lifetime }) => {
                backoff = MIN_BACKOFF;
                last_reason = String::new();
                let validity = lifetime.map(|lifetime| Validity::new(requested_at, lifetime));
                sender.send_replace(RenewalState::Value(value, validity));
                let refresh_at = validity
                    .map_or(requested_at + NO_EXPIRY_REFRESH_INTERVAL, |validity| validity.refresh_at);
                // Wait out the minimum interval first. Only then may a rejection bring the refresh forward.
                sleep_until(refresh_at.min(requested_at + MIN_REFRESH_INTERVAL).into()).await;
                tokio::select! {
                    () = sleep_until(refresh_at.into()) => {}
                    () = refresh_now.notified() => {}
                }
            }
            Err(reason) => {
                if reason == last_reason {
                    tracing::debug!(account = name, %reason, "credential refresh failed again");
                } else {
                    tracing::warn!(account = name, %reason, "credential refresh failed");
                    last_reason.clone_from(&reason);
                }
                // Keep the old credential while it is valid.
                sender.send_modify(|state| {
                    if !matches!(state, RenewalState::Value(_, validity) if is_valid(*validity)) {
                        *state = RenewalState::Failure(reason);
                    }
                });
                sleep(backoff).await;
                backoff = (backoff * 2).min(MAX_BACKOFF);
            }
        }
    }
}

fn is_valid(validity: Option<Validity>) -> bool {
    validity
        .is_none_or(|validity| Instant::now() < validity.until && clock::unix_ms() < validity.until_unix_ms)
}

impl Validity {
    fn new(requested_at: Instant, lifetime: Duration) -> Self {
        // For a short-lived credential, the margin is at most a tenth of its lifetime.
        let usable = lifetime.saturating_sub(EXPIRY_MARGIN.min(lifetime / 10));
        let usable_ms = u64::try_from(usable.as_millis()).unwrap_or(u64::MAX);
        Self {
            refresh_at: requested_at + lifetime.saturating_sub(REFRESH_AHEAD.min(lifetime / 2)),
            until: requested_at + usable,
            until_unix_ms: clock::unix_ms().saturating_add(usable_ms),
        }
    }
}

#[cfg(test)]
#[path = "renewal_test.rs"]
mod tests;
