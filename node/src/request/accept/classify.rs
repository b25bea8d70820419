//! Classifies a request by its listener, host, method and path, before its body is read.
//!
//! Model API paths belong to AIGatewayRoutes if one of those matches the host at least as specifically as an HTTPRoute or
//! MCPRoute does. All other paths belong to HTTPRoutes and MCPRoutes.

use http::{HeaderMap, Method, Request, Response, header};
use tollgate_api::endpoint::{Dialect, Endpoint};
use tollgate_api::peek::Named;
use tollgate_crds::{Door, HttpAsked, HttpFound, McpPlace};

use super::{Incoming, Kind, cors, listener};
use crate::config::Active;
use crate::request::mcp::{self, ErrorFormat, MetadataDocument};
use crate::request::refusal::Refusal;

/// What the request line and headers determine about a request.
pub(crate) struct Classified {
    /// None if no Gateway serves the host on this port.
    pub(crate) door: Option<Door>,
    pub(crate) asked: Result<Asked, Refusal>,
    /// The dialect of error responses.
    pub(crate) dialect: Dialect,
    /// Set if a CORS policy allows the request's origin.
    pub(crate) cors: Option<cors::Allowed>,
    /// Set for an MCP endpoint, whose errors are JSON-RPC messages.
    pub(crate) mcp_errors: Option<ErrorFormat>,
}

/// The resource that a request addresses. All but `Upstream` are served from the configuration.
pub(crate) enum Asked {
    Upstream(Called),
    /// The model list, or a single model.
    Models {
        /// None if the path does not determine the dialect. The headers then do.
        dialect: Option<Dialect>,
        one: Option<String>,
    },
    McpMetadata(MetadataDocument),
    /// A CORS preflight, with its response.
    Preflight(Box<Response<()>>),
}

/// What the path determines about a request that goes to an upstream.
pub(crate) struct Called {
    pub(crate) kind: Kind,
    /// The model and the streaming mode, for APIs that have them in the path.
    pub(crate) named: Option<Named>,
}

impl From<Endpoint> for Called {
    fn from(endpoint: Endpoint) -> Self {
        Self { kind: Kind::Model(endpoint), named: None }
    }
}

pub(crate) fn classify(config: &Active, incoming: &Incoming) -> Classified {
    let request = &incoming.request;
    let asked = model_endpoint(request);
    let dialect = dialect(&asked, request.headers());
    let door = match listener::door(config, incoming) {
        Ok(door) => door,
        Err(refusal) => {
            return Classified { door: None, asked: Err(refusal), dialect, cors: None, mcp_errors: None };
        }
    };
    let route = door.and_then(|door| http_route(config, door, request, &asked));
    let cors = cors::of(config, door, route.as_ref(), request.headers());
    let upstream = |kind| Asked::Upstream(Called { kind, named: None });
    let mut mcp_errors = None;
    let asked = match (&cors, route.as_ref().map(|route| &route.rule.mcp)) {
        (Some(cors), _) if cors::is_question(request.method(), request.headers()) => {
            Ok(Asked::Preflight(Box::new(cors.answer())))
        }
        (_, None) => asked,
        (_, Some(None)) => Ok(upstream(Kind::Http)),
        (_, Some(Some(McpPlace::Resource(json)))) => {
            Ok(Asked::McpMetadata(MetadataDocument::Resource(json.clone().into())))
        }
        (_, Some(Some(McpPlace::Issuer(jwks)))) => {
            Ok(Asked::McpMetadata(MetadataDocument::Issuer(Box::new(jwks.clone()))))
        }
        (_, Some(Some(McpPlace::Servers(route)))) => {
            mcp_errors = Some(ErrorFormat::new(route, incoming));
            let origin = if cors.is_some() { Ok(()) } else { mcp::check_origin(incoming) };
            origin.map(|()| upstream(Kind::Mcp))
        }
    };
    Classified { door, asked, dialect, cors, mcp_errors }
}

/// The HTTPRoute or MCPRoute rule that serves the request, if any.
fn http_route<B>(
    config: &Active,
    door: Door,
    request: &Request<B>,
    model_api: &Result<Asked, Refusal>,
) -> Option<HttpFound> {
    if config.snapshot.http.is_empty() {
        return None;
    }
    let (method, uri, headers) = (request.method(), request.uri(), request.headers());
    let (host, path, query) = (&super::host_of(uri, headers), uri.path(), uri.query().unwrap_or_default());
    let found = config.snapshot.http.find(&HttpAsked { host, door, method, path, query, headers })?;
    let models = model_api.as_ref().ok().and_then(|_| config.snapshot.routes.nearness(door, host));
    models.is_none_or(|models| models < found.nearness).then_some(found)
}

/// Matches the method and path against the model APIs. Base URLs work with and without `/v1`, because SDKs differ in
/// whether they append it. Google's SDKs append `/v1beta` or a project prefix.
fn model_endpoint<B>(request: &Request<B>) -> Result<Asked, Refusal> {
    let (method, path) = (request.method(), request.uri().path());
    let (anthropic, rest) = match path.strip_prefix("/anthropic") {
        Some(rest) if rest.starts_with('/') => (true, rest),
        Some(_) | None => (false, path),
    };
    let of_one_provider = match path {
        "/cohere/v2/chat" => Some(Endpoint::CohereChat),
        "/cohere/v2/rerank" => Some(Endpoint::Rerank),
        "/typesafe/v1/systemone" => Some(Endpoint::SystemOne),
        _ => None,
    };
    if let Some(endpoint) = of_one_provider {
        return only((method, path), Method::POST, Asked::Upstream(endpoint.into()));
    }
    let rest = strip_version(rest);
    let (google, rest) = match strip_google(rest) {
        Some(rest) => (true, rest),
        None => (false, strip_version(rest)),
    };
    let dialect = if anthropic { Some(Dialect::Anthropic) } else { google.then_some(Dialect::Gemini) };
    let posted = |endpoint: Endpoint| (Method::POST, Asked::Upstream(endpoint.into()));
    let (expected, asked) = match rest {
        "/chat/completions" if dialect.is_none() => posted(Endpoint::ChatCompletions),
        "/completions" if dialect.is_none() => posted(Endpoint::Completions),
        "/embeddings" if dialect.is_none() => posted(Endpoint::Embeddings),
        "/responses" if dialect.is_none() && is_websocket(request) => return Err(Refusal::NoWebSocket),
        "/responses" if dialect.is_none() => posted(Endpoint::Responses),
        "/responses/input_tokens" if dialect.is_none() => posted(Endpoint::InputTokens),
        "/images/generations" if dialect.is_none() => posted(Endpoint::ImageGenerations),
        "/tokenize" if dialect.is_none() => posted(Endpoint::Tokenize),
        "/audio/speech" if dialect.is_none() => posted(Endpoint::Speech),
        "/audio/transcriptions" if dialect.is_none() => posted(Endpoint::Transcriptions),
        "/audio/translations" if dialect.is_none() => posted(Endpoint::Translations),
        "/images/edits" if dialect.is_none() => posted(Endpoint::ImageEdits),
        "/images/variations" if dialect.is_none() => posted(Endpoint::ImageVariations),
        "/messages" if !google => posted(Endpoint::Messages),
        "/messages/count_tokens" if !google => posted(Endpoint::CountTokens),
        "/models" => (Method::GET, Asked::Models { dialect, one: None }),
        _ => match rest.strip_prefix("/models/").filter(|one| !one.is_empty()) {
            Some(one) => match generated(one).filter(|_| !anthropic) {
                Some(called) => (Method::POST, Asked::Upstream(called)),
                None => (Method::GET, Asked::Models { dialect, one: Some(percent_decode(one)) }),
            },
            None => {
                return Err(Refusal::UnknownPath { path: path.to_owned() });
            }
        },
    };
    only((method, path), expected, asked)
}

fn is_websocket<B>(request: &Request<B>) -> bool {
    let upgrade = request.headers().get(header::UPGRADE);
    request.method() == Method::GET
        && upgrade.is_some_and(|to| to.as_bytes().eq_ignore_ascii_case(b"websocket"))
}

fn only((method, path): (&Method, &str), expected: Method, asked: Asked) -> Result<Asked, Refusal> {
    if *method == expected || (expected == Method::GET && *method == Method::HEAD) {
        Ok(asked)
    } else {
        Err(Refusal::WrongMethod { got: method.to_string(), path: path.to_owned(), expected })
    }
}

/// Parses `{model}:generateContent`, `{model}:streamGenerateContent` and `{model}:countTokens`.
fn generated(below_models: &str) -> Option<Called> {
    let (model, verb) = below_models.rsplit_once(':')?;
    let (endpoint, stream) = match verb {
        "generateContent" => (Endpoint::GenerateContent, false),
        "streamGenerateContent" => (Endpoint::GenerateContent, true),
        "countTokens" => (Endpoint::CountContents, false),
        _ => return None,
    };
    let named = Some(Named { model: percent_decode(model), stream });
    Some(Called { kind: Kind::Model(endpoint), named })
}

/// Strips the Gemini API's `/v1beta` prefix, or Vertex AI's version, project and publisher. None for other paths.
fn strip_google(path: &str) -> Option<&str> {
    const PUBLISHER: &str = "/publishers/google";
    if let Some(at) = path.find(PUBLISHER) {
        return Some(&path[at + PUBLISHER.len()..]);
    }
    ["/v1beta1", "/v1beta"].iter().find_map(|version| path.strip_prefix(version))
}

/// The dialect of the response, even if the path is unknown.
fn dialect(asked: &Result<Asked, Refusal>, headers: &HeaderMap) -> Dialect {
    match asked {
        Ok(Asked::Upstream(Called { kind: Kind::Model(endpoint), .. })) => endpoint.dialect(),
        Ok(Asked::Models { dialect: Some(dialect), .. }) => *dialect,
        // All dialects list models at the same path. Only Anthropic's and Google's SDKs send these headers.
        Ok(_) | Err(_) => {
            if headers.contains_key("anthropic-version") {
                Dialect::Anthropic
            } else if headers.contains_key("x-goog-api-key") || headers.contains_key("x-goog-api-client") {
                Dialect::Gemini
            } else {
                Dialect::OpenAi
            }
        }
    }
}

fn strip_version(path: &str) -> &str {
    match path.strip_prefix("/v1") {
        Some(rest) if rest.starts_with('/') => rest,
        Some(_) | None => path,
    }
}

fn percent_decode(text: &str) -> String {
    percent_encoding::percent_decode_str(text).decode_utf8_lossy().into_owned()
}
