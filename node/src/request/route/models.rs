//! Serves the model list from the configuration: the models that this host's routes match by exact name.

use bytes::Bytes;
use http::{HeaderValue, Response, header};
use tollgate_api::endpoint::Dialect;
use tollgate_crds::Holder;

use crate::request::accept::{self, Incoming, Reading};
use crate::request::identify;
use crate::request::refusal::Refusal;
use crate::request::stream::ReplyBody;

/// Lists the models, or describes the one with `model_id`.
pub(crate) async fn list(
    Reading { gateway, config, door }: Reading<'_>,
    incoming: Incoming,
    dialect: Dialect,
    one: Option<&str>,
) -> Result<Response<ReplyBody>, Refusal> {
    let (head, _body) = incoming.request.into_parts();
    let holder = identify::may_enter(&gateway.key_sets, config, door, (&head.headers, &head.uri)).await?;
    let models =
        door.map(|door| config.snapshot.routes.models(door, &accept::host_of(&head.uri, &head.headers)));
    let mut models = models.unwrap_or_default();
    if let Some(Holder { consumer, allowed, .. }) = holder {
        let all = [Some(&consumer.allowed), allowed.as_deref()];
        models.retain(|model| all.into_iter().flatten().all(|allowed| allowed.model(&model.id)));
    }
    // Routes from files have no creation time.
    for model in models.iter_mut().filter(|model| model.created_at_s == 0) {
        model.created_at_s = config.written_at_s;
    }
    let body = match one {
        None => {
            let query = head.uri.query().unwrap_or_default();
            tollgate_api::models::list(dialect, &models, query).map_err(Refusal::BadQuery)?
        }
        Some(id) => tollgate_api::models::one(dialect, &models, id)
            .ok_or_else(|| Refusal::UnknownModel { model: id.to_owned() })?,
    };
    Ok(json(body))
}

fn json(body: Bytes) -> Response<ReplyBody> {
    let mut response = Response::new(ReplyBody::whole(body));
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}
