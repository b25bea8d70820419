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
    Access, Allowed, ApiKeyAccess, ClaimHeader, ConsumerTable, Door, Holder, Issuer, JwtAccess, KeyRefused,
    KeySource, ResourceName, Rule,
};
use tollgate_runtime::clock;

use super::accept::{Accepted, Kind};
use super::refusal::Refusal;
use super::route::{self, Matched};
use crate::config::Active;
use crate::identity::consumer::Consumer;
use crate::identity::key_sets::{KeySets, Wanted};
use crate::identity::presented::{Places, take_out, usual};
use crate::identity::token::{Token, Unfit};
use crate::telemetry::context::Trail;

/// A client that passed authentication.
pub(crate) struct Caller {
    pub(crate) consumer: Consumer,
    /// The name of the API key that was used, never the secret itself.
    pub(crate) api_key: Option<Arc<str>>,
    /// The key's own allowlist, if it restricts the consumer's access further.
    allowed: Option<Arc<Allowed>>,
    /// The claims of the client's JWT, or null without one.
    pub(crate) claims: Value,
    /// The client's JWT, or empty without one.
    pub(crate) token: String,
    /// The rule that the client was authenticated for. None if no rule matches the request.
    pub(crate) rule: Option<Matched>,
}

impl Caller {
    /// Checks that the consumer and its key are both allowed to use `model` through `rule`.
    pub(super) fn may_call(&self, rule: &Rule, model: &str) -> Result<(), Refusal> {
        let of_consumer = self.consumer.known().map(|consumer| &consumer.allowed);
        let all = [of_consumer, self.allowed.as_deref()];
        let barred = all.into_iter().flatten().find_map(|allowed| allowed.call(rule, model).err());
        let name = || self.api_key.as_deref().unwrap_or_else(|| self.consumer.name()).to_owned();
        barred.map_or(Ok(()), |what| Err(Refusal::Barred { who: name(), what, model: model.to_owned() }))
    }
}

/// The result of authenticating a request.
#[derive(Default)]
struct Proof {
    holder: Option<Holder>,
    /// Where in the request the credentials were found.
    sources: SmallVec<[KeySource; 1]>,
    /// Headers that authentication sets, replacing the client's values. None removes the header.
    headers: Vec<(HeaderName, Option<HeaderValue>)>,
    claims: Value,
    token: String,
}

/// Authenticates the client. If no Consumer is defined and no SecurityPolicy protects the rule, all clients share one
/// anonymous identity, because any key that they send is unverified.
pub(crate) async fn caller(
    sets: &KeySets,
    config: &Active,
    accepted: &mut Accepted,
    trail: &mut Trail,
) -> Result<Caller, Refusal> {
    let mut rule = route::find(config, accepted);
    let mut proof =
        prove(sets, config, rule.as_ref().and_then(Matched::access), (&accepted.headers, &accepted.uri))
            .await?;
    if !proof.headers.is_empty() {
        write(&mut accepted.headers, &proof.headers);
        let again = route::find(config, accepted);
        let (then, now) = (rule.as_ref().and_then(Matched::access), again.as_ref().and_then(Matched::access));
        if now.map(Arc::as_ptr) != then.map(Arc::as_ptr) {
            // The added headers select a rule with different authentication requirements.
            proof = prove(sets, config, now, (&accepted.headers, &accepted.uri)).await?;
            write(&mut accepted.headers, &proof.headers);
        }
        rule = again;
    }
    let Accepted { headers, uri, .. } = accepted;
    proof.sources.iter().for_each(|source| take_out(source, (&mut *headers, &mut *uri)));
    take_out_others(&config.snapshot.quota.consumers, headers, uri);
    let (consumer, api_key, allowed) = match proof.holder {
        Some(Holder { consumer, key, allowed, .. }) => (Consumer::Known(consumer), Some(key), allowed),
        None => (Consumer::Anonymous, None, None),
    };
    let api_key = api_key.filter(|key| !key.is_empty());
    trail.consumer = Some(consumer.clone());
    trail.api_key.clone_from(&api_key);
    let consumer = for_end_user(config, accepted, consumer);
    Ok(Caller { consumer, api_key, allowed, claims: proof.claims, token: proof.token, rule })
}

/// Adds the end user that the body names, if the consumer is trusted to act for end users. The body is only searched if
/// a budget distinguishes end users.
fn for_end_user(config: &Active, accepted: &Accepted, consumer: Consumer) -> Consumer {
    match consumer {
        Consumer::Known(known)
            if matches!(accepted.kind, Kind::Model(_))
                && known.trusted_for_end_users
                && config.snapshot.quota.budgets.looks_at_end_users() =>
        {
            let named = accepted.peek.end_user(&accepted.body);
            Consumer::Known(named.map_or(Arc::clone(&known), |name| {
                Arc::new(tollgate_crds::Consumer { end_user: Some(name.into_owned()), ..(*known).clone() })
            }))
        }
        other @ (Consumer::Known(_) | Consumer::Anonymous) => other,
    }
}

/// Removes any other Tollgate API keys that the client sent, so that they do not reach an upstream.
fn take_out_others(consumers: &ConsumerTable, headers: &mut HeaderMap, uri: &mut Uri) {
    for source in usual() {
        let places = Places { headers, query: uri.query().unwrap_or_default() };
        if places.find(source).is_some_and(|key| consumers.find(key.as_bytes(), 0).is_ok()) {
            take_out(source, (headers, uri));
        }
    }
}

/// Accepts a client that meets the authentication requirements of any model rule on the listener. This is for requests
/// whose rule is not known, for example because the body has not been read yet.
pub(crate) async fn may_enter(
    sets: &KeySets,
    config: &Active,
    door: Option<Door>,
    head: (&HeaderMap, &Uri),
) -> Result<Option<Holder>, Refusal> {
    let guards = door.map_or(&[][..], |door| config.snapshot.routes.guards(door));
    let mut refusal = None;
    for access in guards {
        match prove(sets, config, access.as_ref(), head).await {
            Ok(proof) => return Ok(proof.holder),
            Err(why) => refusal = Some(why),
        }
    }
    match refusal {
        Some(refusal) => Err(refusal),
        None => prove(sets, config, None, head).await.map(|proof| proof.holder),
    }
}

fn write(headers: &mut HeaderMap, made: &[(HeaderName, Option<HeaderValue>)]) {
    for (name, value) in made {
        headers.remove(name);
        if let Some(value) = value {
            headers.insert(name, value.clone());
        }
    }
}

/// Applies the rule's SecurityPolicy. If that identifies no client, requires a Consumer's credentials, unless access is
/// open.
async fn prove(
    sets: &KeySets,
    config: &Active,
    access: Option<&Arc<Access>>,
    (headers, uri): (&HeaderMap, &Uri),
) -> Result<Proof, Refusal> {
    let mut proof = Proof::default();
    let places = Places { headers, query: uri.query().unwrap_or_default() };
    if let Some(access) = access {
        let Access { policy: _, jwt, api_keys, cors: _ } = &**access;
        if let Some(keys) = api_keys {
            by_policy(config, keys, &places, &mut proof)?;
        }
        if let Some(tokens) = jwt {
            by_token(sets, config, tokens, &places, &mut proof).await?;
        }
    }
    if proof.holder.is_none() && !config.snapshot.quota.consumers.is_open() {
        let (holder, source) = known(sets, config, &places).await?;
        proof.holder = Some(holder);
        proof.sources.push(source);
    }
    Ok(proof)
}

/// Authenticates with one of the policy's API keys. If a Consumer has the same key, the client is that Consumer.
fn by_policy(
    config: &Active,
    keys: &ApiKeyAccess,
    places: &Places<'_>,
    proof: &mut Proof,
) -> Result<(), Refusal> {
    let ApiKeyAccess { clients, sources, client_header, sanitize: _ } = keys;
    let presented = sources.iter().find_map(|source| Some((source, places.find(source)?)));
    let (source, key) = presented.ok_or(Refusal::NoKey)?;
    let now_s = now_s();
    let client = clients.find(key.as_bytes(), now_s).map_err(refused)?;
    let consumer = config.snapshot.quota.consumers.find(key.as_bytes(), now_s);
    proof.holder = Some(consumer.unwrap_or(client).clone());
    proof.sources.push(source.clone());
    if let Some(name) = client_header {
        let id = client.consumer.user.as_ref().and_then(|id| HeaderValue::from_str(id).ok());
        proof.headers.push((name.clone(), id));
    }
    Ok(())
}

/// Authenticates with a JWT from one of the policy's issuers. A subject that matches no Consumer gets its own identity.
async fn by_token(
    sets: &KeySets,
    config: &Active,
    JwtAccess { issuers, optional }: &JwtAccess,
    places: &Places<'_>,
    proof: &mut Proof,
) -> Result<(), Refusal> {
    // Clear all claim headers first, so that a client cannot forge them.
    let claims = issuers.iter().flat_map(|issuer| &issuer.claims);
    proof.headers.extend(claims.map(|claim| (claim.header.clone(), None)));
    let mut refusal = None;
    for issuer in issuers {
        for source in &issuer.sources {
            let Some(text) = places.find(source) else { continue };
            match verified(sets, issuer, &text).await {
                Ok(token) => {
                    let value = |claim: &ClaimHeader| HeaderValue::try_from(token.claim(&claim.claim)?).ok();
                    let claims = issuer.claims.iter();
                    proof.headers.extend(claims.map(|claim| (claim.header.clone(), value(claim))));
                    proof.sources.push(source.clone());
                    let subject =
                        token.subject().map_err(|why| Refusal::BadToken { reason: why.reason() })?;
                    let consumer = config.snapshot.quota.consumers.by_subject(token.issuer(), subject);
                    let named = consumer.map(|consumer| holder(Arc::clone(consumer)));
                    let own = || proof.holder.take().unwrap_or_else(|| stranger(issuer, subject));
                    proof.holder = Some(named.unwrap_or_else(own));
                    proof.claims = token.into_claims();
                    proof.token = text.into_owned();
                    return Ok(());
                }
                Err(why) => refusal = Some(why),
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
async fn verified<'t>(sets: &KeySets, issuer: &Issuer, text: &'t str) -> Result<Token<'t>, Refusal> {
    let bad = |why: Unfit| Refusal::BadToken { reason: why.reason() };
    let token = Token::parse(text).map_err(bad)?;
    let keys = async |wanted| {
        let keys = sets.of(&issuer.jwks, wanted).await;
        keys.map_err(|reason| {
            tracing::warn!(issuer = %issuer.name, %reason, "cannot verify tokens: the JWKS is unavailable");
            Refusal::NoKeySet { issuer: issuer.name.clone() }
        })
    };
    let mut verdict = token.verify(issuer, &*keys(Wanted::Any).await?, now_s());
    if verdict == Err(Unfit::NoKey) {
        verdict = token.verify(issuer, &*keys(Wanted::Newer).await?, now_s());
    }
    verdict.map(|()| token).map_err(bad)
}

/// Creates an identity for a JWT subject that matches no Consumer.
fn stranger(issuer: &Issuer, subject: &str) -> Holder {
    let (namespace, _) = issuer.name.split_once('/').unwrap_or_default();
    holder(Arc::new(tollgate_crds::Consumer {
        name: ResourceName::new(namespace, subject),
        full_name: format!("{}/{subject}", issuer.name),
        organization: None,
        team: None,
        user: Some(subject.to_owned()),
        labels: BTreeMap::new(),
        trusted_for_end_users: false,
        allowed: Allowed::default(),
        end_user: None,
    }))
}

/// The identity of a client that authenticated with a JWT instead of an API key.
fn holder(consumer: Arc<tollgate_crds::Consumer>) -> Holder {
    Holder { consumer, key: "".into(), not_after_s: None, allowed: None }
}

/// Authenticates a Consumer by API key, or by a JWT from an issuer that any policy defines.
async fn known(sets: &KeySets, config: &Active, places: &Places<'_>) -> Result<(Holder, KeySource), Refusal> {
    let quota = &config.snapshot.quota;
    let refusal = match by_key(&quota.consumers, places) {
        Ok(found) => return Ok(found),
        Err(refusal) => refusal,
    };
    let (name, prefix) = (header::AUTHORIZATION, "Bearer ");
    let text = places.header(&name, prefix);
    let Some((text, token)) = text.and_then(|text| Some((text, Token::parse(text).ok()?))) else {
        return Err(refusal);
    };
    let mut refusal = refusal;
    for issuer in quota.issuers.of(token.issuer()) {
        match verified(sets, issuer, text).await {
            Ok(token) => {
                let subject = token.subject().map_err(|why| Refusal::BadToken { reason: why.reason() })?;
                if let Some(consumer) = quota.consumers.by_subject(token.issuer(), subject) {
                    let source = KeySource::Header { name, prefix: prefix.into() };
                    return Ok((holder(Arc::clone(consumer)), source));
                }
                refusal = Refusal::BadToken { reason: "the subject (`sub`) matches no Consumer" };
            }
            Err(why) => refusal = why,
        }
    }
    Err(refusal)
}

/// Looks for a Consumer's API key in every location that SDKs use. Unknown keys are ignored if a valid one is present.
fn by_key(consumers: &ConsumerTable, places: &Places<'_>) -> Result<(Holder, KeySource), Refusal> {
    let now_s = now_s();
    let mut refusal = Refusal::NoKey;
    for source in usual() {
        let Some(key) = places.find(source) else { continue };
        match consumers.find(key.as_bytes(), now_s) {
            Ok(holder) => return Ok((holder.clone(), source.clone())),
            Err(why) if !matches!(refusal, Refusal::ExpiredKey { .. }) => refusal = refused(why),
            Err(_) => {}
        }
    }
    Err(refusal)
}

fn now_s() -> u64 {
    clock::unix_ms() / 1_000
}

fn refused(why: KeyRefused) -> Refusal {
    match why {
        KeyRefused::Unknown => Refusal::UnknownKey,
        KeyRefused::Expired { key } => Refusal::ExpiredKey { key },
    }
}
