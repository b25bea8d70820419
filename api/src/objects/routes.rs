//! The endpoints that create, read, change and delete stored objects without calling a model. The paths are from the
//! `openai`, `anthropic` and `google-genai` packages.

use http::{HeaderMap, HeaderName, HeaderValue, Method};

use crate::endpoint::{Dialect, Schema};
use crate::error::Untranslatable;
use crate::providers::{self, Address};
use crate::wire::Wire;

/// What an endpoint does, as far as that matters to a gateway.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Takes and returns JSON or events. The `id` fields are those of stored objects.
    Object,
    /// Like `Object`, but the `id` fields are those of items within the object.
    Items,
    /// Like `Object`, for a request whose `name` member sets the name under which the object is listed.
    Named,
    /// Takes a form with a file.
    Upload,
    /// Starts one of Google's resumable uploads. A response header has the URL for the file's content.
    StartUpload,
    /// Takes a part of a resumable upload. The ID stands for the query string of the provider's URL.
    ContinueUpload,
    /// Returns the bytes of a file.
    Download,
    /// Lists all objects of an account, with at most this many in one page.
    List(u32),
    /// Creates a batch.
    CreateBatch,
    /// Returns a batch, or a confirmation that names it.
    Batch,
}

/// A request to one of the endpoints.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    /// The client's API.
    pub dialect: Dialect,
    /// What the endpoint does.
    pub action: Action,
    /// The first segment of the path, such as `files`.
    pub collection: &'static str,
    /// The path after the version prefix.
    pub segments: Vec<Segment>,
}

/// A segment of an endpoint's path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Segment {
    /// A fixed word, or the ID of something that only exists within an object.
    Text(String),
    /// The ID of a stored object.
    Id(String),
}

/// A path pattern, and the action of each method that it allows. In a pattern, `$` is an object's ID, `*` is any
/// segment and `%` is a model. Google's `:verb` counts as a segment.
type PathActions = (&'static str, &'static [(Method, Action)]);

const GET: Method = Method::GET;
const POST: Method = Method::POST;
const DELETE: Method = Method::DELETE;

#[rustfmt::skip]
static OPENAI: [PathActions; 27] = [
    ("batches",                                &[(GET, Action::List(100)), (POST, Action::CreateBatch)]),
    ("batches/$",                              &[(GET, Action::Batch)]),
    ("batches/$/cancel",                       &[(POST, Action::Batch)]),
    ("responses/$",                            &[(GET, Action::Object), (DELETE, Action::Object)]),
    ("responses/$/cancel",                     &[(POST, Action::Object)]),
    ("responses/$/input_items",                &[(GET, Action::Items)]),
    ("conversations",                          &[(POST, Action::Object)]),
    ("conversations/$",                        &[(GET, Action::Object), (POST, Action::Object), (DELETE, Action::Object)]),
    ("conversations/$/items",                  &[(GET, Action::Items), (POST, Action::Items)]),
    ("conversations/$/items/*",                &[(GET, Action::Items), (DELETE, Action::Object)]),
    ("files",                                  &[(GET, Action::List(10_000)), (POST, Action::Upload)]),
    ("files/$",                                &[(GET, Action::Object), (DELETE, Action::Object)]),
    ("files/$/content",                        &[(GET, Action::Download)]),
    ("vector_stores",                          &[(GET, Action::List(100)), (POST, Action::Named)]),
    ("vector_stores/$",                        &[(GET, Action::Object), (POST, Action::Named), (DELETE, Action::Object)]),
    ("vector_stores/$/search",                 &[(POST, Action::Object)]),
    ("vector_stores/$/files",                  &[(GET, Action::Object), (POST, Action::Object)]),
    ("vector_stores/$/files/$",                &[(GET, Action::Object), (POST, Action::Object), (DELETE, Action::Object)]),
    ("vector_stores/$/files/$/content",        &[(GET, Action::Object)]),
    ("vector_stores/$/file_batches",           &[(POST, Action::Object)]),
    ("vector_stores/$/file_batches/$",         &[(GET, Action::Object)]),
    ("vector_stores/$/file_batches/$/cancel",  &[(POST, Action::Object)]),
    ("vector_stores/$/file_batches/$/files",   &[(GET, Action::Object)]),
    ("containers/$",                           &[(GET, Action::Object), (DELETE, Action::Object)]),
    ("containers/$/files",                     &[(GET, Action::Items)]),
    ("containers/$/files/*",                   &[(GET, Action::Items), (DELETE, Action::Items)]),
    ("containers/$/files/*/content",           &[(GET, Action::Download)]),
];

#[rustfmt::skip]
static ANTHROPIC: [PathActions; 7] = [
    ("messages/batches",           &[(GET, Action::List(1_000)), (POST, Action::CreateBatch)]),
    ("messages/batches/$",         &[(GET, Action::Batch), (DELETE, Action::Batch)]),
    ("messages/batches/$/cancel",  &[(POST, Action::Batch)]),
    ("messages/batches/$/results", &[(GET, Action::Download)]),
    ("files",                      &[(GET, Action::List(1_000)), (POST, Action::Upload)]),
    ("files/$",                    &[(GET, Action::Object), (DELETE, Action::Object)]),
    ("files/$/content",            &[(GET, Action::Download)]),
];

#[rustfmt::skip]
static GEMINI: [PathActions; 12] = [
    ("models/%/:batchGenerateContent", &[(POST, Action::CreateBatch)]),
    ("batches",          &[(GET, Action::List(100))]),
    ("batches/$",        &[(GET, Action::Batch), (DELETE, Action::Batch)]),
    ("batches/$/:cancel", &[(POST, Action::Batch)]),
    ("files",            &[(GET, Action::List(100))]),
    ("files/$",          &[(GET, Action::Object), (DELETE, Action::Object)]),
    ("upload/files",     &[(POST, Action::StartUpload)]),
    ("upload/files/$",   &[(POST, Action::ContinueUpload)]),
    ("cachedContents",   &[(GET, Action::List(1_000))]),
    ("cachedContents/$", &[(GET, Action::Object), (Method::PATCH, Action::Object), (DELETE, Action::Object)]),
    ("interactions/$",   &[(GET, Action::Object), (DELETE, Action::Object)]),
    ("interactions/$/cancel", &[(POST, Action::Object)]),
];

/// Matches a path without its version prefix. Returns `None` for an unknown path. If only the method is wrong, the
/// error is a method that the path allows.
pub fn find(dialect: Dialect, method: &Method, path: &str) -> Option<Result<Route, Method>> {
    let rows = match dialect {
        Dialect::OpenAi => &OPENAI[..],
        Dialect::Anthropic => &ANTHROPIC[..],
        Dialect::Gemini => &GEMINI[..],
        Dialect::Cohere => &[],
    };
    // A trailing `:verb` becomes a segment of its own.
    let (path, verb) = path.split_at(path.rfind(':').unwrap_or(path.len()));
    let mut given: Vec<&str> = path.strip_prefix('/')?.split('/').collect();
    if !verb.is_empty() {
        given.push(verb);
    }

    let (pattern, methods) = rows.iter().find(|(pattern, _)| matches_pattern(pattern, &given))?;
    let Some((_, action)) = methods.iter().find(|(allowed, _)| allowed == method) else {
        let (allowed, _) = methods.first()?;
        return Some(Err(allowed.clone()));
    };

    let segment = |(pattern, given): (&str, &str)| {
        if pattern == "$" { Segment::Id(given.to_owned()) } else { Segment::Text(given.to_owned()) }
    };
    let segments = pattern.split('/').zip(given).map(segment).collect();
    // Gemini creates batches under `models/`, and Anthropic keeps them under `messages/`.
    let collection = if *action == Action::CreateBatch || pattern.starts_with("messages/") {
        "batches"
    } else {
        pattern.trim_start_matches("upload/").split('/').next()?
    };
    Some(Ok(Route { dialect, action: *action, collection, segments }))
}

/// Whether the segments of a path match the pattern of a [`PathActions`].
fn matches_pattern(pattern: &str, segments: &[&str]) -> bool {
    if pattern.split('/').count() != segments.len() {
        return false;
    }
    pattern.split('/').zip(segments).all(|(expected, segment)| {
        expected == *segment || expected == "%" || (matches!(expected, "$" | "*") && is_plain(segment))
    })
}

/// Whether a segment has only letters, digits, `-` and `_`. Such a segment cannot be used for path traversal, however
/// the upstream decodes and normalizes it.
fn is_plain(segment: &str) -> bool {
    !segment.is_empty() && segment.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
}

/// The version of the Realtime API's events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RealtimeProtocol {
    /// The generally available version.
    Current,
    /// OpenAI's beta, which Azure calls preview.
    Preview,
}

/// A backend's API.
#[derive(Clone, Copy, Debug)]
pub struct Api<'a> {
    /// The API that the backend speaks, from `schema.name` in its AIServiceBackend.
    pub schema: Schema,
    /// The API version, from `schema.version`.
    pub version: Option<&'a str>,
    /// The path prefix that replaces the provider's default, from `schema.prefix`.
    pub prefix: Option<&'a str>,
    /// Whether the backend is in a Google Cloud project.
    pub has_project: bool,
}

impl Api<'_> {
    /// Whether the backend stores the objects of a client's API. They are never translated.
    pub fn serves(self, dialect: Dialect) -> bool {
        match dialect {
            Dialect::OpenAi => {
                matches!(self.schema, Schema::OpenAi | Schema::AzureOpenAi | Schema::AwsOpenAi)
            }
            Dialect::Anthropic => self.schema == Schema::Anthropic,
            Dialect::Gemini => {
                // The Gemini API stores objects, and Vertex AI does not. A project means Vertex AI. So does express
                // mode, which has no project and is recognized because `path` fails for it.
                self.schema == Schema::GcpVertexAi && !self.has_project && self.path(&[], &[]).is_ok()
            }
            Dialect::Cohere => false,
        }
    }

    /// The path and query of an endpoint. The endpoints are siblings of the backend's Responses, Messages or cache
    /// endpoint.
    pub fn path(self, mut segments: &[&str], query: &[(String, String)]) -> Result<String, Untranslatable> {
        let Self { schema, version, prefix, has_project: _ } = self;
        let wire = if schema == Schema::Anthropic {
            Wire::Messages
        } else if schema == Schema::GcpVertexAi {
            Wire::CreateCache
        } else {
            Wire::Responses
        };
        let address =
            Address { wire, model: "", version, prefix, project: None, stream: false, client: None };
        // Take the sibling's path, such as `/v1/responses`, and cut off its endpoint to get the common prefix.
        let sibling = (providers::provider(schema).path)(&address)?;
        let (sibling, own_query) = sibling.split_once('?').unwrap_or((&sibling, ""));
        let mut path = sibling.strip_suffix(wire.path()).unwrap_or(sibling).to_owned();

        // Google's upload paths have their own root, before the version.
        if let ["upload", rest @ ..] = segments {
            let version_start = path.rfind('/').unwrap_or(0);
            path.insert_str(version_start, "/upload");
            segments = rest;
        }
        for segment in segments {
            let (separator, segment) = segment.strip_prefix(':').map_or(("/", *segment), |verb| (":", verb));
            path.extend([separator, &providers::encoded(segment)]);
        }
        // Append `query` to the provider's own parameters, such as Azure's `api-version`. The 0 is the offset at which
        // the query starts in that string.
        let mut pairs = form_urlencoded::Serializer::for_suffix(own_query.to_owned(), 0);
        let query = pairs.extend_pairs(query).finish();
        Ok(if query.is_empty() { path } else { format!("{path}?{query}") })
    }

    /// The path and query of a Realtime session. Azure has a path for each protocol, and its preview path refuses the
    /// current protocol's events (openai/openai-python#2638).
    pub fn realtime_path(self, model: &str, protocol: RealtimeProtocol) -> Result<String, Untranslatable> {
        let path = |name: &str| self.path(&["realtime"], &[(name.to_owned(), model.to_owned())]);
        match (self.schema == Schema::AzureOpenAi, protocol) {
            (false, _) => path("model"),
            (true, RealtimeProtocol::Preview) => path("deployment"),
            (true, RealtimeProtocol::Current) => {
                Ok(format!("/openai/v1/realtime?model={}", providers::encoded(model)))
            }
        }
    }

    /// The headers that the backend requires in addition to the client's.
    pub fn headers(self, client: &HeaderMap) -> Vec<(HeaderName, HeaderValue)> {
        (providers::provider(self.schema).headers)(Some(client))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_paths_with_plain_ids_match() {
        #[rustfmt::skip]
        let rows = [
            (GET,  "/responses/a",                  Some(Ok(Action::Object)), "an object"),
            (POST, "/responses/a",                  Some(Err(GET)),           "the wrong method"),
            (GET,  "/conversations/a/items/b",      Some(Ok(Action::Items)),  "an item"),
            (GET,  "/conversations/a/items/..%2Fb", None,                     "no way out of the object"),
            (GET,  "/responses/",                   None,                     "no ID"),
            (POST, "/containers",                   None,                     "a container has a fee"),
        ];
        for (method, path, expected, why) in rows {
            let got = find(Dialect::OpenAi, &method, path).map(|route| route.map(|route| route.action));
            assert_eq!(got, expected, "{why}");
        }
    }

    #[test]
    fn each_backend_has_its_own_prefix() {
        let query = [("include[]".to_owned(), "a b".to_owned())];
        #[rustfmt::skip]
        let rows = [
            (Schema::OpenAi,      None,          "/v1/files/a%2Fb?include%5B%5D=a+b"),
            (Schema::OpenAi,      Some("api/v2"), "/api/v2/files/a%2Fb?include%5B%5D=a+b"),
            (Schema::Anthropic,   None,          "/v1/files/a%2Fb?include%5B%5D=a+b"),
            (Schema::AzureOpenAi, None,          "/openai/files/a%2Fb?api-version=7&include%5B%5D=a+b"),
        ];
        for (schema, prefix, expected) in rows {
            let api = Api { schema, version: Some("7"), prefix, has_project: false };
            assert_eq!(api.path(&["files", "a/b"], &query).unwrap(), expected);
        }
    }
}
