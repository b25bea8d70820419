//! Classifies a request by its listener, host, method and path, before its body is read.
//!
//! If both an AIGatewayRoute and an HTTPRoute or MCPRoute match a model API path, the route with the more specific
//! hostname wins, and the AIGatewayRoute wins a tie. All other paths belong to HTTPRoutes and MCPRoutes.

use std::sync::Arc;

use http::{HeaderMap, Method, Request, Response, header};
use tollgate_api::endpoint::{Dialect, Endpoint};
use tollgate_api::exchange::Adapter;
use tollgate_api::objects::routes::{self, Route};
use tollgate_api::peek::PathParams;
use tollgate_config::ActiveConfig;
use tollgate_crds::{HttpMatchInput, ListenerId, MatchedHttpRule, McpEndpoint};

use super::{cors, listener};
use tollgate_mcp::{ErrorFormat, MetadataDocument};
use tollgate_pipeline::call::{self, Incoming};
use tollgate_pipeline::refusal::Refusal;
use tollgate_protocols::key_info::Subject;
use tollgate_protocols::model::ModelTarget;
use tollgate_protocols::models::ModelQuery;
use tollgate_protocols::objects::endpoint;
use tollgate_protocols::websocket;

const AZURE_PREFIX: &str = "/openai";

/// What the request line and headers determine about a request.
pub(crate) struct Classified {
    /// None if no Gateway serves the host on this port.
    pub(crate) listener: Option<ListenerId>,
    pub(crate) target: Result<Target, Refusal>,
    /// The dialect of error responses.
    pub(crate) dialect: Dialect,
    /// The HTTPRoute or MCPRoute rule that serves the request, if any.
    pub(crate) route: Option<MatchedHttpRule>,
    /// Set if a CORS policy allows the request's origin.
    pub(crate) cors: Option<cors::AllowedOrigin>,
    /// Set for an MCP endpoint, whose errors are JSON-RPC messages.
    pub(crate) mcp_errors: Option<ErrorFormat>,
}

/// The resource that a request addresses.
pub(crate) enum Target {
    Model(ModelTarget),
    /// Any request that an HTTPRoute matches.
    Http,
    /// The endpoint of an MCPRoute.
    Mcp,
    /// The model list, or a single model.
    Models {
        /// None if the path does not determine the dialect. The headers then determine it.
        dialect: Option<Dialect>,
        query: ModelQuery,
    },
    /// The budgets of the caller.
    Info(Subject),
    /// The requests of the caller's key.
    KeyRequests,
    /// One of LiteLLM's management calls.
    Management,
    /// An endpoint for stored objects.
    Object(Box<Route>),
    /// The handshake of a model API over WebSocket.
    WebSocket(websocket::Api),
    McpMetadata(MetadataDocument),
    /// A CORS preflight, with its response.
    Preflight(Box<Response<()>>),
}

impl Target {
    /// Whether a matching HTTPRoute always takes this request, even if an AIGatewayRoute has a more specific hostname.
    ///
    /// This holds for the paths that earlier releases did not serve themselves. Operators may proxy those with an
    /// HTTPRoute, which must keep working. A path with an object ID that the gateway issued is the exception, because
    /// no other upstream knows that ID.
    fn yields_to_http_routes(&self, path: &str) -> bool {
        match self {
            Self::Object(route) => !endpoint::has_gateway_id(route),
            Self::WebSocket(_)
            | Self::Info(_)
            | Self::KeyRequests
            | Self::Management
            | Self::Models { query: ModelQuery::Info, .. }
            | Self::Model(
                ModelTarget {
                    endpoint:
                        Endpoint::Compact
                        | Endpoint::Moderations
                        | Endpoint::CreateCache
                        | Endpoint::Interactions
                        | Endpoint::Decisions,
                    ..
                }
                | ModelTarget { adapter: Some(_), .. },
            ) => true,
            Self::Model(_)
            | Self::Http
            | Self::Mcp
            | Self::Models { .. }
            | Self::McpMetadata(_)
            | Self::Preflight(_) => is_azure(path),
        }
    }
}

/// Finds the request's listener and target. A path is first matched against the model APIs. A CORS preflight, or a rule
/// of an HTTPRoute or MCPRoute, may then take its place.
pub(crate) fn classify(config: &ActiveConfig, incoming: &Incoming) -> Classified {
    let request = &incoming.request;
    let target = model_endpoint(request);
    let dialect = dialect(&target, request.headers());
    let listener = match listener::find(config, incoming) {
        Ok(listener) => listener,
        Err(refusal) => {
            let target = Err(refusal);
            return Classified { listener: None, target, dialect, route: None, cors: None, mcp_errors: None };
        }
    };
    let route = listener.and_then(|listener| http_route(config, listener, request, &target));
    let cors = cors::allowed_origin(config, listener, route.as_ref(), request.headers());

    let mut mcp_errors = None;
    let target = if let Some(cors) = &cors
        && cors::is_preflight(request.method(), request.headers())
    {
        Ok(Target::Preflight(Box::new(cors.preflight_response())))
    } else if let Some(route) = &route {
        match &route.rule.mcp {
            // The rule has no MCP endpoint, so it is an HTTPRoute's.
            None => Ok(Target::Http),
            Some(McpEndpoint::ResourceMetadata(json)) => {
                Ok(Target::McpMetadata(MetadataDocument::resource(json, incoming)))
            }
            Some(McpEndpoint::IssuerMetadata(jwks)) => {
                Ok(Target::McpMetadata(MetadataDocument::Issuer(Box::new(jwks.clone()))))
            }
            Some(McpEndpoint::Servers(route)) => {
                mcp_errors = Some(ErrorFormat::new(route, incoming));
                Ok(Target::Mcp)
            }
        }
    } else {
        target
    };
    Classified { listener, target, dialect, route, cors, mcp_errors }
}

/// The HTTPRoute or MCPRoute rule that serves the request, if any. `model_api` is the result of `model_endpoint`, which
/// may take precedence over such a rule.
fn http_route<B>(
    config: &ActiveConfig,
    listener: ListenerId,
    request: &Request<B>,
    model_api: &Result<Target, Refusal>,
) -> Option<MatchedHttpRule> {
    if config.snapshot.http.is_empty() {
        return None;
    }
    let method = request.method();
    let uri = request.uri();
    let headers = request.headers();
    let host = &call::host_of(uri, headers);
    let path = uri.path();
    let query = uri.query().unwrap_or_default();
    let input = HttpMatchInput { host, listener_id: listener, method, path, query, headers };
    let found = config.snapshot.http.find(&input)?;

    let is_model_request = model_api.as_ref().is_ok_and(|target| !target.yields_to_http_routes(path));
    if is_model_request
        && let Some(model_specificity) = config.snapshot.routes.host_specificity(listener, host)
    {
        // The model route wins unless the HTTPRoute's hostname is more specific. It always wins over a tenant's
        // HTTPRoute, so that a tenant cannot capture model requests.
        if model_specificity >= found.host_specificity
            || config.snapshot.tenants.has_route(&found.rule.rule.route)
        {
            return None;
        }
    }
    Some(found)
}

/// Matches the method and path against the model APIs. Base URLs work with and without `/v1`, because SDKs differ in
/// whether they append it. Google's SDKs append `/v1beta` or a project prefix.
fn model_endpoint<B>(request: &Request<B>) -> Result<Target, Refusal> {
    let method = request.method();
    let path = request.uri().path();
    let (is_anthropic, rest) = match path.strip_prefix("/anthropic") {
        Some(rest) if rest.starts_with('/') => (true, rest),
        Some(_) | None => (false, path),
    };

    let provider_endpoint = match path {
        "/cohere/v2/chat" => Some(Endpoint::CohereChat),
        "/cohere/v2/rerank" => Some(Endpoint::Rerank),
        "/typesafe/v1/systemone" => Some(Endpoint::SystemOne),
        _ => None,
    };
    if let Some(endpoint) = provider_endpoint {
        return require_method(method, path, Method::POST, Target::Model(endpoint.into()));
    }
    // An adapter converts a cloud SDK's request, such as Bedrock's Converse, into one for a standard endpoint.
    if let Some(adapter) = Adapter::of_path(path) {
        let endpoint = adapter.endpoint;
        let adapter = Some(Arc::new(adapter));
        let target = Target::Model(ModelTarget { endpoint, path_params: None, adapter });
        return require_method(method, path, Method::POST, target);
    }
    // Google's file uploads have the version after `/upload`, as in `/upload/v1beta/files`.
    if let Some(rest) = path.strip_prefix("/upload").filter(|rest| rest.starts_with("/v1")) {
        let rest = strip_version(strip_google(rest).unwrap_or(rest));
        return object_endpoint(request, Some(Dialect::Gemini), &format!("/upload{rest}"));
    }

    // Remove the remaining prefixes, so that `/openai/v1/responses` and `/v1/responses` both become `/responses`.
    let rest = strip_version(if is_azure(rest) { &rest[AZURE_PREFIX.len()..] } else { rest });
    let (is_google, rest) = match strip_google(rest) {
        Some(rest) => (true, rest),
        None => (false, strip_version(rest)),
    };
    let dialect = if is_anthropic { Some(Dialect::Anthropic) } else { is_google.then_some(Dialect::Gemini) };

    // OpenAI's paths do not exist under Anthropic's or Google's prefix.
    let is_openai = dialect.is_none();
    let post = |endpoint: Endpoint| (Method::POST, Target::Model(endpoint.into()));
    let (expected, target) = match rest {
        "/chat/completions" if is_openai => post(Endpoint::ChatCompletions),
        "/completions" if is_openai => post(Endpoint::Completions),
        "/embeddings" if is_openai => post(Endpoint::Embeddings),
        "/responses" if is_openai && is_websocket(request) => {
            (Method::GET, Target::WebSocket(websocket::Api::Responses))
        }
        "/realtime" if is_openai => (Method::GET, Target::WebSocket(websocket::Api::Realtime)),
        "/responses" if is_openai => post(Endpoint::Responses),
        "/responses/input_tokens" if is_openai => post(Endpoint::InputTokens),
        "/responses/compact" if is_openai => post(Endpoint::Compact),
        "/moderations" if is_openai => post(Endpoint::Moderations),
        "/images/generations" if is_openai => post(Endpoint::ImageGenerations),
        "/tokenize" if is_openai => post(Endpoint::Tokenize),
        "/audio/speech" if is_openai => post(Endpoint::Speech),
        "/audio/transcriptions" if is_openai => post(Endpoint::Transcriptions),
        "/audio/translations" if is_openai => post(Endpoint::Translations),
        "/images/edits" if is_openai => post(Endpoint::ImageEdits),
        "/images/variations" if is_openai => post(Endpoint::ImageVariations),
        "/cachedContents" if method == Method::POST && !is_anthropic => post(Endpoint::CreateCache),
        "/interactions" if !is_anthropic => post(Endpoint::Interactions),
        "/decisions" if is_openai => post(Endpoint::Decisions),
        "/messages" if !is_google => post(Endpoint::Messages),
        "/messages/count_tokens" if !is_google => post(Endpoint::CountTokens),
        "/key/info" => (Method::GET, Target::Info(Subject::Key)),
        "/user/info" => (Method::GET, Target::Info(Subject::User)),
        "/team/info" => (Method::GET, Target::Info(Subject::Team)),
        "/key/requests" => (Method::GET, Target::KeyRequests),
        "/models" => (Method::GET, Target::Models { dialect, query: ModelQuery::List }),
        "/model/info" => (Method::GET, Target::Models { dialect, query: ModelQuery::Info }),
        _ => match rest.strip_prefix("/models/").filter(|model_id| !model_id.is_empty()) {
            Some(model_id) if model_id.ends_with(":batchGenerateContent") => {
                return object_endpoint(request, Some(Dialect::Gemini), rest);
            }
            Some(model_id) => match gemini_target(model_id) {
                Some(target) if !is_anthropic => (Method::POST, Target::Model(target)),
                // Without one of Google's verbs, the path asks for the description of one model.
                Some(_) | None => (
                    Method::GET,
                    Target::Models { dialect, query: ModelQuery::One(percent_decode(model_id)) },
                ),
            },
            None => return object_endpoint(request, dialect, rest),
        },
    };
    require_method(method, path, expected, target)
}

/// Matches the endpoints for stored objects, such as files. `rest` is the path without its version prefix. If the path
/// implies no `dialect`, the headers decide, because OpenAI and Anthropic have the same paths for files.
fn object_endpoint<B>(request: &Request<B>, dialect: Option<Dialect>, rest: &str) -> Result<Target, Refusal> {
    let method = request.method();
    let path = request.uri().path().to_owned();
    let dialect = dialect.unwrap_or_else(|| dialect_of_headers(request.headers()));
    match routes::find(dialect, method, rest) {
        Some(Ok(route)) => Ok(Target::Object(Box::new(route))),
        Some(Err(expected)) => Err(Refusal::WrongMethod { got: method.to_string(), path, expected }),
        None => Err(Refusal::UnknownPath { path }),
    }
}

fn is_azure(path: &str) -> bool {
    path.strip_prefix(AZURE_PREFIX).is_some_and(|rest| rest.starts_with('/'))
}

fn is_websocket<B>(request: &Request<B>) -> bool {
    let upgrade = request.headers().get(header::UPGRADE);
    request.method() == Method::GET
        && upgrade.is_some_and(|to| to.as_bytes().eq_ignore_ascii_case(b"websocket"))
}

fn require_method(method: &Method, path: &str, expected: Method, target: Target) -> Result<Target, Refusal> {
    if *method == expected || (expected == Method::GET && *method == Method::HEAD) {
        Ok(target)
    } else {
        Err(Refusal::WrongMethod { got: method.to_string(), path: path.to_owned(), expected })
    }
}

/// Parses `{model}:generateContent`, `{model}:streamGenerateContent` and `{model}:countTokens`.
fn gemini_target(suffix: &str) -> Option<ModelTarget> {
    let (model, verb) = suffix.rsplit_once(':')?;
    let (endpoint, stream) = match verb {
        "generateContent" => (Endpoint::GenerateContent, false),
        "streamGenerateContent" => (Endpoint::GenerateContent, true),
        "countTokens" => (Endpoint::CountContents, false),
        _ => return None,
    };
    let path_params = Some(PathParams { model: percent_decode(model), stream });
    Some(ModelTarget { endpoint, path_params, adapter: None })
}

/// Strips the Gemini API's `/v1beta` prefix, or Vertex AI's version, project and publisher. None for other paths.
fn strip_google(path: &str) -> Option<&str> {
    const PUBLISHER: &str = "/publishers/google";
    // Most paths lack the text, and `contains` rules that out much faster than `find`.
    if path.contains(PUBLISHER)
        && let Some(at) = path.find(PUBLISHER)
    {
        return Some(&path[at + PUBLISHER.len()..]);
    }
    ["/v1beta1", "/v1beta"].iter().find_map(|version| path.strip_prefix(version))
}

/// The dialect of the response, even if the path is unknown.
fn dialect(target: &Result<Target, Refusal>, headers: &HeaderMap) -> Dialect {
    match target {
        Ok(Target::Model(ModelTarget { endpoint, .. })) => endpoint.dialect(),
        Ok(Target::Models { dialect: Some(dialect), .. }) => *dialect,
        Ok(Target::Object(route)) => route.dialect,
        Ok(_) | Err(_) => dialect_of_headers(headers),
    }
}

/// For paths that several dialects share. Only Anthropic's and Google's SDKs send these headers.
fn dialect_of_headers(headers: &HeaderMap) -> Dialect {
    if headers.contains_key("anthropic-version") {
        Dialect::Anthropic
    } else if headers.contains_key("x-goog-api-key") || headers.contains_key("x-goog-api-client") {
        Dialect::Gemini
    } else {
        Dialect::OpenAi
    }
}

fn strip_version(path: &str) -> &str {
    path.strip_prefix("/v1").filter(|rest| rest.starts_with('/')).unwrap_or(path)
}

fn percent_decode(text: &str) -> String {
    percent_encoding::percent_decode_str(text).decode_utf8_lossy().into_owned()
}
