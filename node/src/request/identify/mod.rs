//! Identify: authenticates the client. Budgets and the ledger use only the identity that this step verified.
//!
//! Each rule defines its own authentication, so the rule is looked up here and passed to the route step. The client's
//! credentials are removed from the request, so that they never reach an upstream.

mod caller;
pub(super) mod external;

use std::collections::BTreeMap;
use std::sync::Arc;

use http::{HeaderMap, HeaderName, HeaderValue, Uri, header};
use serde_json::Value;
use smallvec::SmallVec;
use tollgate_crds::{
    Access, Allowlist, ApiKeyAccess, ClaimHeader, ConsumerTable, Issuer, JwtAccess, KeyRecord, KeyRejection,
    KeySource, RequestScope, ResourceName, TenantTable,
};
use tollgate_runtime::clock;
use tollgate_upstream::ext_auth::CheckedRequest;

use super::accept::{Accepted, Ingress, Kind};
use super::gateway::Gateway;
use super::refusal::Refusal;
use super::route::{self, Matched};
use crate::config::ActiveConfig;
use crate::identity::consumer::Consumer;
use crate::identity::extract::{CredentialFinder, default_sources, remove_credential};
use crate::identity::key_sets::{Freshness, KeySetCache};
use crate::identity::token::{Token, TokenError};
use crate::telemetry::context::RequestContext;

pub(crate) use caller::Caller;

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
    gateway: &Gateway,
    config: &ActiveConfig,
    accepted: &mut Accepted,
    context: &mut RequestContext,
) -> Result<Caller, Refusal> {
    let original = (accepted.kind == Kind::Mcp).then(|| Box::new(accepted.without_body(gateway)));
    let (auth, mut rule) = authenticate_for_rule(gateway, config, accepted).await?;
    let external = rule.as_ref().and_then(Matched::access).and_then(|access| access.external.clone());
    let changes = match &external {
        Some(settings) => Some(Box::pin(external::authorize((gateway, config), settings, accepted)).await?),
        None => None,
    };
    let Accepted { headers, uri, .. } = accepted;
    auth.sources.iter().for_each(|source| remove_credential(source, (&mut *headers, &mut *uri)));
    remove_other_keys(&config.snapshot.quota.consumers, headers, uri);
    changes.inspect(|changes| changes.apply(headers));
    if let Some(settings) = external.filter(|settings| settings.recomputes_route) {
        let (before, after) = (rule.take(), route::find(config, accepted));
        let scope = |rule: &Matched| (rule.access().map(Arc::as_ptr), rule.route().namespace.clone());
        if after.as_ref().is_some_and(|after| before.as_ref().map(scope) != Some(scope(after))) {
            tracing::warn!("extAuth.recomputeRoute selected a route of another SecurityPolicy or namespace");
            return Err(Refusal::ExternalAuthFailed { status: settings.error_status });
        }
        rule = after;
    }
    let mut caller = Caller::new(auth, rule);
    context.consumer = Some(caller.consumer.clone());
    context.api_key.clone_from(&caller.api_key);
    (caller.consumer, caller.original) = (with_end_user(config, accepted, caller.consumer), original);
    Ok(caller)
}

/// Authenticates an MCP client again, without external authorization. Returns `None` if no rule matches any more.
pub(crate) async fn again(
    gateway: &Gateway,
    config: &ActiveConfig,
    caller: &Caller,
) -> Result<Option<Caller>, Refusal> {
    let Some(mut accepted) = caller.original.as_ref().map(|original| original.without_body(gateway)) else {
        return Ok(None);
    };
    accepted.listener = config.snapshot.find_listener(accepted.inbound_port, &accepted.host);
    if route::find(config, &accepted).is_none() {
        return Ok(None);
    }
    let (auth, rule) = authenticate_for_rule(gateway, config, &mut accepted).await?;
    Ok(Some(Caller::new(auth, rule)))
}

/// Finds the request's rule and applies its authentication.
async fn authenticate_for_rule(
    gateway: &Gateway,
    config: &ActiveConfig,
    accepted: &mut Accepted,
) -> Result<(Authentication, Option<Matched>), Refusal> {
    let (key_sets, mut rule) = (&gateway.key_sets, route::find(config, accepted));
    let access = rule.as_ref().and_then(Matched::access);
    let scope = RequestScope { listener: accepted.listener, route: rule.as_ref().map(Matched::route) };
    let mut auth =
        authenticate((key_sets, config), (access, scope), (&accepted.headers, &accepted.uri)).await?;
    if !auth.headers.is_empty() {
        set_headers(&mut accepted.headers, &auth.headers);
        let rematched = route::find(config, accepted);
        let new_access = rematched.as_ref().and_then(Matched::access);
        let new_scope = RequestScope { route: rematched.as_ref().map(Matched::route), ..scope };
        let namespace = |scope: RequestScope<'_>| scope.route.map(|route| route.namespace.clone());
        if new_access.map(Arc::as_ptr) != access.map(Arc::as_ptr) || namespace(new_scope) != namespace(scope)
        {
            // The added headers select a rule with different authentication requirements.
            let request = (&accepted.headers, &accepted.uri);
            auth = authenticate((key_sets, config), (new_access, new_scope), request).await?;
            set_headers(&mut accepted.headers, &auth.headers);
        }
        rule = rematched;
    }
    Ok((auth, rule))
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
        let name =
            if known.is_tenant { format!("{}/{name}", known.name.namespace) } else { name.into_owned() };
        let known = tollgate_crds::Consumer { end_user: Some(name), ..(**known).clone() };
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
/// whose rule is not known, for example because the body has not been read yet. External authorization is
/// skipped unless `checked` is given.
pub(crate) async fn authenticate_for_listener(
    Ingress { gateway, config, listener }: Ingress<'_>,
    request: (&HeaderMap, &Uri),
    checked: Option<CheckedRequest<'_>>,
) -> Result<Option<KeyRecord>, Refusal> {
    let (key_sets, config) = (&gateway.key_sets, &**config);
    let requirements =
        listener.map_or(&[][..], |listener| config.snapshot.routes.auth_requirements(listener));
    let (mut refusal, scope) = (None, RequestScope { listener, route: None });
    for access in requirements {
        let mut result = authenticate((key_sets, config), (access.as_ref(), scope), request).await;
        let external = access.as_ref().and_then(|access| access.external.as_ref()).zip(checked);
        if let Some((settings, checked)) = external.filter(|_| result.is_ok()) {
            result = external::check((gateway, config), settings, checked).await.and(result);
        }
        match result {
            Ok(auth) => return Ok(auth.identity),
            Err(error) => refusal = Some(error),
        }
    }
    match refusal {
        Some(refusal) => Err(refusal),
        None => authenticate((key_sets, config), (None, scope), request).await.map(|auth| auth.identity),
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
    (key_sets, config): (&KeySetCache, &ActiveConfig),
    (access, scope): (Option<&Arc<Access>>, RequestScope<'_>),
    (headers, uri): (&HeaderMap, &Uri),
) -> Result<Authentication, Refusal> {
    let mut auth = Authentication::default();
    let finder = CredentialFinder { headers, query: uri.query().unwrap_or_default() };
    if let Some(access) = access {
        let Access { policy: _, jwt, api_keys, external: _, cors: _ } = &**access;
        if let Some(keys) = api_keys {
            authenticate_policy_key((config, scope), keys, &finder, &mut auth)?;
        }
        if let Some(tokens) = jwt {
            Box::pin(authenticate_jwt(key_sets, (config, scope), tokens, &finder, &mut auth)).await?;
        }
    }
    if auth.identity.is_none() && config.snapshot.requires_auth(scope) {
        let (identity, source) = authenticate_consumer(key_sets, config, &finder).await?;
        config.snapshot.tenants.check(&identity.consumer, scope).map_err(|scope| Refusal::Forbidden {
            caller: identity.consumer.full_name.clone(),
            scope,
            model: String::new(),
        })?;
        auth.identity = Some(identity);
        auth.sources.push(source);
    }
    Ok(auth)
}

/// Authenticates with one of the policy's API keys. If a Consumer has the same key, the client is that Consumer.
fn authenticate_policy_key(
    (config, scope): (&ActiveConfig, RequestScope<'_>),
    keys: &ApiKeyAccess,
    finder: &CredentialFinder<'_>,
    auth: &mut Authentication,
) -> Result<(), Refusal> {
    let ApiKeyAccess { clients, sources, client_header, sanitize: _ } = keys;
    let presented = sources.iter().find_map(|source| Some((source, finder.find(source)?)));
    let (source, key) = presented.ok_or(Refusal::NoKey)?;
    let now_s = now_s();
    let client = clients.find(key.as_bytes(), now_s).map_err(key_refusal)?;
    let consumer = config.snapshot.quota.consumers.find(key.as_bytes(), now_s).ok();
    let consumer = consumer.filter(|record| TenantTable::may_replace_identity(&record.consumer, scope));
    auth.identity = Some(consumer.unwrap_or(client).clone());
    auth.sources.push(source.clone());
    if let Some(name) = client_header {
        let id = HeaderValue::from_str(&client.consumer.name.name).ok();
        auth.headers.push((name.clone(), id));
    }
    Ok(())
}

/// Authenticates with a JWT from one of the policy's issuers. A subject that matches no Consumer gets its own identity.
async fn authenticate_jwt(
    key_sets: &KeySetCache,
    (config, scope): (&ActiveConfig, RequestScope<'_>),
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
                    let consumer = consumer_of_token(config, issuer, (token.issuer(), subject));
                    let consumer =
                        consumer.filter(|consumer| TenantTable::may_replace_identity(consumer, scope));
                    let known_identity = consumer.map(|consumer| keyless_identity(Arc::clone(consumer)));
                    let fallback =
                        || auth.identity.take().unwrap_or_else(|| subject_identity(config, issuer, subject));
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

/// The Consumer for the `iss` and `sub` of a token that `issuer` has verified.
fn consumer_of_token<'c>(
    config: &'c ActiveConfig,
    issuer: &Issuer,
    (name, subject): (&str, &str),
) -> Option<&'c Arc<tollgate_crds::Consumer>> {
    let consumer = config.snapshot.quota.consumers.by_subject(name, subject);
    consumer.filter(|consumer| config.snapshot.tenants.can_authenticate(issuer, consumer))
}

/// Creates an identity for a JWT subject that matches no Consumer.
fn subject_identity(config: &ActiveConfig, issuer: &Issuer, subject: &str) -> KeyRecord {
    let (namespace, is_tenant) = (issuer.namespace(), config.snapshot.tenants.has_issuer(issuer));
    keyless_identity(Arc::new(tollgate_crds::Consumer {
        name: ResourceName::new(namespace, subject),
        full_name: format!("{}/{subject}", issuer.name),
        organization: None,
        team: None,
        user: Some(if is_tenant { format!("{namespace}/{subject}") } else { subject.to_owned() }),
        labels: BTreeMap::new(),
        trusted_for_end_users: false,
        allowlist: Allowlist::default(),
        end_user: None,
        is_tenant,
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
                if let Some(consumer) = consumer_of_token(config, issuer, (token.issuer(), subject)) {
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
