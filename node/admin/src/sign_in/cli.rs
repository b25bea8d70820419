//! The steps of a sign-in that `tollgate login` and `tollgate token` call.

use serde::{Deserialize, Serialize};
use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::sign_in::{StartRequest, Started, TokenRequest, Tokens};
use tollgate_crds::{Person, SignIn};
use tollgate_pipeline::session_token::{TokenCipher, TokenKind};
use tollgate_ratelimit::time::DAY_MS;
use tollgate_runtime::clock;

use super::provider::Provider;
use super::{Client, admit, begin, expiry_ms, finish, read_state, settings};
use crate::Admin;
use crate::admin_request::AdminRequest;
use crate::reply::{Json, JsonResult};

/// The time after which a person must sign in again, even if the provider would still refresh.
const MAX_SESSION_MS: u64 = 30 * DAY_MS;
/// The length of a SHA-256 hash in Base64 without padding.
const CHALLENGE_BYTES: usize = 43;

/// The content of a refresh token.
#[derive(Serialize, Deserialize)]
struct Refresh {
    provider_token: String,
    subject: String,
    team: Option<String>,
}

/// A session that the provider has just confirmed.
struct Session {
    person: Person,
    /// The provider's refresh token, if it has issued one.
    provider_token: Option<String>,
    /// The team that the person has asked to act for.
    team: Option<String>,
    /// When the session can no longer be refreshed, in Unix milliseconds.
    end_ms: u64,
}

/// Handles `/auth/start`.
pub(crate) async fn start(AdminRequest { admin, body, .. }: AdminRequest) -> JsonResult<Started> {
    let StartRequest { challenge, port, team } = body.json().await?;
    if challenge.len() != CHALLENGE_BYTES {
        return Err(ApiError::bad_request("challenge: expected a PKCE challenge with the method S256"));
    }
    let (url, state) = begin(&admin, challenge, team, Client::Cli(port)).await?;
    Ok(Json(Started { url, state }))
}

/// Handles `/auth/token`.
pub(crate) async fn token(AdminRequest { admin, body, .. }: AdminRequest) -> JsonResult<Tokens> {
    let request: TokenRequest = body.json().await?;
    let sign_in = settings(&admin)?;
    let session = match &request.refresh_token {
        Some(token) => refresh_session(&admin, &sign_in, token).await?,
        None => new_session(&admin, &sign_in, request).await?,
    };
    issue(&admin, &sign_in, session).map(Json)
}

/// Finishes a sign-in with the provider's code.
async fn new_session(admin: &Admin, sign_in: &SignIn, request: TokenRequest) -> Result<Session, ApiError> {
    let state = read_state(admin, sign_in, &request.state)?;
    let team = state.team.clone();
    let (person, provider_token) = finish(admin, sign_in, state, request.code, request.verifier).await?;
    Ok(Session { person, provider_token, team, end_ms: clock::unix_ms() + MAX_SESSION_MS })
}

/// Continues a session with the person's current claims.
async fn refresh_session(admin: &Admin, sign_in: &SignIn, token: &str) -> Result<Session, ApiError> {
    let refresh = TokenCipher::new(&admin.gateway.member, sign_in).decrypt(TokenKind::Refresh, token);
    let (end_ms, Refresh { provider_token, subject, team }) =
        refresh.map_err(|_| ApiError::unauthorized("the session has ended; sign in again"))?;

    let identity = Provider::discover(sign_in).await?.refresh(provider_token, &subject).await?;
    let (person, _) = admit(admin, sign_in, &identity.claims, team.clone()).await?;

    // A session that began before its user was offboarded must not be refreshed.
    let began_ms = end_ms.saturating_sub(MAX_SESSION_MS);
    let is_current = admin.gateway.config.latest().people.check_issued(&person.user, began_ms);
    is_current.map_err(|reason| ApiError::unauthorized(reason.to_string()))?;
    Ok(Session { person, provider_token: identity.refresh_token, team, end_ms })
}

/// Encrypts the session's tokens: one for the admin API, one for model requests if the person may make them, and a
/// refresh token if the provider has issued one.
fn issue(admin: &Admin, sign_in: &SignIn, session: Session) -> Result<Tokens, ApiError> {
    let Session { person, provider_token, team, end_ms } = session;
    let may_call_models = sign_in.authorize(&person).map_err(ApiError::forbidden)?.may_call_models;
    let refresh = provider_token.map(|provider_token| Refresh {
        provider_token,
        subject: person.subject.clone(),
        team,
    });

    let cipher = TokenCipher::new(&admin.gateway.member, sign_in);
    let expires_ms = expiry_ms(sign_in);
    Ok(Tokens {
        session_token: cipher.encrypt(TokenKind::Session, &person, expires_ms),
        model_token: may_call_models.then(|| cipher.encrypt(TokenKind::Model, &person, expires_ms)),
        refresh_token: refresh.map(|refresh| cipher.encrypt(TokenKind::Refresh, &refresh, end_ms)),
        expires_in_s: sign_in.token_lifetime.as_secs(),
    })
}
