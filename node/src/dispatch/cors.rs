//! CORS: responds to preflight requests and adds the `Access-Control-*` headers to other responses.

use std::sync::Arc;

use http::{HeaderMap, HeaderValue, Method, Response, StatusCode, header};
use tollgate_config::ActiveConfig;
use tollgate_crds::{Cors, ListenerId, MatchedHttpRule};

/// A request's origin and the CORS policy that allows it.
pub(crate) struct AllowedOrigin {
    cors: Arc<Cors>,
    origin: HeaderValue,
}

/// Finds a policy that allows the request's origin. The policy of its HTTPRoute or MCPRoute comes first, then those of
/// the listener's model routes.
pub(crate) fn allowed_origin(
    config: &ActiveConfig,
    listener: Option<ListenerId>,
    route: Option<&MatchedHttpRule>,
    headers: &HeaderMap,
) -> Option<AllowedOrigin> {
    let origin = headers.get(header::ORIGIN)?;
    let route_policy = route.and_then(|route| route.rule.rule.access.as_ref());
    let policies =
        route_policy.into_iter().chain(config.snapshot.routes.auth_requirements(listener?).iter().flatten());
    let mut cors_policies = policies.filter_map(|access| access.cors.as_ref());
    let cors = cors_policies.find(|cors| origin.to_str().is_ok_and(|origin| cors.allows(origin)))?;
    Some(AllowedOrigin { cors: Arc::clone(cors), origin: origin.clone() })
}

/// Whether the request is a CORS preflight.
pub(crate) fn is_preflight(method: &Method, headers: &HeaderMap) -> bool {
    method == Method::OPTIONS && headers.contains_key(header::ACCESS_CONTROL_REQUEST_METHOD)
}

impl AllowedOrigin {
    /// Builds the response to a preflight request.
    pub(crate) fn preflight_response(&self) -> Response<()> {
        let mut response = Response::new(());
        *response.status_mut() = StatusCode::NO_CONTENT;
        let Cors { methods, headers, max_age, .. } = &*self.cors;
        for (name, value) in [
            (header::ACCESS_CONTROL_ALLOW_METHODS, methods),
            (header::ACCESS_CONTROL_ALLOW_HEADERS, headers),
            (header::ACCESS_CONTROL_MAX_AGE, max_age),
        ] {
            response.headers_mut().extend(value.clone().map(|value| (name, value)));
        }
        response
    }

    /// Adds the headers that let the origin read the response.
    pub(crate) fn write_headers(self, headers: &mut HeaderMap) {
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
