//! Authenticates a dry run as a key or consumer that is given by name, without its secret.
//!
//! The gateway stores no secrets, so it first authenticates the request with a random *placeholder* key. The refusal
//! shows how the rule authenticates: by looking up keys, by verifying tokens, or both. If the named caller could pass
//! that way, the dry run continues with its identity.

use std::sync::Arc;

use http::{HeaderValue, header};
use tollgate_config::people::Inactive;
use tollgate_crds::{Consumer, ConsumerTable, KeyRecord, RequestScope};
use tollgate_runtime::clock;
use tollgate_telemetry::context::RequestContext;

use super::identify::{self, Identified};
use crate::call::caller::Caller;
use crate::call::plan::Matched;
use crate::call::{Call, Ingress};
use crate::refusal::Refusal;
use crate::steps::authenticate::check_identity;
use crate::steps::route;

/// A caller whose secret is not known.
pub enum Named {
    /// The holder of this key, which may be expired or revoked.
    Key(KeyRecord),
    /// This consumer, with any of its keys or a valid token.
    Consumer(Arc<Consumer>),
}

/// Like [`identify::caller`]. External authorization is skipped unless the request is anonymous.
pub(super) async fn caller(
    ingress @ Ingress { config, listener, .. }: Ingress<'_>,
    named: &Named,
    call: &mut Call,
    context: &mut RequestContext,
) -> Result<Identified, Refusal> {
    let placeholder = HeaderValue::try_from(format!("Bearer dry-run-{:032x}", rand::random::<u128>()));
    call.headers.insert(header::AUTHORIZATION, placeholder.expect("hex digits are a valid header value"));
    let refusal = match identify::caller(ingress, call, context).await {
        // The placeholder is no valid credential, so it passes only where anonymous clients do.
        Ok(anonymous) => return Ok(anonymous),
        Err(refusal) => refusal,
    };
    call.headers.remove(header::AUTHORIZATION);

    let rule = route::find(config, call);
    let identity = named_identity(named, &config.snapshot.consumers, rule.as_ref(), refusal)?;

    // The model was an alias of this consumer's. The real model may match another rule, so start again.
    if call.resolve_alias(&identity.consumer)? {
        return Box::pin(caller(ingress, named, call, context)).await;
    }
    let scope = RequestScope { listener, route: rule.as_ref().map(Matched::route) };
    config.snapshot.tenants.check(&identity.consumer, scope).map_err(|scope| Refusal::Forbidden {
        caller: identity.consumer.full_name.clone(),
        scope,
        model: String::new(),
    })?;
    check_identity(config, &identity, call)?;
    let mut caller = Caller::new(Some(identity));
    identify::find_session(ingress, &mut caller, call).await;
    Ok(Identified { caller, matched: rule })
}

/// Returns the identity of `named` if it could authenticate for `rule`. `refusal` is what the placeholder key got.
fn named_identity(
    named: &Named,
    consumers: &ConsumerTable,
    rule: Option<&Matched>,
    refusal: Refusal,
) -> Result<KeyRecord, Refusal> {
    let access = rule.and_then(Matched::access);
    // The API keys that the rule's SecurityPolicy lists. If it has any, they replace the consumers' keys.
    let policy_keys = access.and_then(|access| access.api_keys.as_ref());
    let check = |key| check_key(key, consumers, policy_keys.map(|keys| &keys.clients));

    let was_tried_as_key = matches!(refusal, Refusal::UnknownKey);
    let was_tried_as_token = matches!(refusal, Refusal::BadToken { .. });
    // An optional JWT policy refuses the placeholder as a bad token, but lets a real key pass.
    let is_jwt_optional = access.and_then(|access| access.jwt.as_ref()).is_some_and(|jwt| jwt.optional);
    let takes_keys = was_tried_as_key || (was_tried_as_token && is_jwt_optional);
    let takes_tokens = policy_keys.is_none() && (was_tried_as_key || was_tried_as_token);

    match named {
        Named::Key(key) if takes_keys => {
            check(key)?;
            Ok(key.clone())
        }
        // A consumer with a token subject can authenticate without any key.
        Named::Consumer(consumer) if takes_tokens && consumers.has_subject(consumer) => {
            Ok(KeyRecord::keyless(Arc::clone(consumer)))
        }
        Named::Consumer(consumer) if takes_keys => {
            // One usable key is enough.
            let verdicts = consumers.keys_of(consumer).map(check);
            verdicts.reduce(Result::or).unwrap_or(Err(refusal))?;
            Ok(KeyRecord::keyless(Arc::clone(consumer)))
        }
        Named::Key(_) | Named::Consumer(_) => Err(refusal),
    }
}

/// Fails if the key is revoked, expired or suspended, or if the route has a list of `clients` that lacks it.
/// Expiry is not checked if the route has such a list.
fn check_key(
    key: &KeyRecord,
    consumers: &ConsumerTable,
    clients: Option<&ConsumerTable>,
) -> Result<(), Refusal> {
    if !consumers.hash_of(&key.key).is_some_and(|hash| clients.unwrap_or(consumers).is_enabled(&hash)) {
        return Err(Refusal::UnknownKey);
    }
    if clients.is_none() && key.not_after_s.is_some_and(|end_s| end_s <= clock::unix_ms() / 1_000) {
        return Err(Refusal::ExpiredKey(Box::new(key.clone())));
    }
    if key.is_suspended {
        return Err(Inactive::Suspended.into());
    }
    Ok(())
}
