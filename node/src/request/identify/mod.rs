//! Identify: authenticates the client. Budgets and the ledger use only the identity that this step verified.
//!
//! Each rule defines its own authentication, so the rule is looked up here and passed to the route step. The client's
//! credentials are removed from the request, so that they never reach an upstream.

use std::collections::BTreeMap;
use std::sync::Arc;

use http::{HeaderMap, HeaderName, HeaderValue, Uri, header};
use serde_json::Value;
use smallvec::SmallVec;
use tollgate_crds::{
    Access, Allowlist, ApiKeyAccess, ClaimHeader, ConsumerTable, Issuer, JwtAccess, KeyRecord, KeyRejection,
    KeySource, ListenerId, ResourceName, Rule,
};
use tollgate_runtime::clock;

use super::accept::{Accepted, Kind};
use super::refusal::Refusal;
use super::route::{self, Matched};
use crate::config::ActiveConfig;
use crate::identity::consumer::Consumer;
use crate::identity::extract::{CredentialFinder, default_sources, remove_credential};
use crate::identity::key_sets::{Freshness, KeySetCache};
use crate::identity::token::{Token, TokenError};
use crate::telemetry::context::RequestContext;

/// A client that passed authentication.
pub(crate) struct Caller {
    pub(crate) consumer: Consumer,
    /// The name of the API key that was used, never the secret itself.
    pub(crate) api_key: Option<Arc<str>>,
    /// The key's own allowlist, if it restricts the consumer's access further.
    allowed: Option<Arc<Allowlist>>,
    /// The claims of the client's JWT, or null without one.
    pub(crate) claims: Value,
    /// The client's JWT, or empty without one.
    pub(crate) token: String,
    /// The rule that the client was authenticated for. None if no rule matches the request.
    pub(crate) rule: Option<Matched>,
}

impl Caller {
    /// Checks that the consumer and its key are both allowed to use `model` through `rule`.
    pub(super) fn authorize(&self, rule: &Rule, model: &str) -> Result<(), Refusal> {
        let forbidden = self.allowlists().find_map(|allowed| allowed.check(rule, model).err());
        let name = || self.api_key.as_deref().unwrap_or_else(|| self.consumer.name()).to_owned();
        forbidden.map_or(Ok(()), |reason| {
            Err(Refusal::Forbidden { caller: name(), scope: reason, model: model.to_owned() })
        })
    }

    /// Whether the consumer or its key may use only some models.
    pub(super) fn limits_models(&self) -> bool {
        self.allowlists().any(Allowlist::limits_models)
    }

    fn allowlists(&self) -> impl Iterator<Item = &Allowlist> {
        let of_consumer = self.consumer.authenticated().map(|consumer| &consumer.allowlist);
        of_consumer.into_iter().chain(self.allowed.as_deref())
    }
}

/// The result of authenticating a request.
#[derive(Default)]
struct Authentication {
    identity: Option<KeyRecord>,
    /// Where in the request the credentials were found.
    sources: SmallVec<[KeySource; 1]>,
    /// Headers that authentication sets, replacing the client's values. None removes the header.
    headers: Vec<(HeaderName, Option<HeaderValue>)>,
    claims: Value,
    token: String,
}

/// Authenticates the client. If no Consumer is defined and no SecurityPolicy protects the rule, all clients share one
/// anonymous identity, because the gateway has nothing to verify their keys against.
pub(crate) async fn caller(
    key_sets: &KeySetCache,
    config: &ActiveConfig,
    accepted: &mut Accepted,
    context: &mut RequestContext,
) -> Result<Caller, Refusal> {
    let mut rule = route::find(config, accepted);
    let access = rule.as_ref().and_then(Matched::access);
    let mut auth = authenticate(key_sets, config, access, (&accepted.headers, &accepted.uri)).await?;
    if !auth.headers.is_empty() {
        set_headers(&mut accepted.headers, &auth.headers);
        let rematched = route::find(config, accepted);
        let new_access = rematched.as_ref().and_then(Matched::access);
        if new_access.map(Arc::as_ptr) != access.map(Arc::as_ptr) {
            // The added headers select a rule with different authentication requirements.
            auth = authenticate(key_sets, config, new_access, (&accepted.headers, &accepted.uri)).await?;
            set_headers(&mut accepted.headers, &auth.headers);
        }
        rule = rematched;
    }
    let Accepted { headers, uri, .. } = accepted;
    auth.sources.iter().for_each(|source| remove_credential(source, (&mut *headers, &mut *uri)));
    remove_other_keys(&config.snapshot.quota.consumers, headers, uri);
    let (consumer, api_key, allowed) = match auth.identity {
        Some(record) => (Consumer::Authenticated(record.consumer), Some(record.key), record.allowlist),
        None => (Consumer::Anonymous, None, None),
    };
    let api_key = api_key.filter(|key| !key.is_empty());
    context.consumer = Some(consumer.clone());
    context.api_key.clone_from(&api_key);
    let consumer = with_end_user(config, accepted, consumer);
    Ok(Caller { consumer, api_key, allowed, claims: auth.claims, token: auth.token, rule })
}

/// Adds the end user that the body names, if the consumer is trusted to act for end users. The body is only searched if
/// a budget distinguishes end users.
fn with_end_user(config: &ActiveConfig, accepted: &Accepted, consumer: Consumer) -> Consumer {
    if let Consumer::Authenticated(known) = &consumer
        && matches!(accepted.kind, Kind::Model(_))
        && known.trusted_for_end_users
        && config.snapshot.quota.budgets.uses_end_user()
        && let Some(name) = accepted.peek.end_user(&accepted.body)
    {
        let known = tollgate_crds::Consumer { end_user: Some(name.into_owned()), ..(**known).clone() };
        return Consumer::Authenticated(Arc::new(known));
    }
    consumer
}

/// Removes any other Tollgate API keys that the client sent, so that they do not reach an upstream.
fn remove_other_keys(consumers: &ConsumerTable, headers: &mut HeaderMap, uri: &mut Uri) {
    for source in default_sources() {
        let finder = CredentialFinder { headers, query: uri.query().unwrap_or_default() };
        if finder.find(source).is_some_and(|key| consumers.find(key.as_bytes(), 0).is_ok()) {
            remove_credential(source, (headers, uri));
        }
    }
}

/// Accepts a client that meets the authentication requirements of any model rule on the listener. This is for requests
/// whose rule is not known, for example because the body has not been read yet.
pub(crate) async fn authenticate_for_listener(
    key_sets: &KeySetCache,
    config: &ActiveConfig,
    listener: Option<ListenerId>,
    request: (&HeaderMap, &Uri),
) -> Result<Option<KeyRecord>, Refusal> {
    let requirements =
        listener.map_or(&[][..], |listener| config.snapshot.routes.auth_requirements(listener));
    let mut refusal = None;
    for access in requirements {
        match authenticate(key_sets, config, access.as_ref(), request).await {
            Ok(auth) => return Ok(auth.identity),
            Err(error) => refusal = Some(error),
        }
    }
    match refusal {
        Some(refusal) => Err(refusal),
        None => authenticate(key_sets, config, None, request).await.map(|auth| auth.identity),
    }
}

fn set_headers(headers: &mut HeaderMap, updates: &[(HeaderName, Option<HeaderValue>)]) {
    for (name, value) in updates {
        headers.remove(name);
        if let Some(value) = value {
            headers.insert(name, value.clone());
        }
    }
}

/// Applies the rule's SecurityPolicy. If the policy identifies no client, requires a Consumer's credentials, unless
/// anonymous access is allowed.
async fn authenticate(
    key_sets: &KeySetCache,
    config: &ActiveConfig,
    access: Option<&Arc<Access>>,
    (headers, uri): (&HeaderMap, &Uri),
) -> Result<Authentication, Refusal> {
    let mut auth = Authentication::default();
    let finder = CredentialFinder { headers, query: uri.query().unwrap_or_default() };
    if let Some(access) = access {
        let Access { policy: _, jwt, api_keys, cors: _ } = &**access;
        if let Some(keys) = api_keys {
            authenticate_policy_key(config, keys, &finder, &mut auth)?;
        }
        if let Some(tokens) = jwt {
            Box::pin(authenticate_jwt(key_sets, config, tokens, &finder, &mut auth)).await?;
        }
    }
    if auth.identity.is_none() && !config.snapshot.quota.consumers.allows_anonymous() {
        let (identity, source) = authenticate_consumer(key_sets, config, &finder).await?;
        auth.identity = Some(identity);
        auth.sources.push(source);
    }
    Ok(auth)
}

/// Authenticates with one of the policy's API keys. If a Consumer has the same key, the client is that Consumer.
fn authenticate_policy_key(
    config: &ActiveConfig,
    keys: &ApiKeyAccess,
    finder: &CredentialFinder<'_>,
    auth: &mut Authentication,
) -> Result<(), Refusal> {
    let ApiKeyAccess { clients, sources, client_header, sanitize: _ } = keys;
    let presented = sources.iter().find_map(|source| Some((source, finder.find(source)?)));
    let (source, key) = presented.ok_or(Refusal::NoKey)?;
    let now_s = now_s();
    let client = clients.find(key.as_bytes(), now_s).map_err(key_refusal)?;
    let consumer = config.snapshot.quota.consumers.find(key.as_bytes(), now_s);
    auth.identity = Some(consumer.unwrap_or(client).clone());
    auth.sources.push(source.clone());
    if let Some(name) = client_header {
        let id = client.consumer.user.as_ref().and_then(|id| HeaderValue::from_str(id).ok());
        auth.headers.push((name.clone(), id));
    }
    Ok(())
}

/// Authenticates with a JWT from one of the policy's issuers. A subject that matches no Consumer gets its own identity.
async fn authenticate_jwt(
    key_sets: &KeySetCache,
    config: &ActiveConfig,
    JwtAccess { issuers, optional }: &JwtAccess,
    finder: &CredentialFinder<'_>,
    auth: &mut Authentication,
) -> Result<(), Refusal> {
    // Clear all claim headers first, so that a client cannot forge them.
    let claims = issuers.iter().flat_map(|issuer| &issuer.claims);
    auth.headers.extend(claims.map(|claim| (claim.header.clone(), None)));
    let mut refusal = None;
    for issuer in issuers {
        for source in &issuer.sources {
            let Some(text) = finder.find(source) else { continue };
            match verify_jwt(key_sets, issuer, &text).await {
                Ok(token) => {
                    let value = |claim: &ClaimHeader| HeaderValue::try_from(token.claim(&claim.claim)?).ok();
                    let claims = issuer.claims.iter();
                    auth.headers.extend(claims.map(|claim| (claim.header.clone(), value(claim))));
                    auth.sources.push(source.clone());
                    let subject = token.subject().map_err(token_refusal)?;
                    let consumer = config.snapshot.quota.consumers.by_subject(token.issuer(), subject);
                    let known_identity = consumer.map(|consumer| keyless_identity(Arc::clone(consumer)));
                    let fallback =
                        || auth.identity.take().unwrap_or_else(|| subject_identity(issuer, subject));
                    auth.identity = Some(known_identity.unwrap_or_else(fallback));
                    auth.claims = token.into_claims();
                    auth.token = text.into_owned();
                    return Ok(());
                }
                Err(error) => refusal = Some(error),
            }
        }
    }
    match refusal {
        Some(refusal) => Err(refusal),
        None if *optional => Ok(()),
        None => Err(Refusal::NoToken),
    }
}

/// Parses and verifies a JWT. If its signing key is unknown, retries with a newer JWKS.
async fn verify_jwt<'t>(
    key_sets: &KeySetCache,
    issuer: &Issuer,
    text: &'t str,
) -> Result<Token<'t>, Refusal> {
    let token = Token::parse(text).map_err(token_refusal)?;
    let keys = async |wanted| {
        let keys = key_sets.get(&issuer.jwks, wanted).await;
        keys.map_err(|reason| {
            tracing::warn!(issuer = %issuer.name, %reason, "cannot verify tokens: the JWKS is unavailable");
            Refusal::JwksUnavailable { issuer: issuer.name.clone() }
        })
    };
    let mut result = token.verify(issuer, &*keys(Freshness::Cached).await?, now_s());
    if result == Err(TokenError::UnknownKey) {
        result = token.verify(issuer, &*keys(Freshness::Refetch).await?, now_s());
    }
    result.map(|()| token).map_err(token_refusal)
}

/// Creates an identity for a JWT subject that matches no Consumer.
fn subject_identity(issuer: &Issuer, subject: &str) -> KeyRecord {
    let (namespace, _) = issuer.name.split_once('/').unwrap_or_default();
    keyless_identity(Arc::new(tollgate_crds::Consumer {
        name: ResourceName::new(namespace, subject),
        full_name: format!("{}/{subject}", issuer.name),
        organization: None,
        team: None,
        user: Some(subject.to_owned()),
        labels: BTreeMap::new(),
        trusted_for_end_users: false,
        allowlist: Allowlist::default(),
        end_user: None,
    }))
}

/// The identity of a client that authenticated with a JWT instead of an API key.
fn keyless_identity(consumer: Arc<tollgate_crds::Consumer>) -> KeyRecord {
    KeyRecord { consumer, key: "".into(), not_after_s: None, allowlist: None }
}

/// Authenticates a Consumer by API key, or by a JWT from an issuer that any policy defines.
async fn authenticate_consumer(
    key_sets: &KeySetCache,
    config: &ActiveConfig,
    finder: &CredentialFinder<'_>,
) -> Result<(KeyRecord, KeySource), Refusal> {
    let quota = &config.snapshot.quota;
    let mut refusal = match find_consumer_key(&quota.consumers, finder) {
        Ok(found) => return Ok(found),
        Err(refusal) => refusal,
    };
    let (name, prefix) = (header::AUTHORIZATION, "Bearer ");
    let text = finder.header(&name, prefix);
    let Some((text, token)) = text.and_then(|text| Some((text, Token::parse(text).ok()?))) else {
        return Err(refusal);
    };
    for issuer in quota.issuers.find(token.issuer()) {
        match verify_jwt(key_sets, issuer, text).await {
            Ok(token) => {
                let subject = token.subject().map_err(token_refusal)?;
                if let Some(consumer) = quota.consumers.by_subject(token.issuer(), subject) {
                    let source = KeySource::Header { name, prefix: prefix.into() };
                    return Ok((keyless_identity(Arc::clone(consumer)), source));
                }
                refusal = Refusal::BadToken { reason: "the subject (`sub`) matches no Consumer" };
            }
            Err(error) => refusal = error,
        }
    }
    Err(refusal)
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
            Err(error) if !matches!(refusal, Refusal::ExpiredKey { .. }) => refusal = key_refusal(error),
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
        KeyRejection::Expired { key } => Refusal::ExpiredKey { key },
    }
}
