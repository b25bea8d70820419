//! Sign-in with OpenID Connect: the authorization code flow with PKCE.
//!
//! ```text
//! browser  GET /auth/login ─▶ provider ─▶ GET /auth/callback ─▶ session cookie
//! CLI      POST /auth/start ─▶ provider ─▶ GET /auth/callback ─▶ the CLI's port ─▶ POST /auth/token
//! ```
//!
//! Nodes store no sessions, so each step can reach another node. The `state` parameter is encrypted, and only the
//! client that began a sign-in has its PKCE verifier.

pub(super) mod browser;
pub(super) mod cli;
mod provider;

use std::sync::Arc;
use std::time::Duration;

use openidconnect::{PkceCodeChallenge, PkceCodeVerifier};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tollgate_admin_types::error::ApiError;
use tollgate_cluster::state::revisions::ChangeSource;
use tollgate_config::store::Author;
use tollgate_crds::{Grant, Person, SignIn};
use tollgate_pipeline::session_token::{TokenCipher, TokenKind};
use tollgate_runtime::clock;

pub(super) use self::provider::DiscoveryCache;
use self::provider::{AuthorizationRequest, Provider};
use super::Admin;

pub(super) const CALLBACK_PATH: &str = "/auth/callback";
/// The time that a person has at the provider.
const SIGN_IN_TIMEOUT_MS: u64 = 10 * 60 * 1_000;
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(3);

/// A sign-in that is in progress.
#[derive(Serialize, Deserialize)]
struct State {
    nonce: String,
    /// The PKCE challenge.
    challenge: String,
    team: Option<String>,
    client: Client,
}

/// Where a sign-in began.
#[derive(Serialize, Deserialize)]
enum Client {
    /// The console, with the query string to return to.
    Browser(String),
    /// The CLI, with the loopback port on which it waits. Without a port, the person copies the code.
    Cli(Option<u16>),
    /// A link to the admin port, with the path and query to return to.
    Link(String),
}

pub(super) fn settings(admin: &Admin) -> Result<Arc<SignIn>, ApiError> {
    let sign_in = admin.gateway.config.latest().snapshot.sign_in.clone();
    sign_in.ok_or_else(|| ApiError::not_found("sign-in is not configured: there is no valid SignIn resource"))
}

/// Returns the provider's URL for a new sign-in, and its `state` parameter.
async fn begin(
    admin: &Admin,
    challenge: String,
    team: Option<String>,
    client: Client,
) -> Result<(String, String), ApiError> {
    let sign_in = settings(admin)?;
    let provider = Provider::cached(&sign_in, &admin.caches.discovery).await?;
    // Offline access means that the provider issues a refresh token. Only the CLI keeps one.
    let is_offline = matches!(client, Client::Cli(_));
    let pending = State { nonce: hex::encode(rand::random::<[u8; 16]>()), challenge, team, client };
    let expires_ms = clock::unix_ms() + SIGN_IN_TIMEOUT_MS;
    let state =
        TokenCipher::new(&admin.gateway.member, &sign_in).encrypt(TokenKind::State, &pending, expires_ms);

    let request = AuthorizationRequest {
        state: &state,
        nonce: &pending.nonce,
        challenge: &pending.challenge,
        is_offline,
    };
    Ok((provider.authorization_url(&request), state))
}

/// Decrypts the `state` parameter. Fails if it has expired, or if this cluster did not issue it.
fn read_state(admin: &Admin, sign_in: &SignIn, state: &str) -> Result<State, ApiError> {
    let state = TokenCipher::new(&admin.gateway.member, sign_in).decrypt(TokenKind::State, state);
    state
        .map(|(_, state)| state)
        .map_err(|_| ApiError::bad_request("this sign-in has expired or is invalid; start again"))
}

/// Redeems the provider's code. Returns the person and the provider's refresh token.
async fn finish(
    admin: &Admin,
    sign_in: &SignIn,
    state: State,
    code: String,
    verifier: String,
) -> Result<(Person, Option<String>), ApiError> {
    // The verifier is checked here too, because some providers ignore PKCE. The lengths are those of RFC 7636, section
    // 4.1.
    let began_elsewhere =
        || ApiError::bad_request("this sign-in began elsewhere, or a newer one has replaced it; start again");
    if !(43..=128).contains(&verifier.len()) {
        return Err(began_elsewhere());
    }
    let verifier = PkceCodeVerifier::new(verifier);
    if PkceCodeChallenge::from_code_verifier_sha256(&verifier).as_str() != state.challenge {
        return Err(began_elsewhere());
    }

    let identity = Provider::discover(sign_in).await?.redeem(code, verifier, state.nonce).await?;
    let (person, grant) = admit(admin, sign_in, &identity.claims, state.team).await?;
    let note = missing_claims(sign_in, &identity.claims);
    tracing::info!(user = %person.user, role = %grant.role, team = grant.team, "signed in{note}");
    Ok((person, identity.refresh_token))
}

/// Applies the rules to the claims that the provider has just confirmed. A refusal says what arrived.
async fn admit(
    admin: &Admin,
    sign_in: &SignIn,
    claims: &Value,
    team: Option<String>,
) -> Result<(Person, Grant), ApiError> {
    let refuse = |reason: String| {
        let message =
            format!("{reason}{}. {}", missing_claims(sign_in, claims), sign_in.describe_claims(claims));
        tracing::warn!("sign-in refused: {}", message.replace(char::is_control, " "));
        ApiError::forbidden(message)
    };
    let mut person = sign_in.person(claims, team).map_err(refuse)?;
    person.confirmed_ms = clock::unix_ms();
    let grant = sign_in.authorize(&person).map_err(refuse)?.grant;

    let config = admin.gateway.config.latest();
    config
        .people
        .check_user(&person.user)
        .map_err(|reason| ApiError::forbidden(format!("{}: {reason}", person.user)))?;

    if let Some(change) = config.people.confirmation(sign_in, &person.user, person.confirmed_ms) {
        // Record the sign-in. A failure is only logged, because people must be able to sign in without a leader.
        let author = Author { name: &person.user, source: ChangeSource::Keys };
        match admin.store.write(&[change], author, CONFIRMATION_TIMEOUT).await {
            // Keys stop working if their user has not signed in for a while. Wait until all nodes know of this sign-in,
            // so that they accept the keys again.
            Ok(revision) => drop(super::revocation::confirm(admin, revision).await),
            Err(error) => {
                tracing::warn!(user = %person.user, "cannot record the sign-in, so the user's keys may lapse: {error}");
            }
        }
    }
    Ok((person, grant))
}

/// A note for a message that names the configured claims which the provider did not send. Empty if there are none.
fn missing_claims(sign_in: &SignIn, claims: &Value) -> String {
    let missing = sign_in.missing_claims(claims).join("`, `");
    if missing.is_empty() { String::new() } else { format!(" (the provider sent no claim `{missing}`)") }
}

/// When tokens that are issued now expire, in Unix milliseconds.
fn expiry_ms(sign_in: &SignIn) -> u64 {
    clock::unix_ms() + sign_in.token_lifetime.as_secs() * 1_000
}
