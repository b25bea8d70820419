//! The requests to the OpenID provider, and the verification of its responses.

use std::error::Error;
use std::io;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::StatusCode;
use openidconnect::core::{
    CoreAuthPrompt, CoreAuthenticationFlow, CoreClient, CoreClientAuthMethod, CoreErrorResponseType,
    CoreGenderClaim, CoreRequestTokenError, CoreTokenResponse,
};
use openidconnect::{
    AdditionalClaims, AdditionalProviderMetadata, AuthType, AuthorizationCode, ClientId, ClientSecret,
    CsrfToken, EndpointMaybeSet, EndpointNotSet, EndpointSet, HttpRequest, HttpResponse, IssuerUrl, Nonce,
    NonceVerifier, OAuth2TokenResponse as _, PkceCodeVerifier, ProviderMetadata, RedirectUrl, RefreshToken,
    RequestTokenError, Scope, SubjectIdentifier, TokenResponse as _, UserInfoClaims, core,
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use tollgate_admin_types::error::ApiError;
use tollgate_crds::SignIn;
use tollgate_identity::token::Token;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Anybody can begin a sign-in, so that step must not cause a request to the provider each time.
const CACHE_TTL: Duration = Duration::from_mins(5);
/// Asks for a refresh token (OpenID Connect Core, section 11).
const OFFLINE_SCOPE: &str = "offline_access";

/// The OpenID client. Its type parameters say which of the provider's endpoints are known, in this order:
/// authorization, device authorization, introspection, revocation, token and userinfo.
type Client = CoreClient<
    EndpointSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointMaybeSet,
    EndpointMaybeSet,
>;

/// The standard discovery document, extended with `VendorMetadata`.
type Metadata = ProviderMetadata<
    VendorMetadata,
    core::CoreAuthDisplay,
    CoreClientAuthMethod,
    core::CoreClaimName,
    core::CoreClaimType,
    core::CoreGrantType,
    core::CoreJweContentEncryptionAlgorithm,
    core::CoreJweKeyManagementAlgorithm,
    core::CoreJsonWebKey,
    core::CoreResponseMode,
    core::CoreResponseType,
    core::CoreSubjectIdentifierType,
>;

#[derive(Clone, Debug, Serialize, Deserialize)]
struct VendorMetadata {
    /// Only Entra ID has this field, in all of its clouds.
    cloud_instance_name: Option<Value>,
}

impl AdditionalProviderMetadata for VendorMetadata {}

/// The last discovery document, and the time at which it was fetched.
#[derive(Default)]
pub(crate) struct DiscoveryCache(Mutex<Option<(Instant, Metadata)>>);

pub(super) struct Provider<'a> {
    sign_in: &'a SignIn,
    client: Client,
    supported_scopes: Vec<String>,
    /// Whether the provider is Microsoft Entra ID.
    is_entra: bool,
}

pub(super) struct AuthorizationRequest<'a> {
    pub(super) state: &'a str,
    pub(super) nonce: &'a str,
    /// The PKCE code challenge (RFC 7636).
    pub(super) challenge: &'a str,
    /// Whether to ask for a refresh token.
    pub(super) is_offline: bool,
}

/// What the provider has confirmed.
pub(super) struct VerifiedIdentity {
    pub(super) claims: Value,
    pub(super) refresh_token: Option<String>,
}

/// The claims of a userinfo response that the standard does not define.
#[derive(Debug, Serialize, Deserialize)]
struct OtherClaims {
    #[serde(flatten)]
    all: Map<String, Value>,
}

impl AdditionalClaims for OtherClaims {}

impl<'a> Provider<'a> {
    /// Fetches the provider's discovery document and current keys.
    pub(super) async fn discover(sign_in: &'a SignIn) -> Result<Self, ApiError> {
        Self::new(sign_in, fetch_metadata(sign_in).await?)
    }

    /// Like `discover`, but the keys may be out of date.
    pub(super) async fn cached(sign_in: &'a SignIn, cache: &DiscoveryCache) -> Result<Self, ApiError> {
        let cached = || cache.0.lock();
        let known = cached()
            .clone()
            .filter(|(at, known)| at.elapsed() < CACHE_TTL && **known.issuer() == sign_in.issuer);
        if let Some((_, metadata)) = known {
            return Self::new(sign_in, metadata);
        }
        let metadata = fetch_metadata(sign_in).await?;
        *cached() = Some((Instant::now(), metadata.clone()));
        Self::new(sign_in, metadata)
    }

    fn new(sign_in: &'a SignIn, metadata: Metadata) -> Result<Self, ApiError> {
        let supported_scopes =
            metadata.scopes_supported().into_iter().flatten().map(|scope| scope.to_string()).collect();
        // Basic authentication is the default (OpenID Connect Discovery, section 3).
        let methods = metadata.token_endpoint_auth_methods_supported();
        let takes_basic =
            methods.is_none_or(|methods| methods.contains(&CoreClientAuthMethod::ClientSecretBasic));
        let is_entra = metadata.additional_metadata().cloud_instance_name.is_some();
        let secret =
            sign_in.client_secret.as_ref().map(|secret| ClientSecret::new(secret.expose().to_owned()));
        let redirect = RedirectUrl::new(format!("{}{}", sign_in.url, super::CALLBACK_PATH));
        let client =
            CoreClient::from_provider_metadata(metadata, ClientId::new(sign_in.client_id.clone()), secret)
                .set_redirect_uri(redirect.map_err(|error| failure("spec.url is invalid", &error))?)
                .set_auth_type(if takes_basic { AuthType::BasicAuth } else { AuthType::RequestBody });
        Ok(Self { sign_in, client, supported_scopes, is_entra })
    }

    /// The provider's page to which a person is sent to sign in.
    pub(super) fn authorization_url(&self, request: &AuthorizationRequest<'_>) -> String {
        let supports = |scope: &str| self.supported_scopes.iter().any(|supported| supported == scope);
        let defaults = ["email", "profile"].into_iter().chain(supports("groups").then_some("groups"));
        let mut scopes = self.sign_in.scopes.clone().unwrap_or_else(|| defaults.map(str::to_owned).collect());
        // The library adds `openid` itself, and the offline scope is decided below.
        scopes.retain(|scope| !["openid", OFFLINE_SCOPE].contains(&scope.as_str()));
        let is_offline = request.is_offline && self.sign_in.offline_access;
        if is_offline && supports(OFFLINE_SCOPE) {
            scopes.push(OFFLINE_SCOPE.to_owned());
        }

        let state = CsrfToken::new(request.state.to_owned());
        let nonce = Nonce::new(request.nonce.to_owned());
        let mut url = self
            .client
            .authorize_url(CoreAuthenticationFlow::AuthorizationCode, || state, || nonce)
            .add_scopes(scopes.into_iter().map(Scope::new))
            .add_extra_param("code_challenge", request.challenge)
            .add_extra_param("code_challenge_method", "S256");
        // To get a refresh token, a client must also force the consent page (OpenID Connect Core, section 11). Entra ID
        // is the exception: the scope is enough there, and forcing the page fails with the error AADSTS90094 in
        // organizations whose users may not give consent.
        if is_offline && !self.is_entra {
            // Google has `access_type` instead of the scope (its guide "OpenID Connect", "Refresh tokens").
            url = url.add_prompt(CoreAuthPrompt::Consent).add_extra_param("access_type", "offline");
        }
        // The other two results are the `state` and the nonce that were passed in above.
        let (url, ..) = url.url();
        url.into()
    }

    /// Exchanges an authorization code.
    pub(super) async fn redeem(
        &self,
        code: String,
        verifier: PkceCodeVerifier,
        nonce: String,
    ) -> Result<VerifiedIdentity, ApiError> {
        let request = self.client.exchange_code(AuthorizationCode::new(code));
        let request = request.map_err(|error| failure("the provider has no token endpoint", &error))?;
        let response = request.set_pkce_verifier(verifier).request_async(&send).await.map_err(token_error)?;
        let claims = self.verify(&response, &Nonce::new(nonce))?;
        let claims =
            claims.ok_or_else(|| ApiError::new(StatusCode::BAD_GATEWAY, "the provider sent no ID token"))?;
        self.complete(claims, &response).await
    }

    /// Asks the provider for a person's current claims.
    pub(super) async fn refresh(&self, token: String, subject: &str) -> Result<VerifiedIdentity, ApiError> {
        let token = RefreshToken::new(token);
        let request = self.client.exchange_refresh_token(&token);
        let request = request.map_err(|error| failure("the provider has no token endpoint", &error))?;
        let response = request.request_async(&send).await.map_err(refresh_error)?;
        // This ID token is optional and needs no nonce (OpenID Connect Core, section 12.2).
        let claims =
            self.verify(&response, |_: Option<&Nonce>| Ok(()))?.unwrap_or_else(|| json!({"sub": subject}));
        if claims["sub"] != subject {
            return Err(ApiError::unauthorized("the provider has refreshed the session of another subject"));
        }
        // If the provider issues no new refresh token, the old one stays valid.
        let identity = self.complete(claims, &response).await?;
        Ok(VerifiedIdentity {
            refresh_token: identity.refresh_token.or(Some(token.into_secret())),
            ..identity
        })
    }

    /// Verifies the response's ID token, if it has one, and returns all its claims.
    fn verify(
        &self,
        response: &CoreTokenResponse,
        nonce: impl NonceVerifier,
    ) -> Result<Option<Value>, ApiError> {
        let Some(token) = response.id_token() else { return Ok(None) };
        let invalid = |reason: &str| {
            ApiError::new(StatusCode::BAD_GATEWAY, format!("the ID token is invalid: {reason}"))
        };
        // The library requires this client among the audiences. Others are allowed too, provided that `azp`, which is
        // checked below, does not name another client.
        let verifier = self.client.id_token_verifier().set_other_audience_verifier_fn(|_| true);
        let claims = token.claims(&verifier, nonce).map_err(|error| invalid(&causes(&error)))?;
        if claims.authorized_party().is_some_and(|party| **party != self.sign_in.client_id) {
            return Err(invalid("it was issued to another client (`azp`)"));
        }
        // The library keeps only the standard claims, so the verified token is parsed again to get all of them.
        Ok(Some(Token::parse(&token.to_string()).map_err(|error| invalid(error.reason()))?.into_claims()))
    }

    /// Builds the identity from `claims` and the response's refresh token. If a claim that the SignIn needs is missing,
    /// first fills in the missing claims from the provider's userinfo endpoint.
    async fn complete(
        &self,
        mut claims: Value,
        response: &CoreTokenResponse,
    ) -> Result<VerifiedIdentity, ApiError> {
        let subject = SubjectIdentifier::new(claims["sub"].as_str().unwrap_or_default().to_owned());
        if !self.sign_in.missing_claims(&claims).is_empty()
            && let Ok(request) = self.client.user_info(response.access_token().clone(), Some(subject))
        {
            let info: UserInfoClaims<OtherClaims, CoreGenderClaim> = request
                .request_async(&send)
                .await
                .map_err(|error| failure("the userinfo request failed", &error))?;
            for (name, value) in json!(info).as_object().into_iter().flatten() {
                if claims[name].is_null() {
                    claims[name] = value.clone();
                }
            }
        }
        Ok(VerifiedIdentity {
            claims,
            refresh_token: response.refresh_token().map(|token| token.secret().clone()),
        })
    }
}

async fn fetch_metadata(sign_in: &SignIn) -> Result<Metadata, ApiError> {
    let issuer =
        IssuerUrl::new(sign_in.issuer.clone()).map_err(|error| failure("spec.issuer is invalid", &error))?;
    let metadata = Metadata::discover_async(issuer, &send).await;
    metadata.map_err(|error| failure(&format!("OpenID discovery at {} failed", sign_in.issuer), &error))
}

async fn send(request: HttpRequest) -> io::Result<HttpResponse> {
    let response = tollgate_upstream::outbound::call(request.map(Bytes::from), REQUEST_TIMEOUT).await;
    Ok(response.map_err(io::Error::other)?.map(Vec::from))
}

/// Like `token_error`, but `invalid_request` also ends the sign-in. The provider Dex reports an expired refresh token
/// in this way (its `server/grants/refresh.go`).
fn refresh_error(error: CoreRequestTokenError<io::Error>) -> ApiError {
    if let RequestTokenError::ServerResponse(response) = &error
        && *response.error() == CoreErrorResponseType::InvalidRequest
    {
        return ended(response);
    }
    token_error(error)
}

/// The error that tells the person to sign in again.
fn ended(response: &impl std::fmt::Display) -> ApiError {
    ApiError::unauthorized(format!("the provider has ended this sign-in ({response}); sign in again"))
}

/// Converts an error of the token endpoint: 401 if the person must sign in again, and otherwise 502.
fn token_error(error: CoreRequestTokenError<io::Error>) -> ApiError {
    match &error {
        RequestTokenError::ServerResponse(response)
            if *response.error() == CoreErrorResponseType::InvalidGrant =>
        {
            ended(response)
        }
        // Keycloak's error for a user without the role `offline_access`.
        RequestTokenError::ServerResponse(response) if response.error().as_ref() == "not_allowed" => failure(
            "the provider refuses offline access; allow it, or set `offlineAccess: false` in the SignIn",
            &error,
        ),
        RequestTokenError::Parse(..) => failure("the provider's token response cannot be read", &error),
        RequestTokenError::ServerResponse(_)
        | RequestTokenError::Request(_)
        | RequestTokenError::Other(_) => {
            // `map_err` passes the error by value, and Clippy requires that such a parameter is consumed.
            let consumed = error;
            failure("the token request failed; check the client ID and secret", &consumed)
        }
    }
}

fn failure(what: &str, error: &dyn Error) -> ApiError {
    ApiError::new(StatusCode::BAD_GATEWAY, format!("{what}: {}", causes(error)))
}

/// Joins the messages of an error and of all its sources.
fn causes(error: &dyn Error) -> String {
    std::iter::successors(Some(error), |error| (*error).source())
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(": ")
}
