//! Maps a request path to an endpoint. Paths are matched by suffix, so a gateway may add any prefix.

use http::{HeaderMap, Method, StatusCode, Uri};
use percent_encoding::percent_decode_str;

use super::embeddings::EmbeddingApi;
use super::error::ApiError;
use super::options::Dialects;

/// A provider's API format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dialect {
    OpenAi,
    Anthropic,
    Gemini,
    Amazon,
    Cohere,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Endpoint {
    Chat,
    Completions,
    Embeddings,
    /// Google's and Cohere's embedding APIs.
    Embed(EmbeddingApi),
    Responses,
    Messages,
    /// Anthropic's token counting.
    CountTokens,
    Images,
    /// OpenAI's token counting.
    InputTokens,
    /// vLLM's `/tokenize`.
    Tokenize,
    /// Google's token counting.
    CountContents,
    /// Amazon's token counting.
    CountConverse,
    Rerank,
    CohereChat,
    Speech,
    Transcriptions,
    Translations,
    ImageEdits,
    ImageVariations,
    /// TypeSafe's `/v1/systemone`.
    SystemOne,
    /// Google's `:generateContent` and `:streamGenerateContent`.
    Generate {
        stream: bool,
    },
    /// Bedrock's model-independent API.
    Converse {
        stream: bool,
    },
    /// Bedrock's InvokeModel, with a body in the model's native format.
    Invoke {
        stream: bool,
    },
    Models,
    Model(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Route {
    pub(crate) endpoint: Endpoint,
    pub(crate) dialect: Dialect,
    /// The deployment in an Azure path.
    pub(crate) deployment: Option<String>,
    /// The model in a Google or Amazon path.
    pub(crate) model: Option<String>,
}

/// Infers a request's dialect, for errors and for paths that several dialects share. `dialects` is the server's
/// setting, which enables either one dialect or all.
pub(crate) fn infer_dialect(dialects: Dialects, path: &str, headers: &HeaderMap) -> Dialect {
    match dialects {
        Dialects::Openai => Dialect::OpenAi,
        Dialects::Anthropic => Dialect::Anthropic,
        Dialects::Gemini => Dialect::Gemini,
        Dialects::Bedrock => Dialect::Amazon,
        Dialects::All => guess_dialect(path, headers),
    }
}

fn guess_dialect(path: &str, headers: &HeaderMap) -> Dialect {
    if ["/rerank", "/embed", "/chat"].iter().any(|suffix| path.ends_with(suffix)) {
        return Dialect::Cohere;
    }
    if parse_amazon_path(path).is_some() {
        return Dialect::Amazon;
    }
    if let Some((_, verb)) = parse_google_path(path) {
        // `rawPredict` and `streamRawPredict`, which both end with `awPredict`, serve Anthropic's models.
        return if verb.ends_with("awPredict") { Dialect::Anthropic } else { Dialect::Gemini };
    }
    if path.contains("/messages") || headers.contains_key("anthropic-version") {
        return Dialect::Anthropic;
    }
    Dialect::OpenAi
}

/// Routes a request. Fails if its path is unknown or belongs to a dialect that is not enabled, if its method is wrong,
/// or if it lacks Azure's `api-version` or Gemini's `alt=sse`.
pub(crate) fn find(
    dialects: Dialects,
    method: &Method,
    uri: &Uri,
    headers: &HeaderMap,
) -> Result<Route, ApiError> {
    let path = uri.path().trim_end_matches('/');
    let unknown =
        || ApiError::new(StatusCode::NOT_FOUND, format!("Unknown path: {method} {path}")).code("unknown_url");
    let (endpoint, allowed, dialect) =
        endpoint(path, infer_dialect(dialects, path, headers)).ok_or_else(unknown)?;
    let is_enabled = match dialects {
        Dialects::All => true,
        Dialects::Openai => dialect == Dialect::OpenAi,
        Dialects::Anthropic => dialect == Dialect::Anthropic,
        Dialects::Gemini => dialect == Dialect::Gemini,
        Dialects::Bedrock => dialect == Dialect::Amazon,
    };
    if !is_enabled {
        return Err(unknown());
    }
    if method != allowed {
        let message = format!("Method {method} is not allowed for this path. Use {allowed}");
        return Err(ApiError::new(StatusCode::METHOD_NOT_ALLOWED, message));
    }

    let deployment = deployment(path).map(str::to_owned);
    if deployment.is_some() && !uri.query().unwrap_or_default().contains("api-version=") {
        return Err(ApiError::new(StatusCode::NOT_FOUND, "Resource not found: no api-version").code("404"));
    }
    // For Anthropic's token counting on Vertex AI, the model is in the body.
    let google_path = if endpoint == Endpoint::CountTokens { None } else { parse_google_path(path) };
    let named = google_path.or_else(|| parse_amazon_path(path));
    let model = named.map(|(model, _)| percent_decode_str(model).decode_utf8_lossy().into_owned());

    if matches!(endpoint, Endpoint::Generate { stream: true }) && uri.query() != Some("alt=sse") {
        return Err(ApiError::bad_request("only alt=sse is simulated"));
    }
    Ok(Route { endpoint, dialect, deployment, model })
}

/// Returns the model and verb of a Google path.
fn parse_google_path(path: &str) -> Option<(&str, &str)> {
    let (_, rest) = path.rsplit_once("/models/")?;
    rest.rsplit_once(':')
}

/// Returns the model and operation of an Amazon path.
fn parse_amazon_path(path: &str) -> Option<(&str, &str)> {
    let (_, rest) = path.rsplit_once("/model/")?;
    rest.rsplit_once('/')
}

/// Returns a path's endpoint, the HTTP method that it accepts, and its dialect. Model lists have the same path in
/// several dialects, so they get the `inferred` one.
fn endpoint(path: &str, inferred: Dialect) -> Option<(Endpoint, Method, Dialect)> {
    // The first matching suffix wins, so `/chat/completions` must precede `/completions`.
    #[rustfmt::skip]
    const POSTS: [(&str, Endpoint, Dialect); 18] = [
        ("/chat/completions",      Endpoint::Chat,        Dialect::OpenAi),
        ("/completions",           Endpoint::Completions, Dialect::OpenAi),
        ("/embeddings",            Endpoint::Embeddings,  Dialect::OpenAi),
        ("/responses",             Endpoint::Responses,   Dialect::OpenAi),
        ("/responses/input_tokens", Endpoint::InputTokens, Dialect::OpenAi),
        ("/images/generations",   Endpoint::Images,      Dialect::OpenAi),
        ("/images/edits",         Endpoint::ImageEdits,  Dialect::OpenAi),
        ("/images/variations",    Endpoint::ImageVariations, Dialect::OpenAi),
        ("/audio/speech",         Endpoint::Speech,      Dialect::OpenAi),
        ("/audio/transcriptions", Endpoint::Transcriptions, Dialect::OpenAi),
        ("/audio/translations",   Endpoint::Translations, Dialect::OpenAi),
        ("/systemone",            Endpoint::SystemOne,   Dialect::OpenAi),
        ("/rerank",               Endpoint::Rerank,      Dialect::Cohere),
        ("/chat",                 Endpoint::CohereChat,  Dialect::Cohere),
        ("/embed",                Endpoint::Embed(EmbeddingApi::Cohere), Dialect::Cohere),
        ("/tokenize",             Endpoint::Tokenize,    Dialect::OpenAi),
        ("/messages/count_tokens", Endpoint::CountTokens, Dialect::Anthropic),
        ("/messages",              Endpoint::Messages,    Dialect::Anthropic),
    ];
    if let Some((_, verb)) = parse_google_path(path) {
        let (endpoint, dialect) = match verb {
            "generateContent" => (Endpoint::Generate { stream: false }, Dialect::Gemini),
            "streamGenerateContent" => (Endpoint::Generate { stream: true }, Dialect::Gemini),
            "countTokens" => (Endpoint::CountContents, Dialect::Gemini),
            "predict" => (Endpoint::Embed(EmbeddingApi::Predict), Dialect::Gemini),
            "embedContent" => (Endpoint::Embed(EmbeddingApi::EmbedContent), Dialect::Gemini),
            "batchEmbedContents" => (Endpoint::Embed(EmbeddingApi::BatchEmbedContents), Dialect::Gemini),
            "rawPredict" if path.contains("/models/count-tokens:") => {
                (Endpoint::CountTokens, Dialect::Anthropic)
            }
            "rawPredict" | "streamRawPredict" => (Endpoint::Messages, Dialect::Anthropic),
            _ => return None,
        };
        return Some((endpoint, Method::POST, dialect));
    }
    if let Some((_, operation)) = parse_amazon_path(path) {
        let endpoint = match operation {
            "converse" => Endpoint::Converse { stream: false },
            "converse-stream" => Endpoint::Converse { stream: true },
            "count-tokens" => Endpoint::CountConverse,
            "invoke" => Endpoint::Invoke { stream: false },
            "invoke-with-response-stream" => Endpoint::Invoke { stream: true },
            _ => return None,
        };
        return Some((endpoint, Method::POST, Dialect::Amazon));
    }
    for (suffix, endpoint, dialect) in POSTS {
        if path.ends_with(suffix) {
            return Some((endpoint, Method::POST, dialect));
        }
    }
    if path.ends_with("/models") {
        return Some((Endpoint::Models, Method::GET, inferred));
    }
    let (_, id) = path.rsplit_once("/models/")?;
    Some((Endpoint::Model(id.to_owned()), Method::GET, inferred))
}

fn deployment(path: &str) -> Option<&str> {
    let (_, rest) = path.split_once("/openai/deployments/")?;
    rest.split('/').next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_endpoints_by_the_end_of_the_path() {
        use Dialects::{All, Anthropic, Openai};
        #[rustfmt::skip]
        let cases = [
            // dialects  method  path                                    endpoint or status
            (All,       "POST", "/v1/chat/completions",                  "Chat OpenAi"),
            (All,       "POST", "/some/prefix/chat/completions/",        "Chat OpenAi"),
            (All,       "POST", "/v1/completions",                       "Completions OpenAi"),
            (All,       "POST", "/v1/messages?beta=true",                "Messages Anthropic"),
            (All,       "POST", "/v1/messages/count_tokens",             "CountTokens Anthropic"),
            (All,       "GET",  "/v1/models",                            "Models OpenAi"),
            (All,       "GET",  "/v1/models/a-b",                        "Model(\"a-b\") OpenAi"),
            (Anthropic, "GET",  "/v1/models",                            "Models Anthropic"),
            (All,       "POST", "/v1/projects/p/locations/l/publishers/google/models/g:generateContent", "Generate { stream: false } Gemini of g"),
            (All,       "POST", "/v1beta/models/g:streamGenerateContent?alt=sse", "Generate { stream: true } Gemini of g"),
            (All,       "POST", "/v1beta/models/g:streamGenerateContent", "400"), // a list
            (All,       "POST", "/v1/x/publishers/anthropic/models/c@1:rawPredict", "Messages Anthropic of c@1"),
            (All,       "POST", "/v1beta/models/g:embedContent",         "Embed(EmbedContent) Gemini of g"),
            (All,       "POST", "/v1beta/models/g:embedNothing",         "404"),
            (All,       "POST", "/v1beta/models/g:countTokens",          "CountContents Gemini of g"),
            (All,       "POST", "/model/m/count-tokens",                 "CountConverse Amazon of m"),
            (All,       "POST", "/v2/embed",                             "Embed(Cohere) Cohere"),
            (All,       "POST", "/v2/chat",                              "CohereChat Cohere"),
            (All,       "POST", "/p/model/a.b-v1:0/converse-stream",     "Converse { stream: true } Amazon of a.b-v1:0"),
            (All,       "POST", "/model/arn:x%2Fy/invoke",               "Invoke { stream: false } Amazon of arn:x/y"),
            (All,       "POST", "/model/m/nothing",                      "404"),
            (All,       "GET",  "/v1/chat/completions",                  "405"),
            (All,       "POST", "/v1/nothing",                           "404"),
            (Openai,    "POST", "/v1/messages",                          "404"),
            (Anthropic, "POST", "/v1/chat/completions",                  "404"),
            (All,       "POST", "/openai/deployments/d/chat/completions", "404"), // no api-version
            (All,       "POST", "/openai/deployments/d/chat/completions?api-version=1", "Chat OpenAi d"),
        ];
        for (dialects, method, path, expected) in cases {
            let uri: Uri = path.parse().unwrap();
            let method = Method::from_bytes(method.as_bytes()).unwrap();
            let found = match find(dialects, &method, &uri, &HeaderMap::new()) {
                Err(error) => error.status.as_u16().to_string(),
                Ok(route) => {
                    let deployment = route.deployment.map_or_default(|d| format!(" {d}"));
                    let model = route.model.map_or_default(|model| format!(" of {model}"));
                    format!("{:?} {:?}{deployment}{model}", route.endpoint, route.dialect)
                }
            };
            assert_eq!(found, expected, "{dialects:?} {method} {path}");
        }
    }
}
