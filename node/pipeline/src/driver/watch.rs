//! Authenticates the client of a long response again, so that the response ends when its key is revoked.
//!
//! HTTPRoute and MCP streams keep a [`Watch`], which has the original request with its credentials. It repeats the
//! authentication whenever the configuration changes.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::time::sleep;
use tollgate_config::ActiveConfig;
use tollgate_config::people::Inactive;
use tollgate_identity::consumer::Consumer;
use tollgate_identity::token::TokenError;

use super::identify;
use crate::call::caller::Caller;
use crate::call::plan::Matched;
use crate::call::{Call, Ingress};
use crate::refusal::Refusal;
use crate::state::gateway::Gateway;
use crate::steps::route;

/// The time between two looks at the configuration revision.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The time between two checks of the credential of a `Watched::Listener` stream, which can expire.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(20);

/// What a stream carries.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Watched {
    /// The response to a request. It may outlast the token and the route that it started with.
    Call,
    /// Server-initiated messages, as in MCP. Such a stream ends when its credential expires.
    Listener,
}

/// The client of a response that is still running.
pub struct Watch {
    watched: Watched,
    consumer: Consumer,
    /// The call with its credentials.
    original: Option<Arc<Call>>,
    revision: u64,
    /// When the client was last authenticated, which was with the configuration `revision`.
    checked: Instant,
}

/// The result of authenticating a client again.
pub enum Verdict {
    Unchanged,
    /// The client is still known, but its rule and its rights may have changed.
    Renewed(Box<(Caller, Matched)>),
    /// No rule matches its call any more, so nothing can tell whether it is still known.
    Unrouted,
    Revoked,
}

impl Watch {
    /// Watches a caller that the configuration with this revision authenticated.
    pub fn new(caller: &Caller, revision: u64, watched: Watched) -> Self {
        let consumer = caller.consumer.clone();
        let original = caller.original.clone();
        Self { watched, consumer, original, revision, checked: Instant::now() }
    }

    /// Waits a moment, then authenticates the client if the result could differ. External authorization is not
    /// repeated.
    pub async fn next(&mut self, gateway: &Arc<Gateway>) -> Verdict {
        sleep(POLL_INTERVAL).await;
        let config = gateway.config.latest();
        let is_listener = self.watched == Watched::Listener;
        let may_have_expired = is_listener && self.checked.elapsed() >= EXPIRY_INTERVAL;
        if config.revision == self.revision && !may_have_expired {
            return Verdict::Unchanged;
        }

        self.revision = config.revision;
        self.checked = Instant::now();
        match Box::pin(self.authenticate(gateway, &config)).await {
            // An outage of the issuer does not show that the token was revoked.
            Err(Refusal::JwksUnavailable { .. }) => Verdict::Unchanged,
            // A response may finish after its token or key has expired. A stream of server-initiated messages may not.
            Err(Refusal::BadToken { reason }) if !is_listener && reason == TokenError::Expired.reason() => {
                Verdict::Unchanged
            }
            Err(Refusal::ExpiredKey(_) | Refusal::Inactive(Inactive::Lapsed, _)) if !is_listener => {
                Verdict::Unchanged
            }
            Ok(None) => Verdict::Unrouted,
            // A credential that now belongs to someone else counts as revoked.
            Ok(Some((caller, matched))) if caller.consumer.owner() == self.consumer.owner() => {
                Verdict::Renewed(Box::new((caller, matched)))
            }
            Ok(_) | Err(_) => Verdict::Revoked,
        }
    }

    /// Completes when the client of an HTTPRoute could no longer open its stream or tunnel.
    pub(super) async fn until_revoked(mut self, gateway: Arc<Gateway>) {
        loop {
            match self.next(&gateway).await {
                Verdict::Unchanged => {}
                Verdict::Renewed(renewed) => {
                    let (caller, matched) = *renewed;
                    // The model name is empty, because an HTTPRoute request names no model.
                    if caller.authorize(matched.rule(), "").is_err() {
                        return;
                    }
                }
                Verdict::Unrouted | Verdict::Revoked => return,
            }
        }
    }

    /// Returns `None` if no rule matches any more.
    async fn authenticate(
        &self,
        gateway: &Arc<Gateway>,
        config: &Arc<ActiveConfig>,
    ) -> Result<Option<(Caller, Matched)>, Refusal> {
        let Some(mut call) = self.original.as_deref().map(Call::without_body) else { return Ok(None) };
        call.listener = config.snapshot.find_listener(call.inbound_port, &call.host);
        if route::find(config, &call).is_none() {
            return Ok(None);
        }
        let ingress = Ingress { gateway, config, listener: call.listener };
        let (auth, matched) = identify::authenticate_for_rule(ingress, &mut call).await?;
        Ok(matched.map(|matched| (auth.into_caller(), matched)))
    }
}
