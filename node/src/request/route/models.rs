//! Serves the model list from the configuration: the models that this host's routes match by exact name.

use bytes::Bytes;
use http::{HeaderValue, Response, header};
use tollgate_api::endpoint::Dialect;
use tollgate_crds::KeyRecord;

use crate::request::accept::{self, Incoming, Ingress};
use crate::request::identify;
use crate::request::refusal::Refusal;
use crate::request::stream::ResponseBody;

/// Lists the models, or describes the one with `model_id`.
pub(crate) async fn list(
    ingress @ Ingress { config, listener, .. }: Ingress<'_>,
    incoming: Incoming,
    dialect: Dialect,
    model_id: Option<&str>,
) -> Result<Response<ResponseBody>, Refusal> {
    let (parts, _body) = incoming.request.into_parts();
    let (host, routes) = (accept::host_of(&parts.uri, &parts.headers), &config.snapshot.routes);
    let checked = tollgate_upstream::ext_auth::CheckedRequest {
        method: &parts.method,
        host: &host,
        path: parts.uri.path_and_query().map_or("/", |path| path.as_str()),
        headers: &parts.headers,
        body: &Bytes::new(),
        source: incoming.peer.ip(),
        is_tls: incoming.inbound_port.protocol == tollgate_crds::Protocol::Https,
    };
    let identity =
        Box::pin(identify::authenticate_for_listener(ingress, (&parts.headers, &parts.uri), Some(checked)))
            .await?;
    let mut models = listener.map(|listener| routes.models(listener, &host)).unwrap_or_default();
    if let Some(KeyRecord { consumer, allowlist: allowed, .. }) = identity {
        let allowlists = [Some(&consumer.allowlist), allowed.as_deref()];
        models
            .retain(|model| allowlists.into_iter().flatten().all(|allowed| allowed.allows_model(&model.id)));
        models.retain(|model| {
            let rule =
                listener.and_then(|id| routes.find_including_protected(id, &host, &model.id, &parts.headers));
            let of_tenant =
                rule.map(|rule| &rule.route).filter(|route| config.snapshot.tenants.has_route(route));
            !consumer.is_tenant || of_tenant.is_none_or(|route| route.namespace == consumer.name.namespace)
        });
    }
    // Routes from files have no creation time.
    for model in models.iter_mut().filter(|model| model.created_at_s == 0) {
        model.created_at_s = config.written_at_s;
    }
    let body = match model_id {
        None => {
            let query = parts.uri.query().unwrap_or_default();
            tollgate_api::models::list(dialect, &models, query).map_err(Refusal::BadQuery)?
        }
        Some(id) => tollgate_api::models::one(dialect, &models, id)
            .ok_or_else(|| Refusal::UnknownModel { model: id.to_owned() })?,
    };
    Ok(json(body))
}

pub(crate) fn json(body: Bytes) -> Response<ResponseBody> {
    let mut response = Response::new(ResponseBody::from_bytes(body));
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}
