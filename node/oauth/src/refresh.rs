//! Gets a user's access token, and refreshes it so that each refresh token is sent once in the whole cluster.
//!
//! A refresh commits a claim, asks the provider, and commits the result. It runs in a task of its own, so that a caller
//! who leaves does not interrupt it. Callers on all nodes read the result from their replica.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tollgate_cluster::state::mcp_grants::{Claim, GrantChange, GrantKey};
use tollgate_crds::{Sensitive, UserSignIn};
use tollgate_ratelimit::time::Timestamp;
use tollgate_runtime::clock;
use tollgate_telemetry::metrics::MCP_TOKEN_REFRESHES;

use crate::error::Error;
use crate::fetch::Fetcher;
use crate::grant::{CLAIM_WAIT_MS, Grant, Situation, Step};
use crate::link::server_id;
use crate::provider::TokenError;
use crate::store::{Grants, LEADER_TIMEOUT};
use crate::user::User;

/// How long a caller waits for a token. It outlasts a lost claim, so that the caller then gets a link.
const TOKEN_WAIT: Duration = Duration::from_millis(CLAIM_WAIT_MS + 10_000);
/// How long a caller waits if the cluster seems to have no quorum.
const QUORUM_WAIT: Duration = Duration::from_secs(5);
/// The range of delays between a waiting caller's looks at the replica.
const MIN_POLL_DELAY: Duration = Duration::from_millis(5);
const MAX_POLL_DELAY: Duration = Duration::from_millis(200);
/// How long a claim or its result is proposed while the cluster has no leader. Giving up loses the grant.
const COMMIT_PERIOD: Duration = Duration::from_hours(24);
const COMMIT_RETRY_DELAY: Duration = Duration::from_millis(500);

impl Grants {
    /// Returns the user's access token for a server. `rejected` is a token that the server has just refused.
    pub async fn access_token(
        &self,
        user: &User,
        server: &Arc<UserSignIn>,
        rejected: Option<&str>,
    ) -> Result<Sensitive, Error> {
        let key = self.key(user, &server_id(server));
        let result = self.wait_for_token(user, (key, server), rejected).await;
        if result != Err(Error::NotConnected) {
            return result;
        }
        // The user may just have connected through another node.
        self.try_catch_up().await;
        self.wait_for_token(user, (key, server), rejected).await
    }

    /// Whether this node holds a claim. If it stopped now, a user would have to connect again.
    pub fn is_refreshing(&self) -> bool {
        self.0.claims.load(Ordering::Relaxed) > 0
    }

    async fn wait_for_token(
        &self,
        user: &User,
        (key, server): (GrantKey, &Arc<UserSignIn>),
        rejected: Option<&str>,
    ) -> Result<Sensitive, Error> {
        let started = Instant::now();
        let mut delay = MIN_POLL_DELAY;
        // When the token that needs a refresh was requested.
        let mut outdated_ms = None;
        loop {
            let (stored, grant) = self.read_grant(user, &key).ok_or(Error::NotConnected)?;
            let is_rejected = rejected == Some(&grant.tokens.access);
            let claimed_ms = stored.claim.map(|claim| claim.at.0);
            let situation = Situation { now_ms: clock::unix_ms(), claimed_ms, is_rejected };
            // The result of a refresh is used even if it seems expired. Otherwise a short life could cause a loop.
            let is_new = outdated_ms.is_some_and(|outdated_ms| outdated_ms != grant.tokens.requested_ms);
            let step = if is_new { Step::Use } else { grant.step(situation) };
            match step {
                Step::Use => return Ok(Sensitive::new(grant.tokens.access)),
                Step::UseAndRefresh => {
                    self.start_refresh(key, stored.version, server);
                    return Ok(Sensitive::new(grant.tokens.access));
                }
                Step::Refresh => self.start_refresh(key, stored.version, server),
                Step::Wait => {}
                Step::TryLater => {
                    let link = self.link(user, server, None)?;
                    return Err(Error::Provider(format!(
                        "its sign-in service did not refresh your token; try again, or connect anew: {link}"
                    )));
                }
                Step::Reconnect => return Err(Error::NotConnected),
            }
            if started.elapsed() >= QUORUM_WAIT
                && let Some(problem) = self.0.member.node.quorum_problem()
            {
                return Err(Error::Unavailable(format!("your token cannot be refreshed: {problem}")));
            }
            if started.elapsed() >= TOKEN_WAIT {
                return Err(Error::Unavailable("your token was not refreshed in time; try again".to_owned()));
            }
            outdated_ms = Some(grant.tokens.requested_ms);
            sleep(delay).await;
            delay = (delay * 2).min(MAX_POLL_DELAY);
        }
    }

    /// Refreshes a version in the background, unless this node is already refreshing the grant.
    fn start_refresh(&self, key: GrantKey, version: u64, server: &Arc<UserSignIn>) {
        if !self.0.refreshing.lock().insert(key) {
            return;
        }
        let grants = self.clone();
        let server = Arc::clone(server);
        self.0.member.runtime().spawn(async move {
            if let Err(error) = grants.refresh(key, version, &server).await {
                tracing::warn!(server = %server.name, %error, "cannot refresh a user's token for an MCP server");
            }
            grants.0.refreshing.lock().remove(&key);
        });
    }

    async fn refresh(&self, key: GrantKey, version: u64, server: &UserSignIn) -> Result<(), Error> {
        // This fails without a quorum, before a claim is proposed whose outcome would be unknown.
        self.catch_up(LEADER_TIMEOUT).await?;
        let Some((stored, grant)) = self.read::<Grant>(&key) else { return Ok(()) };
        if stored.version != version || stored.claim.is_some() {
            return Ok(());
        }

        self.0.claims.fetch_add(1, Ordering::Relaxed);
        let result = self.claim_and_spend((key, version), grant, server).await;
        self.0.claims.fetch_sub(1, Ordering::Relaxed);
        result
    }

    async fn claim_and_spend(
        &self,
        (key, version): (GrantKey, u64),
        grant: Grant,
        server: &UserSignIn,
    ) -> Result<(), Error> {
        let Some(token) = &grant.tokens.refresh else { return Ok(()) };
        // The leader replaces the time.
        let claim = Claim { id: rand::random(), at: Timestamp(0) };
        if !self.commit(key, GrantChange::Claim { version, claim }).await? {
            return Ok(()); // Another node was faster.
        }

        let fetcher = Fetcher(Some(server));
        let result = grant.provider.refresh(fetcher, token).await;
        if let Err(error) = &result {
            tracing::warn!(server = %server.name, %error, "the provider did not refresh a user's token for an MCP server");
        }
        let count =
            |outcome: &'static str| metrics::counter!(MCP_TOKEN_REFRESHES, "outcome" => outcome).increment(1);
        let is_refreshed = result.is_ok();
        let next = match result {
            Ok(tokens) => {
                count("refreshed");
                grant.refreshed(tokens)
            }
            // A wrong secret of a configured client is the operator's to fix, and must not end anybody's grant.
            Err(error)
                if error.ends_grant() || (error.rejects_client() && grant.provider.client.is_dynamic) =>
            {
                count("ended");
                if error.rejects_client() {
                    self.forget_client(server, &grant.provider.client).await;
                }
                return self.commit(key, GrantChange::Delete { version }).await.map(drop);
            }
            // Providers have many codes for a token that they no longer accept.
            Err(error @ TokenError::Refused(_)) if !error.rejects_client() => {
                count("ended");
                grant.without_refresh_token()
            }
            Err(TokenError::Refused(_) | TokenError::Unprocessed(_)) => {
                count("postponed");
                grant.postponed(clock::unix_ms())
            }
            Err(TokenError::Unknown(_)) => {
                count("unknown");
                grant.possibly_spent(clock::unix_ms())
            }
        };

        let content = self.encrypt(&key.associated_data(), &next);
        let is_stored = self.commit(key, GrantChange::Finish { claim: claim.id, content }).await?;
        if is_refreshed && !is_stored {
            // If the grant was deleted meanwhile, nobody else knows of the new tokens.
            self.catch_up(LEADER_TIMEOUT).await?;
            if self.stored(&key).is_none() {
                next.provider.revoke(fetcher, &next.tokens).await?;
            }
        }
        Ok(())
    }

    /// Proposes a change until its outcome is known. Returns whether the last attempt was applied.
    async fn commit(&self, key: GrantKey, change: GrantChange) -> Result<bool, Error> {
        let deadline = Instant::now() + COMMIT_PERIOD;
        loop {
            match self.write(key, change.clone()).await {
                Ok(outcome) => return Ok(outcome.is_ok()),
                Err(error) if Instant::now() >= deadline => return Err(error),
                Err(_) => sleep(COMMIT_RETRY_DELAY).await,
            }
        }
    }
}
