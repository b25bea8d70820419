//! Validates a request's credentials and API version as the real providers do.

use http::{HeaderMap, StatusCode};
use serde_json::Value;

use super::error::ApiError;
use super::options::Authentication;
use super::route::{Dialect, Route};

/// An API key that is always rejected.
const BAD_KEY: &str = "sk-bad";
/// Anthropic's API versions, oldest first.
const VERSIONS: [&str; 2] = ["2023-06-01", "2026-10-21"];
/// Sampling parameters that the newer version has removed.
const REMOVED_PARAMS: [&str; 3] = ["temperature", "top_p", "top_k"];

/// Checks the API key and, for Anthropic, the `anthropic-version` header.
pub(crate) fn check(
    auth: Authentication,
    route: &Route,
    path: &str,
    headers: &HeaderMap,
) -> Result<(), ApiError> {
    if auth == Authentication::Required {
        let key = match route.dialect {
            Dialect::Anthropic => header_value(headers, "x-api-key").or_else(|| bearer(headers)),
            // Bedrock's OpenAI-compatible API accepts a SigV4 signature or an API key.
            Dialect::OpenAi if path.contains("/openai/v1/") => header_value(headers, "authorization"),
            // Azure OpenAI.
            Dialect::OpenAi if path.contains("/openai/") => {
                header_value(headers, "api-key").or_else(|| bearer(headers))
            }
            Dialect::OpenAi | Dialect::Cohere => bearer(headers),
            Dialect::Gemini => header_value(headers, "x-goog-api-key").or_else(|| bearer(headers)),
            // A SigV4 signature or a Bedrock API key.
            Dialect::Amazon => header_value(headers, "authorization"),
        };
        check_key(key, route)?;
    }
    match (route.dialect, header_value(headers, "anthropic-version")) {
        (Dialect::OpenAi | Dialect::Gemini | Dialect::Amazon | Dialect::Cohere, _) => Ok(()),
        // On Vertex AI, the version is in the body.
        (Dialect::Anthropic, None) if path.contains("/publishers/anthropic/") => Ok(()),
        (Dialect::Anthropic, Some(version)) if VERSIONS.contains(&version) => Ok(()),
        (Dialect::Anthropic, Some(version)) => Err(ApiError::bad_request(format!(
            "anthropic-version: {version:?} is not a valid version, expected one of {VERSIONS:?}"
        ))),
        (Dialect::Anthropic, None) => Err(ApiError::bad_request("anthropic-version: header is required")),
    }
}

/// Rejects the sampling parameters that Anthropic's newer API version has removed.
pub(crate) fn check_sampling(headers: &HeaderMap, body: &Value) -> Result<(), ApiError> {
    let [_, version] = VERSIONS;
    if header_value(headers, "anthropic-version") == Some(version)
        && let Some(name) = REMOVED_PARAMS.iter().find(|name| body.get(**name).is_some())
    {
        return Err(ApiError::bad_request(format!("{name}: not supported with anthropic-version {version}")));
    }
    Ok(())
}

/// Checks `anthropic_version` in the body, which Vertex AI requires and Anthropic's own API rejects.
pub(crate) fn check_version(route: &Route, body: &Value) -> Result<(), ApiError> {
    const VERTEX_VERSION: &str = "vertex-2023-10-16";
    // Only Vertex AI has the model in the path.
    match (&route.model, body["anthropic_version"].as_str()) {
        (Some(_), Some(VERTEX_VERSION)) | (None, None) => Ok(()),
        (Some(_), _) => Err(ApiError::bad_request(format!("anthropic_version: expected {VERTEX_VERSION}"))),
        (None, Some(_)) => Err(ApiError::bad_request("anthropic_version: Extra inputs are not permitted")),
    }
}

fn check_key(key: Option<&str>, route: &Route) -> Result<(), ApiError> {
    let unauthorized =
        |message: &str| Err(ApiError::new(StatusCode::UNAUTHORIZED, message).code("invalid_api_key"));
    match key {
        Some(BAD_KEY) => unauthorized("Incorrect API key provided: sk-bad"),
        Some(_) => Ok(()),
        None => unauthorized(match (route.dialect, &route.deployment) {
            (Dialect::Anthropic, _) => "x-api-key or Authorization header is required",
            (Dialect::Gemini, _) => "Request is missing required authentication credential",
            (Dialect::Cohere, _) => "no api key supplied",
            (Dialect::Amazon, _) => "Missing Authentication Token",
            (Dialect::OpenAi, Some(_)) => "Access denied: no api-key header",
            (Dialect::OpenAi, None) => "You didn't provide an API key: expected Authorization: Bearer KEY",
        }),
    }
}

fn bearer(headers: &HeaderMap) -> Option<&str> {
    let (scheme, key) = header_value(headers, "authorization")?.split_once(' ')?;
    let key = key.trim();
    (scheme.eq_ignore_ascii_case("bearer") && !key.is_empty()).then_some(key)
}

fn header_value<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let value = headers.get(name)?.to_str().ok()?;
    (!value.is_empty()).then_some(value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::Dialects;
    use crate::route::find;

    type Headers = &'static [(&'static str, &'static str)];

    #[test]
    fn authenticates_like_the_real_providers() {
        const CHAT: &str = "/v1/chat/completions";
        const AZURE: &str = "/openai/deployments/d/chat/completions?api-version=1";
        const MESSAGES: &str = "/v1/messages";
        #[rustfmt::skip]
        let cases: &[(&str, Headers, u16)] = &[
            (CHAT,     &[("authorization", "Bearer k")],                                        200),
            (CHAT,     &[("authorization", "bearer k")],                                        200), // schemes have no case
            (CHAT,     &[],                                                                     401),
            (CHAT,     &[("authorization", "Bearer ")],                                         401), // empty
            (CHAT,     &[("authorization", "Basic k")],                                         401),
            (CHAT,     &[("authorization", "Bearer sk-bad")],                                   401),
            (CHAT,     &[("api-key", "k")],                                                     401), // Azure's only
            (AZURE,    &[("api-key", "k")],                                                     200),
            (AZURE,    &[("authorization", "Bearer k")],                                        200), // Entra token
            (AZURE,    &[],                                                                     401),
            (MESSAGES, &[("x-api-key", "k"), ("anthropic-version", "2023-06-01")],              200),
            (MESSAGES, &[("authorization", "Bearer k"), ("anthropic-version", "2026-10-21")],   200),
            (MESSAGES, &[("x-api-key", "sk-bad"), ("anthropic-version", "2023-06-01")],         401),
            (MESSAGES, &[("anthropic-version", "2023-06-01")],                                  401),
            (MESSAGES, &[("x-api-key", "k")],                                                   400), // no version
            (MESSAGES, &[("x-api-key", "k"), ("anthropic-version", "2024-01-01")],              400),
        ];
        for (path, pairs, expected) in cases {
            let mut headers = HeaderMap::new();
            for (name, value) in *pairs {
                let name: http::HeaderName = name.parse().unwrap();
                headers.insert(name, value.parse().unwrap());
            }
            let route = find(Dialects::All, &http::Method::POST, &path.parse().unwrap(), &headers).unwrap();
            let got = check(Authentication::Required, &route, path, &headers)
                .map_or_else(|e| e.status.as_u16(), |()| 200);
            assert_eq!(got, *expected, "{path} {pairs:?}");
        }
    }
}
