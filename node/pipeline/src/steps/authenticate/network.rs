//! Checks where a request comes from: its TLS client certificate, its IP address and its origin (CSRF). These checks
//! are part of authentication, together with a SecurityPolicy's `authorization` rules.

use std::sync::Arc;

use tollgate_crds::{Access, AccessRequest, ConsumerTable, KeyRecord, ResourceName};

use super::Authentication;
use crate::call::client::{ClientCertificate, RequestOrigin};
use crate::call::{Call, Ingress};
use crate::refusal::Refusal;

/// A client certificate that is valid for a Gateway.
#[derive(Clone, Copy)]
pub(crate) struct VerifiedCertificate<'a> {
    gateway: &'a ResourceName,
    certificate: &'a ClientCertificate,
}

/// Applies the listener's validation. Returns the client's certificate if it is valid.
pub(crate) fn check_certificate<'a>(
    ingress: Ingress<'a>,
    call: &'a Call,
) -> Result<Option<VerifiedCertificate<'a>>, Refusal> {
    let Some(listener) = ingress.listener.map(|id| &ingress.config.snapshot.listeners[id]) else {
        return Ok(None);
    };
    let Some(validation) = &listener.client_validation else { return Ok(None) };
    if call.remote.peer.is_none() {
        return Ok(None); // A dry run has no connection.
    }
    let refuse = |reason: &str| Err(Refusal::BadCertificate { reason: reason.to_owned() });
    match call.remote.certificate.as_deref() {
        Some(certificate) if certificate.is_valid(validation) => {
            Ok(Some(VerifiedCertificate { gateway: &listener.gateway, certificate }))
        }
        Some(_) if !validation.accepts_invalid => {
            refuse("it has expired, is revoked, or is not trusted here")
        }
        None if validation.is_mandatory => {
            refuse("this connection has none; open a new one, with the host as the server name")
        }
        Some(_) | None => Ok(None),
    }
}

impl VerifiedCertificate<'_> {
    /// The Consumer that has one of the certificate's names. `key_refusal` is why no API key or token identified the
    /// client. Any reason other than a missing or unknown key is returned as the error.
    pub(super) fn identity(
        self,
        consumers: &ConsumerTable,
        key_refusal: Refusal,
    ) -> Result<KeyRecord, Refusal> {
        let Self { gateway, certificate: ClientCertificate { names, .. } } = self;
        // An unknown key is ignored, because SDKs insist on sending some key.
        if !matches!(key_refusal, Refusal::NoKey | Refusal::UnknownKey) {
            return Err(key_refusal);
        }
        let Some(consumer) = names.iter().find_map(|name| consumers.by_certificate(gateway, name)) else {
            let reason = format!(
                "no Consumer has any of the names {names:?} for the Gateway {gateway}, \
                 and there is no valid API key"
            );
            return Err(Refusal::BadCertificate { reason });
        };
        Ok(KeyRecord::keyless(Arc::clone(consumer)))
    }
}

/// Applies a SecurityPolicy's `csrf` and `authorization`. `auth` has what the policy itself has verified.
pub(crate) fn check_rules(access: &Access, call: &Call, auth: &Authentication) -> Result<(), Refusal> {
    if access.csrf.as_ref().is_some_and(|csrf| !csrf.allows(&call.method, &call.uri, &call.headers)) {
        let reason = "a SecurityPolicy denies requests from this origin".to_owned();
        return Err(Refusal::Denied { reason, client: None });
    }
    let request = AccessRequest {
        address: call.remote.address,
        method: &call.method,
        headers: &call.headers,
        verified_headers: &auth.headers,
        token: auth.issuer.as_ref().map(|issuer| (&*issuer.name, &auth.claims)),
    };
    if access.authorization.as_ref().is_none_or(|rules| rules.allow(&request)) {
        return Ok(());
    }
    let address = request.address.to_canonical();
    Err(Refusal::Denied {
        reason: format!("a SecurityPolicy denies this request from {address}"),
        client: None,
    })
}

/// Refuses a web page of another origin, unless it has presented a key or a token, or the policy decides about it. A
/// client certificate does not count, because a browser presents it for every page.
pub(super) fn check_origin(
    access: Option<&Arc<Access>>,
    call: &Call,
    auth: &Authentication,
) -> Result<(), Refusal> {
    if call.remote.origin == RequestOrigin::Allowed || !auth.sources.is_empty() {
        return Ok(());
    }
    let has_external_check = access.is_some_and(|access| access.external.is_some());
    let csrf = access.and_then(|access| access.csrf.as_ref());
    let is_listed = csrf.is_some_and(|csrf| csrf.lists_origin(&call.headers));
    if has_external_check || is_listed { Ok(()) } else { Err(Refusal::ForeignOrigin) }
}

/// Applies `limitedTo.addresses` of a Team, a consumer and its key.
pub(super) fn check_address(identity: &KeyRecord, call: &Call) -> Result<(), Refusal> {
    let KeyRecord { consumer, key, .. } = identity;
    let address = call.remote.address.to_canonical();
    if identity.allowlists().all(|allowed| allowed.allows_address(address)) {
        return Ok(());
    }
    let caller = if key.is_empty() { &*consumer.full_name } else { key };
    Err(Refusal::Denied {
        reason: format!("{caller} is not allowed to call from {address}"),
        client: Some(Box::new(identity.clone())),
    })
}
