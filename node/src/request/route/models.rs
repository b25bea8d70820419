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
    Ingress { gateway, config, listener }: Ingress<'_>,
    incoming: Incoming,
    dialect: Dialect,
    model_id: Option<&str>,
) -> Result<Response<ResponseBody>, Refusal> {
    let (parts, _body) = incoming.request.into_parts();
    let identity = identify::authenticate_for_listener(
        &gateway.key_sets,
        config,
        listener,
        (&parts.headers, &parts.uri),
    )
    .await?;
    let models = listener.map(|listener| {
        config.snapshot.routes.models(listener, &accept::host_of(&parts.uri, &parts.headers))
    });
    let mut models = models.unwrap_or_default();
    if let Some(KeyRecord { consumer, allowlist: allowed, .. }) = identity {
        let allowlists = [Some(&consumer.allowlist), allowed.as_deref()];
        models
            .retain(|model| allowlists.into_iter().flatten().all(|allowed| allowed.allows_model(&model.id)));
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

fn json(body: Bytes) -> Response<ResponseBody> {
    let mut response = Response::new(ResponseBody::from_bytes(body));
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}
