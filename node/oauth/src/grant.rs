//! The content of a grant, and what to do with it at a given time. The code is pure.

use serde::{Deserialize, Serialize};

use crate::fetch;

/// How long other callers wait for a claimed refresh. It covers the request and an election. After that, the user is
/// asked to connect again, although the claim's holder may still finish.
pub(crate) const CLAIM_WAIT_MS: u64 = 3 * fetch::TIMEOUT.as_secs() * 1_000;
/// A token is refreshed in the last quarter of its life, but no earlier than this before it expires.
const MAX_EARLY_REFRESH_MS: u64 = 5 * 60 * 1_000;
/// The pause after a refresh has failed without spending the token.
const RETRY_DELAY_MS: u64 = 2_000;
/// The room for replaced tokens in a stored grant.
const MAX_REPLACED_BYTES: usize = 16 << 10;

/// One user's access to one server. It has no `Debug`, so that it cannot be logged.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Grant {
    /// The result of `server_id`.
    pub(crate) server_id: String,
    pub(crate) server_name: String,
    pub(crate) server_url: String,
    /// When the user began to connect, in Unix milliseconds.
    pub(crate) connected_ms: u64,
    /// The scopes that were requested.
    pub(crate) scope: String,
    pub(crate) provider: Provider,
    pub(crate) tokens: Tokens,
    /// Whether the last refresh left the refresh token valid. Sending such a token twice does no harm.
    pub(crate) is_reusable: bool,
    /// No refresh is tried before this time.
    pub(crate) retry_ms: u64,
    pub(crate) replaced: Replaced,
}

/// The tokens of the user's earlier sign-ins. They are revoked only with the grant, because some providers would end the
/// new tokens together with them.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Replaced {
    pub(crate) tokens: Vec<(Provider, Tokens)>,
    /// Whether the oldest have been dropped for lack of room.
    pub(crate) is_incomplete: bool,
}

/// The provider that has issued a grant. The grant's tokens go to no other, whatever the server names later.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Provider {
    pub(crate) issuer: String,
    pub(crate) token_endpoint: String,
    pub(crate) revocation_endpoint: Option<String>,
    /// The value of the `resource` parameter (RFC 8707).
    pub(crate) resource: Option<String>,
    pub(crate) client: Client,
}

/// The gateway's identity at a provider.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Client {
    pub(crate) id: String,
    /// Only a dynamic registration has its secret here. A configured one is read anew, so that it can be replaced.
    pub(crate) secret: Option<String>,
    pub(crate) is_dynamic: bool,
    /// Whether the secret goes into the request's body, instead of HTTP Basic authentication.
    pub(crate) has_secret_in_body: bool,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Tokens {
    pub(crate) access: String,
    pub(crate) refresh: Option<String>,
    /// When they were requested, in Unix milliseconds.
    pub(crate) requested_ms: u64,
    /// `None` if the provider has stated no lifetime. The token is then used until the server rejects it.
    pub(crate) lifetime_ms: Option<u64>,
}

/// What a caller knows besides the grant.
#[derive(Clone, Copy)]
pub(crate) struct Situation {
    pub(crate) now_ms: u64,
    /// When the grant was claimed, if it is.
    pub(crate) claimed_ms: Option<u64>,
    /// Whether the server has rejected the access token.
    pub(crate) is_rejected: bool,
}

/// What a caller that needs a token does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Use,
    /// Uses the token, and refreshes it in the background.
    UseAndRefresh,
    Refresh,
    /// Waits for a refresh that is under way.
    Wait,
    /// Fails, because the provider has just failed.
    TryLater,
    /// Asks the user to connect again.
    Reconnect,
}

impl Grant {
    pub(crate) fn step(&self, Situation { now_ms, claimed_ms, is_rejected }: Situation) -> Step {
        let Tokens { requested_ms, lifetime_ms, refresh, .. } = &self.tokens;
        let lifetime_ms = lifetime_ms.unwrap_or(u64::MAX);
        let left_ms = requested_ms.saturating_add(lifetime_ms).saturating_sub(now_ms);
        let is_paused = now_ms < self.retry_ms;
        if left_ms > 0 && !is_rejected {
            let is_due = left_ms < (lifetime_ms / 4).min(MAX_EARLY_REFRESH_MS);
            let can_refresh = refresh.is_some() && claimed_ms.is_none() && !is_paused;
            return if is_due && can_refresh { Step::UseAndRefresh } else { Step::Use };
        }
        match claimed_ms {
            Some(claimed_ms) if now_ms.saturating_sub(claimed_ms) < CLAIM_WAIT_MS => Step::Wait,
            Some(_) => Step::Reconnect,
            None if refresh.is_none() => Step::Reconnect,
            None if is_paused => Step::TryLater,
            None => Step::Refresh,
        }
    }

    /// The grant after a refresh. Without a new refresh token, the old one stays valid (RFC 6749, section 6).
    pub(crate) fn refreshed(self, mut tokens: Tokens) -> Self {
        tokens.refresh = tokens.refresh.or_else(|| self.tokens.refresh.clone());
        Self { is_reusable: tokens.refresh == self.tokens.refresh, tokens, retry_ms: 0, ..self }
    }

    /// The grant after a refresh that has certainly not spent the token.
    pub(crate) fn postponed(self, now_ms: u64) -> Self {
        Self { retry_ms: now_ms + RETRY_DELAY_MS, ..self }
    }

    /// The grant after a refresh that may have spent the token. The access token serves until it expires.
    pub(crate) fn possibly_spent(self, now_ms: u64) -> Self {
        if self.is_reusable { self.postponed(now_ms) } else { self.without_refresh_token() }
    }

    pub(crate) fn without_refresh_token(mut self) -> Self {
        self.tokens.refresh = None;
        self
    }

    /// What a grant that replaces this one keeps of it.
    pub(crate) fn into_replaced(self) -> Replaced {
        let Self { provider, tokens, mut replaced, .. } = self;
        replaced.tokens.push((provider, tokens));
        while serde_json::to_vec(&replaced).is_ok_and(|json| json.len() > MAX_REPLACED_BYTES) {
            replaced.tokens.remove(0);
            replaced.is_incomplete = true;
        }
        replaced
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tokens(refresh: Option<&str>) -> Tokens {
        let refresh = refresh.map(str::to_owned);
        Tokens { access: "a".to_owned(), refresh, requested_ms: 0, lifetime_ms: Some(100_000) }
    }

    /// A grant that expires after 100 s.
    fn grant() -> Grant {
        let client = Client { id: String::new(), secret: None, is_dynamic: false, has_secret_in_body: false };
        let [issuer, token_endpoint, server_id, server_name, server_url, scope] = Default::default();
        let provider = Provider { issuer, token_endpoint, revocation_endpoint: None, resource: None, client };
        let tokens = tokens(Some("r"));
        Grant {
            server_id,
            server_name,
            server_url,
            connected_ms: 0,
            scope,
            provider,
            tokens,
            is_reusable: false,
            retry_ms: 0,
            replaced: Replaced::default(),
        }
    }

    #[test]
    fn replaced_tokens_are_bounded_and_a_loss_is_remembered() {
        let after = |count| {
            (0..count).fold(Replaced::default(), |replaced, _| Grant { replaced, ..grant() }.into_replaced())
        };
        let [few, many] = [3, 200].map(after);
        assert_eq!((few.tokens.len(), few.is_incomplete), (3, false));
        assert!(many.tokens.len() < 200 && many.is_incomplete);
    }

    #[test]
    fn a_token_that_may_be_spent_is_never_sent_again() {
        let endless = Grant { tokens: Tokens { lifetime_ms: None, ..tokens(Some("r")) }, ..grant() };
        let lost = grant().refreshed(tokens(Some("rotated"))).possibly_spent(80_000);
        let reusable = grant().refreshed(tokens(None)).possibly_spent(80_000);
        #[rustfmt::skip]
        let rows = [
            // grant                     at s claimed    rejected  step
            (grant(),                    10,  None,      false, Step::Use,           "fresh"),
            (grant(),                    80,  None,      false, Step::UseAndRefresh, "the last quarter"),
            (grant(),                    80,  Some(1),   false, Step::Use,           "a lost claim leaves the token valid"),
            (grant(),                    10,  None,      true,  Step::Refresh,       "the server disagrees"),
            (grant(),                    100, None,      false, Step::Refresh,       "expired"),
            (grant(),                    100, Some(99),  false, Step::Wait,          "another node refreshes"),
            (grant(),                    130, Some(99),  false, Step::Reconnect,     "that node is lost"),
            (grant().postponed(100_000), 101, None,      false, Step::TryLater,      "the provider is down"),
            (grant().postponed(100_000), 103, None,      false, Step::Refresh,       "it may be back"),
            (lost.clone(),               90,  None,      false, Step::Use,           "the response was lost"),
            (lost,                       100, None,      false, Step::Reconnect,     "and the token has expired"),
            (reusable,                   100, None,      false, Step::Refresh,       "this provider does not rotate"),
            (endless,                    999, None,      false, Step::Use,           "no lifetime"),
        ];
        for (grant, at_s, claimed_s, is_rejected, step, why) in rows {
            let claimed_ms = claimed_s.map(|claimed_s: u64| claimed_s * 1_000);
            assert_eq!(
                grant.step(Situation { now_ms: at_s * 1_000, claimed_ms, is_rejected }),
                step,
                "{why}"
            );
        }
    }
}
