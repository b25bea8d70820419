//! Authenticate: verifies the client's credentials. Budgets and the ledger use only the identity that this step
//! verified.
//!
//! The credentials are then removed from the call, so that they never reach an upstream.
//!
//! A client can be identified in two ways. The SecurityPolicy of its route rule (an `Access`) may define API keys or
//! JWT issuers. Otherwise the client must be a Consumer, which it proves with an API key, a token or a certificate.

mod jwt;
pub(crate) mod network;
pub mod session_token;

use std::sync::Arc;

use http::{HeaderMap, HeaderName, HeaderValue, Uri, header};
use serde_json::Value;
use smallvec::SmallVec;
use tollgate_config::ActiveConfig;
use tollgate_crds::{
    Access, ApiKeyAccess, ConsumerTable, Issuer, KeyRecord, KeyRejection, KeySource, RequestScope,
    TenantTable,
};
use tollgate_identity::consumer::Consumer;
use tollgate_identity::extract::{CredentialFinder, default_sources, remove_credential};
use tollgate_identity::person;
use tollgate_identity::token::{Token, TokenError};
use tollgate_runtime::clock;

use self::jwt::{authenticate_jwt, check_person, consumer_of_token, person_identity, verify_jwt};
use crate::call::caller::Caller;
use crate::call::{Call, Ingress};
use crate::refusal::Refusal;
use crate::state::gateway::Gateway;
use crate::steps::authenticate::session_token::{InvalidToken, TokenCipher, TokenKind};

/// The result of authenticating a request.
#[derive(Default)]
pub(crate) struct Authentication {
    /// The consumer and the API key. `None` for an anonymous client.
    pub(crate) identity: Option<KeyRecord>,
    /// Where in the request the credentials were found.
    pub(crate) sources: SmallVec<KeySource, 1>,
    /// Headers that authentication sets, replacing the client's values. None removes the header.
    pub(crate) headers: Vec<(HeaderName, Option<HeaderValue>)>,
    /// The issuer that has verified `token`.
    issuer: Option<Arc<Issuer>>,
    /// The claims of `token`.
    pub(crate) claims: Value,
    /// The client's JWT, or an empty string.
    pub(crate) token: String,
}

/// The configuration, and the part of it in which a credential is looked up.
#[derive(Clone, Copy)]
struct Realm<'a> {
    config: &'a ActiveConfig,
    scope: RequestScope<'a>,
}

impl Authentication {
    /// Removes the client's credentials from the call.
    pub(crate) fn remove_credentials(&self, config: &ActiveConfig, Call { headers, uri, .. }: &mut Call) {
        for source in &self.sources {
            remove_credential(source, headers, uri);
        }
        remove_other_keys(&config.snapshot.consumers, headers, uri);
    }

    pub(crate) fn into_caller(self) -> Caller {
        let mut caller = Caller::new(self.identity);
        caller.claims = self.claims;
        caller.token = self.token;
        caller
    }
}

/// Adds the end user that the body names, if the consumer is trusted to act for end users. An end user is a person on
/// whose behalf an application calls. The body is searched only if the configuration distinguishes end users.
pub(crate) fn with_end_user(config: &ActiveConfig, call: &Call, consumer: Consumer) -> Consumer {
    if let Consumer::Authenticated(known) = &consumer
        && known.trusted_for_end_users
        && config.snapshot.uses_end_user()
        && let Some(name) = crate::call::caller::end_user(known, call)
    {
        let known = tollgate_crds::Consumer { end_user: Some(name), ..(**known).clone() };
        return Consumer::Authenticated(Arc::new(known));
    }
    consumer
}

/// Removes any other Tollgate API keys that the client sent, so that they do not reach an upstream.
fn remove_other_keys(consumers: &ConsumerTable, headers: &mut HeaderMap, uri: &mut Uri) {
    for source in default_sources() {
        let finder = CredentialFinder { headers, query: uri.query().unwrap_or_default() };
        if finder.find(source).is_some_and(|key| is_own_credential(consumers, &key)) {
            remove_credential(source, headers, uri);
        }
    }
}

/// Whether the text is a Consumer's API key or a token from `tollgate token`, even an expired one.
fn is_own_credential(consumers: &ConsumerTable, text: &str) -> bool {
    // Looking the key up at time 0 also finds expired keys.
    text.starts_with(TokenKind::Model.prefix())
        || (consumers.keys().next().is_some() && consumers.find(text.as_bytes(), 0).is_ok())
}

/// Applies [`Authentication::headers`] to a request's headers.
pub(crate) fn set_headers(headers: &mut HeaderMap, updates: &[(HeaderName, Option<HeaderValue>)]) {
    for (name, value) in updates {
        headers.remove(name);
        if let Some(value) = value {
            headers.insert(name, value.clone());
        }
    }
}

/// Applies the rule's SecurityPolicy. If the policy identifies no client, requires a Consumer's credentials, unless
/// anonymous access is allowed.
pub(crate) async fn verify(
    ingress @ Ingress { gateway, config, .. }: Ingress<'_>,
    access: Option<&Arc<Access>>,
    scope: RequestScope<'_>,
    call @ Call { headers, uri, .. }: &Call,
) -> Result<Authentication, Refusal> {
    let config = &**config;
    let mut auth = Authentication::default();
    let certificate = network::check_certificate(ingress, call)?;
    let finder = CredentialFinder { headers, query: uri.query().unwrap_or_default() };

    if let Some(access) = access {
        // All fields are listed, so that a new one cannot be overlooked here.
        let Access {
            policy: _,
            resources: _,
            jwt,
            api_keys,
            external: _,
            cors: _,
            authorization: _,
            csrf: _,
        } = &**access;
        if let Some(keys) = api_keys {
            authenticate_policy_key(Realm { config, scope }, keys, &finder, &mut auth)?;
        }
        if let Some(tokens) = jwt {
            let realm = Realm { config, scope };
            Box::pin(authenticate_jwt(&gateway.key_sets, realm, tokens, &finder, &mut auth)).await?;
        }
        network::check_rules(access, call, &auth)?;
    }

    if auth.identity.is_none() && config.snapshot.requires_auth(scope) {
        // A valid client certificate identifies the client only if no key or token does.
        let unrouted = if scope.route.is_none() { Some(call) } else { None };
        let found = authenticate_consumer(gateway, config, &finder, unrouted).await;
        let (identity, source) = match (found, certificate) {
            (Ok((identity, source)), _) => (identity, Some(source)),
            (Err(refusal), Some(verified)) => (verified.identity(&config.snapshot.consumers, refusal)?, None),
            (Err(refusal), None) => return Err(refusal),
        };
        // A tenant's consumer may be barred from this Gateway or route. No model is involved yet.
        config.snapshot.tenants.check(&identity.consumer, scope).map_err(|scope| Refusal::Forbidden {
            caller: identity.consumer.full_name.clone(),
            scope,
            model: String::new(),
        })?;
        auth.identity = Some(identity);
        auth.sources.extend(source);
    }

    if let Some(identity) = &auth.identity {
        check_identity(config, identity, call)?;
    }
    network::check_origin(access, call, &auth)?;
    Ok(auth)
}

/// Checks that the client's user is still active, that its Team is valid, and that its address is allowed. This applies
/// to every kind of credential.
pub(crate) fn check_identity(
    config: &ActiveConfig,
    identity: &KeyRecord,
    call: &Call,
) -> Result<(), Refusal> {
    let inactive = |reason| Refusal::Inactive(reason, Some(Box::new(identity.clone())));
    config.check_active(identity, person::is_own_consumer).map_err(inactive)?;
    if identity.consumer.bound_by.as_ref().is_some_and(|team| team.is_invalid) {
        let reason = "a Team resource is invalid, so the limits of your team are unknown".to_owned();
        return Err(Refusal::Denied { reason, client: Some(Box::new(identity.clone())) });
    }
    network::check_address(identity, call)
}

/// Authenticates with one of the policy's API keys. If a Consumer has the same key, the client is that Consumer.
fn authenticate_policy_key(
    Realm { config, scope }: Realm<'_>,
    keys: &ApiKeyAccess,
    finder: &CredentialFinder<'_>,
    auth: &mut Authentication,
) -> Result<(), Refusal> {
    let ApiKeyAccess { clients, sources, client_header, sanitize: _ } = keys;
    let presented = sources.iter().find_map(|source| Some((source, finder.find(source)?)));
    let (source, key) = presented.ok_or(Refusal::NoKey)?;
    let now_s = now_s();
    let client = clients.find(key.as_bytes(), now_s).map_err(key_refusal)?;
    // `client` is the policy's own entry for the key. A Consumer with the same key takes its place, unless the
    // separation of tenants forbids that.
    let consumer = config.snapshot.consumers.find(key.as_bytes(), now_s).ok();
    let consumer = consumer.filter(|record| TenantTable::may_replace_identity(&record.consumer, scope));
    auth.identity = Some(consumer.unwrap_or(client).clone());
    auth.sources.push(source.clone());
    // The policy can ask for the client's name to be forwarded in a header.
    if let Some(name) = client_header {
        let id = HeaderValue::from_bytes(client.consumer.name.name.as_bytes()).ok();
        auth.headers.push((name.clone(), id));
    }
    Ok(())
}

/// Authenticates a Consumer by API key, by a token from `tollgate token`, or by a JWT from an issuer that any policy
/// defines. `unrouted` is the call, if no rule matches it.
async fn authenticate_consumer(
    gateway: &Gateway,
    config: &ActiveConfig,
    finder: &CredentialFinder<'_>,
    unrouted: Option<&Call>,
) -> Result<(KeyRecord, KeySource), Refusal> {
    let snapshot = &config.snapshot;
    let mut refusal = match find_consumer_key(&snapshot.consumers, finder) {
        Ok(found) => return Ok(found),
        Err(refusal) => refusal,
    };

    for source in default_sources() {
        if let Some(token) = finder.find(source).filter(|text| text.starts_with(TokenKind::Model.prefix())) {
            return Ok((authenticate_person(gateway, config, &token)?, source.clone()));
        }
    }

    // The last option is a JWT. If there is none, the API key's refusal stands.
    let name = header::AUTHORIZATION;
    let prefix = "Bearer ";
    let Some(text) = finder.header(&name, prefix) else { return Err(refusal) };
    let Ok(token) = Token::parse(text) else { return Err(refusal) };
    for issuer in snapshot.issuers.find(token.issuer()) {
        match Box::pin(verify_jwt(&gateway.key_sets, issuer, text)).await {
            Ok(token) => {
                check_person(config, &token)?;
                let subject = token.subject().map_err(token_refusal)?;
                if let Some(consumer) = consumer_of_token(config, issuer, token.issuer(), subject) {
                    let source = KeySource::Header { name, prefix: prefix.into() };
                    return Ok((KeyRecord::keyless(Arc::clone(consumer)), source));
                }
                // The request may name a model alias that the person's Team defines, which matches no rule. The person
                // is accepted here to resolve the alias. The rule of the real model then authenticates the token again.
                if let Some(call) = unrouted
                    && let Ok(Some(person)) = person_identity(config, issuer, &token)
                    && call.alias_target(&person.consumer).is_some()
                {
                    return Ok((person, KeySource::Header { name, prefix: prefix.into() }));
                }
                refusal = Refusal::BadToken { reason: "the subject (`sub`) matches no Consumer" };
            }
            Err(error) => refusal = error,
        }
    }
    Err(refusal)
}

/// Authenticates a person who has signed in, by the token that the command `tollgate token` printed.
fn authenticate_person(gateway: &Gateway, config: &ActiveConfig, token: &str) -> Result<KeyRecord, Refusal> {
    let refusal = |reason| Refusal::BadToken { reason };
    let sign_in = config.snapshot.sign_in.as_ref().ok_or(refusal("sign-in is not configured"))?;
    match TokenCipher::new(&gateway.member, sign_in).decrypt(TokenKind::Model, token) {
        // The first value is the token's expiry, which `decrypt` has checked.
        Ok((_, person)) => {
            config.people.check_session(&person)?;
            person::consumer(&config.snapshot, sign_in, &person)
                .map_err(|error| refusal(error.reason()))
                .map(KeyRecord::keyless)
        }
        Err(InvalidToken::Expired) => {
            Err(refusal("the token has expired; `tollgate token` prints a new one"))
        }
        Err(InvalidToken::Unknown) => Err(refusal("this cluster has not issued the token")),
    }
}

/// Looks for a Consumer's API key in every location that SDKs use. Unknown keys are ignored if a valid one is present.
fn find_consumer_key(
    consumers: &ConsumerTable,
    finder: &CredentialFinder<'_>,
) -> Result<(KeyRecord, KeySource), Refusal> {
    let now_s = now_s();
    let mut refusal = Refusal::NoKey;
    for source in default_sources() {
        let Some(key) = finder.find(source) else { continue };
        match consumers.find(key.as_bytes(), now_s) {
            Ok(identity) => return Ok((identity.clone(), source.clone())),
            // An expired key explains more than an unknown one, so its refusal is kept.
            Err(error) if !matches!(refusal, Refusal::ExpiredKey(_)) => refusal = key_refusal(error),
            Err(_) => {}
        }
    }
    Err(refusal)
}

fn now_s() -> u64 {
    clock::unix_ms() / 1_000
}

fn token_refusal(error: TokenError) -> Refusal {
    Refusal::BadToken { reason: error.reason() }
}

fn key_refusal(error: KeyRejection) -> Refusal {
    match error {
        KeyRejection::Unknown => Refusal::UnknownKey,
        KeyRejection::Expired(key) => Refusal::ExpiredKey(Box::new(key)),
    }
}
