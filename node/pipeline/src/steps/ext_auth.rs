//! External authorization: shows a call to the service of a policy's `extAuth`, and applies its decision.

use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, HeaderName, header};
use hyper::body::Body as _;
use tollgate_crds::{Access, ExtAuth, MODEL_HEADER, Protocol};
use tollgate_upstream::ext_auth::{self, CheckedRequest, Decision};

use crate::call::headers::hop;
use crate::call::{Call, Ingress};
use crate::refusal::Refusal;

/// The header changes of an allowed request.
#[derive(Default)]
pub(crate) struct HeaderChanges {
    remove: Vec<HeaderName>,
    add: HeaderMap,
}

impl HeaderChanges {
    /// Applies the changes, except to headers that must keep describing the request.
    pub(crate) fn apply(&self, headers: &mut HeaderMap) {
        let may_change = |name: &HeaderName| {
            *name != MODEL_HEADER
                && ![header::HOST, header::CONTENT_LENGTH, header::TRANSFER_ENCODING].contains(name)
        };
        for name in self.remove.iter().filter(|name| may_change(name)) {
            headers.remove(name);
        }
        for (name, value) in self.add.iter().filter(|(name, _)| may_change(name)) {
            headers.append(name, value.clone());
        }
    }
}

/// The max size of the bodies that the service of `access` reads, if it reads any.
pub(crate) fn max_body_bytes(access: Option<&Arc<Access>>) -> Option<usize> {
    access?.external.as_ref()?.max_body_bytes
}

/// Refuses a body that is known to be too large for the service, before it is read.
pub(crate) fn check_declared_size(call: &Call, limit: usize) -> Result<(), Refusal> {
    let declared = call.unread_body.as_ref().map_or(0, |unread| unread.size_hint().lower());
    if declared > limit as u64 { Err(Refusal::TooLarge { limit }) } else { Ok(()) }
}

/// Checks a call. Its body must have been read if the service wants it.
pub(crate) async fn check(
    ingress: Ingress<'_>,
    settings: &ExtAuth,
    call: &Call,
) -> Result<HeaderChanges, Refusal> {
    let body = match settings.max_body_bytes {
        None => Bytes::new(),
        Some(limit) if call.body.len() > limit => return Err(Refusal::TooLarge { limit }),
        Some(_) => call.body.clone(),
    };
    let request = CheckedRequest {
        method: &call.method,
        host: &call.host,
        path: call.uri.path_and_query().map_or("/", |path| path.as_str()),
        headers: &call.headers,
        body: &body,
        source: call.remote.address,
        is_tls: call.inbound_port.protocol == Protocol::Https,
    };
    ask(ingress, settings, request).await
}

/// Asks the service's backends in order, until one decides.
async fn ask(
    Ingress { gateway, config, .. }: Ingress<'_>,
    settings: &ExtAuth,
    request: CheckedRequest<'_>,
) -> Result<HeaderChanges, Refusal> {
    let ask = async {
        let mut result = Err("its configuration is invalid".to_owned());
        for upstream in settings.backends.iter().filter_map(|backend| config.upstreams.get(&backend.name)) {
            result = ext_auth::check((upstream, gateway.elapsed_ms()), settings, request).await;
            if result.is_ok() {
                break;
            }
        }
        result
    };
    let result = tokio::time::timeout(settings.timeout, ask).await;
    match result.unwrap_or_else(|_| Err("it did not respond in time".to_owned())) {
        Ok(Decision::Allow { remove, add }) => Ok(HeaderChanges { remove, add }),
        Ok(Decision::Deny(response)) => {
            let (head, body) = response.into_parts();
            let headers = hop::end_to_end(&head.headers).map(|(name, value)| (name.clone(), value.clone()));
            Err(Refusal::ExternalAuthDenied {
                status: head.status,
                headers: Box::new(headers.collect()),
                body,
            })
        }
        Err(reason) => {
            let service = &settings.backends[0].name;
            tracing::warn!(%service, fails_open = settings.fails_open, "external authorization failed: {reason}");
            // To *fail open* is to let the request pass although the service gave no decision.
            if !settings.fails_open {
                return Err(Refusal::ExternalAuthFailed { status: settings.error_status });
            }
            // A client must not be able to set the headers that normally come from the service.
            let remove = match &settings.protocol {
                tollgate_crds::ExtAuthProtocol::Http { response_headers, .. } => response_headers.clone(),
                tollgate_crds::ExtAuthProtocol::Grpc { .. } => Vec::new(),
            };
            Ok(HeaderChanges { remove, ..HeaderChanges::default() })
        }
    }
}
