//! Takes a user from a link to the provider's page, and stores the grant when they return: the authorization code flow
//! with PKCE.
//!
//! Nodes keep nothing in between, so each step can reach another node. The `state` parameter is encrypted and bound to
//! the user, who must be signed in at both steps.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use oauth2::PkceCodeChallenge;
use serde::{Deserialize, Serialize};
use tollgate_cluster::state::mcp_grants::GrantChange;
use tollgate_crds::{ResourceName, UserSignIn};
use tollgate_runtime::clock;
use url::Url;

use crate::challenge::{MAX_SCOPE_BYTES, merge_scopes};
use crate::discovery::{Discovered, discover};
use crate::error::{Error, error_code};
use crate::fetch::Fetcher;
use crate::grant::{Grant, Provider};
use crate::link::{CALLBACK_PATH, Link, server_id, server_url, unknown_server};
use crate::provider::{Authorization, TokenError};
use crate::registration::ClientRequest;
use crate::store::Grants;
use crate::user::User;

/// The time that a user has at the provider.
const CONSENT_TIMEOUT_MS: u64 = 10 * 60 * 1_000;

/// The provider's redirect (RFC 6749, section 4.1.2, and RFC 9207).
pub struct Callback {
    /// The server whose redirect URI was called.
    pub server: ResourceName,
    pub state: Option<String>,
    pub code: Option<String>,
    pub error: Option<String>,
    pub iss: Option<String>,
}

/// The content of the `state` parameter.
#[derive(Serialize, Deserialize)]
struct Pending {
    server_id: String,
    scope: String,
    /// The PKCE verifier.
    verifier: String,
    /// The result of `fingerprint`.
    provider: String,
    begun_ms: u64,
}

impl Grants {
    /// Returns the provider's page for the user who has opened a link.
    pub async fn begin(&self, user: &User, link: &Link) -> Result<String, Error> {
        let server = self.verify(user, link)?;
        self.check_format()?;
        let begun_ms = clock::unix_ms();
        let discovered = discover(&server).await?;
        let scope = merge_scopes([discovered.scope.as_str(), &link.scope]);
        if scope.len() > MAX_SCOPE_BYTES {
            return Err(Error::Provider(
                "the server asks for too many scopes; set userSignIn.scopes".to_owned(),
            ));
        }
        let provider = self.provider(&server, &discovered, &scope).await?;

        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let pending = Pending {
            server_id: server_id(&server),
            scope,
            verifier: verifier.into_secret(),
            provider: self.fingerprint(&provider),
            begun_ms,
        };
        Ok(provider.authorization_url(Authorization {
            endpoint: Fetcher(Some(&server)).check(&discovered.metadata.authorization_endpoint)?,
            redirect: self.redirect_uri(&server)?,
            scope: &pending.scope,
            state: BASE64.encode(self.encrypt(&state_name(user), &pending).0),
            challenge,
        }))
    }

    /// Redeems the provider's code, and stores the grant.
    pub async fn finish(&self, user: &User, callback: Callback) -> Result<(), Error> {
        let pending = self.read_state(user, callback.state.as_deref().unwrap_or_default())?;
        let server = self.server(&pending.server_id).ok_or_else(unknown_server)?;
        let discovered = discover(&server).await?;
        let provider = self.provider(&server, &discovered, &pending.scope).await?;
        if self.fingerprint(&provider) != pending.provider {
            return Err(Error::Denied(
                "the server's sign-in has changed meanwhile; open the link again".to_owned(),
            ));
        }
        let code = accept(callback, &server, &discovered)?;

        let fetcher = Fetcher(Some(&server));
        let tokens = provider.redeem(fetcher, (code, pending.verifier), self.redirect_uri(&server)?).await;
        if tokens.as_ref().is_err_and(TokenError::rejects_client) {
            self.forget_client(&server, &provider.client).await;
        }
        let key = self.key(user, &pending.server_id);
        self.try_catch_up().await;
        let replaced = self.read::<Grant>(&key).map_or_default(|(_, earlier)| earlier.into_replaced());
        let grant = Grant {
            server_id: pending.server_id,
            server_name: server.name.name.clone(),
            server_url: server.resource.clone(),
            connected_ms: pending.begun_ms,
            scope: pending.scope,
            provider,
            tokens: tokens?,
            is_reusable: false,
            retry_ms: 0,
            replaced,
        };
        let outcome = self.write(key, GrantChange::Put(self.encrypt(&key.associated_data(), &grant))).await?;
        outcome.map_err(|refused| Error::Unavailable(format!("cannot store the connection: {refused}")))?;

        // An offboarding that ran meanwhile has not seen this grant.
        self.try_catch_up().await;
        if let Err(inactive) = self.0.config.latest().people.check_issued(user.name(), grant.connected_ms) {
            self.delete(key).await?;
            return Err(Error::Denied(inactive.to_string()));
        }
        Ok(())
    }

    fn read_state(&self, user: &User, state: &str) -> Result<Pending, Error> {
        let encrypted = BASE64.decode(state).unwrap_or_default();
        let pending: Option<Pending> = self.decrypt(&state_name(user), &encrypted);
        pending.filter(|pending| clock::unix_ms() < pending.begun_ms + CONSENT_TIMEOUT_MS).ok_or_else(|| {
            Error::Denied(
                "this sign-in has expired, or somebody else began it; open the link again".to_owned(),
            )
        })
    }

    async fn provider(
        &self,
        server: &UserSignIn,
        discovered: &Discovered,
        scope: &str,
    ) -> Result<Provider, Error> {
        let Discovered { metadata, resource, scope: _ } = discovered;
        let sign_in = self.sign_in()?;
        let revocation = metadata.revocation_endpoint.clone();
        Ok(Provider {
            client: self.client(ClientRequest { sign_in: &sign_in, server, metadata, scope }).await?,
            issuer: metadata.issuer.clone(),
            token_endpoint: metadata.token_endpoint.clone(),
            revocation_endpoint: revocation.filter(|url| Fetcher(Some(server)).check(url).is_ok()),
            resource: resource.clone(),
        })
    }

    /// Shows that the code goes to the provider to which the user was sent, although discovery runs twice.
    fn fingerprint(&self, Provider { issuer, token_endpoint, client, .. }: &Provider) -> String {
        BASE64.encode(self.hash(&["provider", issuer, token_endpoint, &client.id]))
    }

    fn redirect_uri(&self, server: &UserSignIn) -> Result<Url, Error> {
        let url = server_url(&*self.sign_in()?, &server.name, CALLBACK_PATH);
        url.parse().map_err(|error| Error::Unavailable(format!("the SignIn's url is invalid: {error}")))
    }
}

/// The associated data of a `state` parameter.
fn state_name(user: &User) -> String {
    format!("state of {}", user.name())
}

/// Returns the code of a redirect that comes from the expected provider. An error is believed only after that check
/// (RFC 9207, section 2.4).
fn accept(
    callback: Callback,
    server: &UserSignIn,
    Discovered { metadata, .. }: &Discovered,
) -> Result<String, Error> {
    let is_from_issuer = match &callback.iss {
        Some(issuer) => *issuer == metadata.issuer,
        None => metadata.authorization_response_iss_parameter_supported != Some(true),
    };
    if !is_from_issuer || callback.server != server.name {
        return Err(Error::Denied("the response comes from another provider than the server's".to_owned()));
    }
    callback.code.ok_or_else(|| {
        let reason = callback.error.as_deref().map_or_else(|| "no code".to_owned(), error_code);
        Error::Denied(format!("the provider has refused: {reason}"))
    })
}
