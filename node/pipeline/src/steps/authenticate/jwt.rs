//! Authenticates a client with a JSON Web Token, and finds the consumer that the token stands for.
//!
//! A *SignIn* is the resource that lets people sign in through an identity provider. Its rules map a token's claims to
//! a *person*. A *tenant* is a namespace whose resources are not trusted to affect other namespaces.

use std::collections::BTreeMap;
use std::sync::Arc;

use http::HeaderValue;
use tollgate_config::ActiveConfig;
use tollgate_crds::{Allowlist, ClaimHeader, Issuer, JwtAccess, KeyRecord, ResourceName, TenantTable};
use tollgate_identity::extract::CredentialFinder;
use tollgate_identity::key_sets::{Freshness, KeySetCache};
use tollgate_identity::person;
use tollgate_identity::token::{Token, TokenError};

use super::{Authentication, is_own_credential, now_s, token_refusal};
use crate::refusal::Refusal;
use crate::steps::authenticate::Realm;

/// Authenticates with a JWT from one of the policy's issuers.
pub(super) async fn authenticate_jwt(
    key_sets: &KeySetCache,
    Realm { config, scope }: Realm<'_>,
    JwtAccess { issuers, optional }: &JwtAccess,
    finder: &CredentialFinder<'_>,
    auth: &mut Authentication,
) -> Result<(), Refusal> {
    // Clear all claim headers first, so that a client cannot forge them.
    let claims = issuers.iter().flat_map(|issuer| &issuer.claims);
    // A value of `None` removes the header.
    auth.headers.extend(claims.map(|claim| (claim.header.clone(), None)));
    let mut refusal = None;
    for issuer in issuers {
        for source in &issuer.sources {
            let Some(text) = finder.find(source) else { continue };
            if *optional && is_own_credential(&config.snapshot.consumers, &text) {
                continue; // SDKs send API keys in the same header as tokens.
            }
            match verify_jwt(key_sets, issuer, &text).await {
                Ok(token) => {
                    let value = |claim: &ClaimHeader| {
                        HeaderValue::from_bytes(token.claim(&claim.claim)?.as_bytes()).ok()
                    };
                    let claims = issuer.claims.iter();
                    auth.headers.extend(claims.map(|claim| (claim.header.clone(), value(claim))));
                    // Remember where the token was found, so that it can be removed from the request.
                    auth.sources.push(source.clone());
                    let of_key = auth.identity.take();
                    auth.identity = Some(identity(Realm { config, scope }, issuer, &token, of_key)?);
                    auth.issuer = Some(Arc::clone(issuer));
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
pub(super) async fn verify_jwt<'t>(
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

/// Refuses a verified token if its person is offboarded. This also applies if the token's subject maps to a Consumer
/// that does not name the person as its user.
pub(super) fn check_person(config: &ActiveConfig, token: &Token<'_>) -> Result<(), Refusal> {
    // The claims are read only if anybody was offboarded.
    if config.people.has_no_leavers() {
        return Ok(());
    }
    // `None` means that the person has not chosen a team to act for.
    if let Ok(Some(sign_in)) = config.snapshot.sign_in_for(token.issuer())
        && let Ok(person) = sign_in.person(token.claims(), None)
    {
        config.people.check_user(&person.user)?;
    }
    Ok(())
}

/// The Consumer for the `iss` and `sub` of a token that `issuer` has verified.
/// `name` is the `iss` claim.
pub(super) fn consumer_of_token<'c>(
    config: &'c ActiveConfig,
    issuer: &Issuer,
    name: &str,
    subject: &str,
) -> Option<&'c Arc<tollgate_crds::Consumer>> {
    if name.contains(char::is_control) {
        return None;
    }
    let consumer = config.snapshot.consumers.by_subject(name, subject);
    consumer.filter(|consumer| config.snapshot.tenants.can_authenticate(issuer, consumer))
}

/// The identity of a verified token. The first of these that exists is used: the Consumer that names the token's
/// subject, the identity of the client's API key (`of_key`), the person that a SignIn finds in the claims, and a new
/// identity for the subject, which has no restrictions.
fn identity(
    Realm { config, scope }: Realm<'_>,
    issuer: &Issuer,
    token: &Token<'_>,
    of_key: Option<KeyRecord>,
) -> Result<KeyRecord, Refusal> {
    check_person(config, token)?;
    let subject = token.subject().map_err(token_refusal)?;
    let consumer = consumer_of_token(config, issuer, token.issuer(), subject);
    // A tenant's Consumer must not claim the clients of other routes.
    let consumer = consumer.filter(|consumer| TenantTable::may_replace_identity(consumer, scope));
    if let Some(consumer) = consumer {
        return Ok(KeyRecord::keyless(Arc::clone(consumer)));
    }
    if let Some(of_key) = of_key {
        return Ok(of_key);
    }
    let person = person_identity(config, issuer, token)?;
    Ok(person.unwrap_or_else(|| subject_identity(config, issuer, subject)))
}

/// Applies the SignIn's rules to a token. Returns `None` if the token is not from the SignIn's identity provider.
pub(super) fn person_identity(
    config: &ActiveConfig,
    issuer: &Issuer,
    token: &Token<'_>,
) -> Result<Option<KeyRecord>, Refusal> {
    // A tenant chooses its issuer's name and keys freely, so its tokens must not identify a person of the SignIn.
    if config.snapshot.tenants.has_issuer(issuer) {
        return Ok(None);
    }
    // The SignIn is found by the token's `iss` claim, because a policy need not state which `iss` it expects.
    let sign_in =
        config.snapshot.sign_in_for(token.issuer()).map_err(|reason| Refusal::BadToken { reason })?;
    let Some(sign_in) = sign_in else { return Ok(None) };
    let person = sign_in.person(token.claims(), None).map_err(|reason| {
        tracing::debug!(?reason, "a token does not identify a person");
        let reason =
            "a claim that the SignIn needs is missing or invalid, or the e-mail address is not verified";
        Refusal::BadToken { reason }
    })?;
    let consumer = person::consumer(&config.snapshot, sign_in, &person)
        .map_err(|error| Refusal::BadToken { reason: error.reason() })?;
    Ok(Some(KeyRecord::keyless(consumer)))
}

/// Creates an identity for a JWT subject that matches no Consumer.
fn subject_identity(config: &ActiveConfig, issuer: &Issuer, subject: &str) -> KeyRecord {
    let namespace = issuer.namespace();
    let is_tenant = config.snapshot.tenants.has_issuer(issuer);
    KeyRecord::keyless(Arc::new(tollgate_crds::Consumer {
        name: ResourceName::new(namespace, subject),
        full_name: format!("{}/{subject}", issuer.name),
        organization: None,
        team: None,
        user: Some(if is_tenant { format!("{namespace}/{subject}") } else { subject.to_owned() }),
        labels: BTreeMap::new(),
        trusted_for_end_users: false,
        model_aliases: [].into(),
        allowlist: Allowlist::default(),
        bound_by: None,
        key_successors: tollgate_crds::KeySuccessors::default(),
        end_user: None,
        // This number tells a Consumer from a deleted one of the same name. 0 means that none is assigned.
        identity: 0,
        is_tenant,
    }))
}
