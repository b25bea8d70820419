//! Identify: authenticates the client. Budgets and the ledger use only the identity that this step verified.
//!
//! Each rule defines its own authentication, so the rule is looked up here and passed to the route step. The client's
//! credentials are removed from the request, so that they never reach an upstream.

mod jwt;

use std::sync::Arc;

use http::{HeaderMap, HeaderName, HeaderValue, Uri, header};
use serde_json::Value;
use smallvec::SmallVec;
use tollgate_config::ActiveConfig;
use tollgate_crds::{
    Access, ApiKeyAccess, ConsumerTable, KeyRecord, KeyRejection, KeySource, RequestScope, TenantTable,
};
use tollgate_identity::consumer::Consumer;
use tollgate_identity::extract::{CredentialFinder, default_sources, remove_credential};
use tollgate_identity::person;
use tollgate_identity::session::{InvalidToken, TokenCipher, TokenKind};
use tollgate_identity::token::{Token, TokenError};
use tollgate_runtime::clock;
use tollgate_telemetry::context::RequestContext;
use tollgate_upstream::ext_auth::CheckedRequest;

use self::jwt::{authenticate_jwt, consumer_of_token, verify_jwt};
use super::gateway::Gateway;
use super::refusal::Refusal;
use super::route;
use crate::call::caller::Caller;
use crate::call::kind::Kind;
use crate::call::plan::Matched;
use crate::call::{Call, Ingress};
use crate::inspect;

/// The result of authenticating a request.
#[derive(Default)]
pub(crate) struct Authentication {
    pub(crate) identity: Option<KeyRecord>,
    /// Where in the request the credentials were found.
    pub(crate) sources: SmallVec<[KeySource; 1]>,
    /// Headers that authentication sets, replacing the client's values. None removes the header.
    pub(crate) headers: Vec<(HeaderName, Option<HeaderValue>)>,
    pub(crate) claims: Value,
    pub(crate) token: String,
}

/// Authenticates the client. If no Consumer is defined and no SecurityPolicy protects the rule, all clients share one
/// anonymous identity, because the gateway has nothing to verify their keys against.
pub(crate) async fn caller(
    gateway: &Gateway,
    config: &ActiveConfig,
    call: &mut Call,
    context: &mut RequestContext,
) -> Result<Caller, Refusal> {
    let original = (call.kind == Kind::Mcp).then(|| Box::new(call.without_body(gateway)));
    let (auth, mut rule) = authenticate_for_rule(gateway, config, call).await?;
    let external = rule.as_ref().and_then(Matched::access).and_then(|access| access.external.clone());
    let changes = match &external {
        Some(settings) => Some(Box::pin(inspect::authorize((gateway, config), settings, call)).await?),
        None => None,
    };
    let Call { headers, uri, .. } = call;
    auth.sources.iter().for_each(|source| remove_credential(source, (&mut *headers, &mut *uri)));
    remove_other_keys(&config.snapshot.quota.consumers, headers, uri);
    changes.inspect(|changes| changes.apply(headers));
    if let Some(settings) = external.filter(|settings| settings.recomputes_route) {
        let (before, after) = (rule.take(), route::find(config, call));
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
    (caller.consumer, caller.original) = (with_end_user(config, call, caller.consumer), original);
    Ok(caller)
}

/// Authenticates an MCP client again, without external authorization. Returns `None` if no rule matches any more.
pub(crate) async fn again(
    gateway: &Gateway,
    config: &ActiveConfig,
    caller: &Caller,
) -> Result<Option<Caller>, Refusal> {
    let Some(mut call) = caller.original.as_ref().map(|original| original.without_body(gateway)) else {
        return Ok(None);
    };
    call.listener = config.snapshot.find_listener(call.inbound_port, &call.host);
    if route::find(config, &call).is_none() {
        return Ok(None);
    }
    let (auth, rule) = authenticate_for_rule(gateway, config, &mut call).await?;
    Ok(Some(Caller::new(auth, rule)))
}

/// Finds the request's rule and applies its authentication.
async fn authenticate_for_rule(
    gateway: &Gateway,
    config: &ActiveConfig,
    call: &mut Call,
) -> Result<(Authentication, Option<Matched>), Refusal> {
    let mut rule = route::find(config, call);
    let access = rule.as_ref().and_then(Matched::access);
    let scope = RequestScope { listener: call.listener, route: rule.as_ref().map(Matched::route) };
    let mut auth = authenticate((gateway, config), (access, scope), (&call.headers, &call.uri)).await?;
    if !auth.headers.is_empty() {
        set_headers(&mut call.headers, &auth.headers);
        let rematched = route::find(config, call);
        let new_access = rematched.as_ref().and_then(Matched::access);
        let new_scope = RequestScope { route: rematched.as_ref().map(Matched::route), ..scope };
        let namespace = |scope: RequestScope<'_>| scope.route.map(|route| route.namespace.clone());
        if new_access.map(Arc::as_ptr) != access.map(Arc::as_ptr) || namespace(new_scope) != namespace(scope)
        {
            // The added headers select a rule with different authentication requirements.
            let request = (&call.headers, &call.uri);
            auth = Box::pin(authenticate((gateway, config), (new_access, new_scope), request)).await?;
            set_headers(&mut call.headers, &auth.headers);
        }
        rule = rematched;
    }
    Ok((auth, rule))
}

/// Adds the end user that the body names, if the consumer is trusted to act for end users. The body is only searched if
/// a budget distinguishes end users.
fn with_end_user(config: &ActiveConfig, call: &Call, consumer: Consumer) -> Consumer {
    if let Consumer::Authenticated(known) = &consumer
        && matches!(call.kind, Kind::Model(_))
        && known.trusted_for_end_users
        && config.snapshot.quota.budgets.uses_end_user()
        && let Some(name) = call.peek.end_user(&call.body)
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
        if finder.find(source).is_some_and(|key| is_own_credential(consumers, &key)) {
            remove_credential(source, (headers, uri));
        }
    }
}

/// Whether the text is a Consumer's API key or a token from `tollgate token`, even an expired one.
fn is_own_credential(consumers: &ConsumerTable, text: &str) -> bool {
    text.starts_with(TokenKind::Model.prefix())
        || (consumers.keys().next().is_some() && consumers.find(text.as_bytes(), 0).is_ok())
}

/// Accepts a client that meets the authentication requirements of any model rule on the listener. This is for requests
/// whose rule is not known, for example because the body has not been read yet. External authorization is
/// skipped unless `checked` is given.
pub(crate) async fn authenticate_for_listener(
    Ingress { gateway, config, listener }: Ingress<'_>,
    request: (&HeaderMap, &Uri),
    checked: Option<CheckedRequest<'_>>,
) -> Result<Option<KeyRecord>, Refusal> {
    let config = &**config;
    let requirements =
        listener.map_or(&[][..], |listener| config.snapshot.routes.auth_requirements(listener));
    let (mut refusal, scope) = (None, RequestScope { listener, route: None });
    for access in requirements {
        let mut result = authenticate((gateway, config), (access.as_ref(), scope), request).await;
        let external = access.as_ref().and_then(|access| access.external.as_ref()).zip(checked);
        if let Some((settings, checked)) = external.filter(|_| result.is_ok()) {
            result = inspect::check((gateway, config), settings, checked).await.and(result);
        }
        match result {
            Ok(auth) => return Ok(auth.identity),
            Err(error) => refusal = Some(error),
        }
    }
    match refusal {
        Some(refusal) => Err(refusal),
        None => authenticate((gateway, config), (None, scope), request).await.map(|auth| auth.identity),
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
    (gateway, config): (&Gateway, &ActiveConfig),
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
            Box::pin(authenticate_jwt(&gateway.key_sets, (config, scope), tokens, &finder, &mut auth))
                .await?;
        }
    }
    if auth.identity.is_none() && config.snapshot.requires_auth(scope) {
        let (identity, source) = authenticate_consumer(gateway, config, &finder).await?;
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

/// The identity of a client that authenticated with a JWT instead of an API key.
fn keyless_identity(consumer: Arc<tollgate_crds::Consumer>) -> KeyRecord {
    KeyRecord { consumer, key: "".into(), not_after_s: None, allowlist: None }
}

/// Authenticates a Consumer by API key, by a token from `tollgate token`, or by a JWT from an issuer that any policy defines.
async fn authenticate_consumer(
    gateway: &Gateway,
    config: &ActiveConfig,
    finder: &CredentialFinder<'_>,
) -> Result<(KeyRecord, KeySource), Refusal> {
    let quota = &config.snapshot.quota;
    let mut refusal = match find_consumer_key(&quota.consumers, finder) {
        Ok(found) => return Ok(found),
        Err(refusal) => refusal,
    };
    for source in default_sources() {
        if let Some(token) = finder.find(source).filter(|text| text.starts_with(TokenKind::Model.prefix())) {
            let identity = authenticate_person(gateway, config, &token);
            return Ok((identity.map_err(|reason| Refusal::BadToken { reason })?, source.clone()));
        }
    }
    let (name, prefix) = (header::AUTHORIZATION, "Bearer ");
    let text = finder.header(&name, prefix);
    let Some((text, token)) = text.and_then(|text| Some((text, Token::parse(text).ok()?))) else {
        return Err(refusal);
    };
    for issuer in quota.issuers.find(token.issuer()) {
        match Box::pin(verify_jwt(&gateway.key_sets, issuer, text)).await {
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

/// Authenticates with a token from `tollgate token`. An error is the reason why it is invalid.
fn authenticate_person(
    gateway: &Gateway,
    config: &ActiveConfig,
    token: &str,
) -> Result<KeyRecord, &'static str> {
    let sign_in = config.snapshot.sign_in.as_ref().ok_or("sign-in is not configured")?;
    match TokenCipher::new(&gateway.member, sign_in).decrypt(TokenKind::Model, token) {
        Ok((_, person)) => person::consumer(&config.snapshot, sign_in, &person).map(keyless_identity),
        Err(InvalidToken::Expired) => Err("the token has expired; `tollgate token` prints a new one"),
        Err(InvalidToken::Unknown) => Err("this cluster has not issued the token"),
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
