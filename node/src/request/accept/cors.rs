//! Pages of other sites: a browser asks first whether they may call, and shows them no answer that does not say so.

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Response, StatusCode, header};
use tollgate_crds::{Cors, Door};

use crate::config::Active;
use crate::request::stream::ReplyBody;

/// What was said for a page.
pub(crate) struct Allowed<'c> {
    cors: &'c Cors,
    origin: HeaderValue,
}

/// What a policy at the door says of the page that calls, if it may.
pub(crate) fn of<'c>(config: &'c Active, door: Option<Door>, headers: &HeaderMap) -> Option<Allowed<'c>> {
    let origin = headers.get(header::ORIGIN)?;
    let guards = config.snapshot.routes.guards(door?).iter().flatten();
    let mut all = guards.filter_map(|access| access.cors.as_deref());
    let cors = all.find(|cors| origin.to_str().is_ok_and(|origin| cors.allows(origin)))?;
    Some(Allowed { cors, origin: origin.clone() })
}

/// Whether a browser only asks.
pub(crate) fn is_question(method: &Method, headers: &HeaderMap) -> bool {
    method == Method::OPTIONS && headers.contains_key(header::ACCESS_CONTROL_REQUEST_METHOD)
}

impl Allowed<'_> {
    /// The answer to a browser's question.
    pub(crate) fn answer(&self) -> Response<ReplyBody> {
        let mut response = Response::new(ReplyBody::whole(Bytes::new()));
        *response.status_mut() = StatusCode::NO_CONTENT;
        let Cors { methods, headers, max_age, .. } = self.cors;
        for (name, value) in [
            (header::ACCESS_CONTROL_ALLOW_METHODS, methods),
            (header::ACCESS_CONTROL_ALLOW_HEADERS, headers),
            (header::ACCESS_CONTROL_MAX_AGE, max_age),
        ] {
            response.headers_mut().extend(value.clone().map(|value| (name, value)));
        }
        response
    }

    /// Lets the page read an answer.
    pub(crate) fn write(self, headers: &mut HeaderMap) {
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, self.origin);
        headers.append(header::VARY, HeaderValue::from_static("origin"));
        if self.cors.credentials {
            headers.insert(header::ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true"));
        }
        if let Some(exposed) = &self.cors.exposed {
            headers.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, exposed.clone());
        }
    }
}
