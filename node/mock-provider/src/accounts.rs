//! Simulates the objects that providers store. With `--accounts`, the part of an API key before its first `.` is an
//! account, and an account knows only its own responses, conversations, files, batches, vector stores, caches and
//! encrypted reasoning.
//!
//! A *collection* is the path segment for one type of object, such as `files`. IDs are built from `request.number`,
//! which counts the requests that the server has received.

use std::time::{Duration, Instant};

use bytes::Bytes;
use http::StatusCode;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::error::ApiError;
use super::multipart;
use super::reply::{Payload, Reply};
use super::request::array_items;
use super::stats::RecordedRequest;

/// How long a background response takes, unless its `metadata` has `takes_s`.
const BACKGROUND_S: u64 = 1;
/// Lists have small pages, so that a test with a few objects needs several.
const MAX_PAGE: usize = 3;
/// The size of every Gemini cache.
const CACHE_TOKENS: u64 = 1_000;
/// The request fields that hold the ID of a stored object.
const REFERENCES: [&str; 8] = [
    "cachedContent",
    "fileUri",
    "previous_response_id",
    "conversation",
    "file_id",
    "file_ids",
    "vector_store_ids",
    "encrypted_content",
];

/// The objects of all accounts, oldest first.
#[derive(Default)]
pub(crate) struct Accounts(Mutex<Vec<Stored>>);

struct Stored {
    account: String,
    collection: String,
    object: Value,
    /// The content of a file, or the items of a response or conversation.
    content: Value,
    /// When a background response ends.
    done_at: Option<Instant>,
}

impl Accounts {
    /// Responds to a request about stored objects. Returns `None` for other paths.
    pub(crate) fn respond(&self, request: &RecordedRequest) -> Option<Result<Bytes, ApiError>> {
        let is_collection = |segment: &&str| {
            matches!(*segment, "responses" | "conversations" | "files" | "vector_stores" | "cachedContents")
        };
        let path: Vec<&str> =
            request.uri.path().split('/').skip_while(|segment| !is_collection(segment)).collect();
        // An empty path has no collection. The other two are model requests, which are served elsewhere.
        if matches!(path[..], [] | ["responses"] | ["responses", "input_tokens"]) {
            return None;
        }
        let is_google = request.headers.contains_key("x-goog-api-key");
        let result = if is_google { self.serve_google(request, &path) } else { self.serve(request, &path) };
        // A string, such as a file's content, is sent as it is. Any other value is sent as JSON.
        Some(result.map(|body| body.as_str().map_or_else(|| body.to_string(), str::to_owned).into()))
    }

    /// Serves OpenAI's and Anthropic's APIs. `path` starts with the collection.
    fn serve(&self, request: &RecordedRequest, path: &[&str]) -> Result<Value, ApiError> {
        let form = multipart::read(&request.headers, &request.body)?;
        let body = form.unwrap_or_else(|| serde_json::from_slice(&request.body).unwrap_or_default());
        self.check(request, &body)?;
        let account = account(request);
        let mut all = self.0.lock();
        // Requests for a whole collection return here. For the others, `at` is the index of the object.
        let at = match (request.method.as_str(), path) {
            ("GET", [collection]) => return Ok(list(&all, request, collection)),
            ("POST", [collection]) => {
                let stored = create(request, collection, &body);
                let object = stored.object.clone();
                all.push(stored);
                return Ok(object);
            }
            (_, [_, id, ..]) => position(&all, &account, id)?,
            _ => return Err(ApiError::new(StatusCode::METHOD_NOT_ALLOWED, "method not allowed")),
        };

        let Stored { object, content, done_at, .. } = &mut all[at];
        let is_running = done_at.is_some_and(|done_at| Instant::now() < done_at);
        match (request.method.as_str(), &path[2..]) {
            ("GET", []) if is_running => Ok(unfinished(object, "in_progress")),
            ("GET", []) => Ok(object.clone()),
            ("DELETE", []) => Ok(json!({"id": all.remove(at).object["id"], "deleted": true})),
            ("POST", ["cancel"]) => {
                object["status"] = "cancelled".into();
                *done_at = None;
                Ok(object.clone())
            }
            ("GET", ["content"]) => Ok(content.clone()),
            ("GET", ["items" | "input_items"]) => {
                Ok(json!({"object": "list", "data": content, "has_more": false}))
            }
            ("POST", ["files"]) => Ok(json!({"id": body["file_id"], "vector_store_id": object["id"]})),
            _ => Err(ApiError::new(StatusCode::NOT_FOUND, "unknown path").code("unknown_url")),
        }
    }

    /// Serves the Gemini API. An upload takes two requests: the first creates the file and gets an [`upload_url`], and
    /// the second sends the content there, with `upload_id` in the query. The content is not kept.
    fn serve_google(&self, request: &RecordedRequest, path: &[&str]) -> Result<Value, ApiError> {
        let account = account(request);
        let mut all = self.0.lock();
        let body: Value = serde_json::from_slice(&request.body).unwrap_or_default();
        let upload = request.uri.query().and_then(|query| query.strip_prefix("upload_id="));
        match (request.method.as_str(), path, upload) {
            ("POST", _, Some(number)) => {
                let at = position(&all, &account, &format!("files/{number}"))?;
                Ok(json!({"file": all[at].object}))
            }
            ("POST", [collection], None) => {
                let object = google_object(request, collection, &body);
                let collection = (*collection).to_owned();
                all.push(Stored {
                    account,
                    collection,
                    object: object.clone(),
                    content: Value::Null,
                    done_at: None,
                });
                // The start of a resumable upload gets an empty body.
                Ok(if upload_url(request).is_some() { "".into() } else { object })
            }
            ("GET", [collection], _) => {
                let own =
                    all.iter().filter(|stored| stored.account == account && stored.collection == *collection);
                Ok(json!({*collection: own.map(|stored| &stored.object).collect::<Vec<_>>()}))
            }
            (method, ..) => {
                let at = position(&all, &account, &path.join("/"))?;
                // Gemini objects are stored without content, so a deletion responds with `null`.
                Ok(if method == "DELETE" { all.remove(at).content } else { all[at].object.clone() })
            }
        }
    }

    /// Fails if a body names an object that the request's account does not have.
    pub(crate) fn check(&self, request: &RecordedRequest, body: &Value) -> Result<(), ApiError> {
        // An array is searched element by element. A scalar has no elements.
        let Value::Object(members) = body else {
            return array_items(body).try_for_each(|element| self.check(request, element));
        };
        for (name, value) in members.iter().filter(|(name, _)| *name != "metadata") {
            if REFERENCES.contains(&name.as_str()) {
                let ids = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
                for id in ids.iter().filter_map(Value::as_str) {
                    position(&self.0.lock(), &account(request), id)?;
                }
            }
            self.check(request, value)?;
        }
        Ok(())
    }

    /// Stores a reply of the Responses API. If the request asks for it, a non-streamed reply gains encrypted reasoning,
    /// or is replaced by a queued response.
    pub(crate) fn store_response(&self, request: &RecordedRequest, body: &Value, reply: &mut Reply) {
        let mut object = response_object(reply);
        let stored = |object, done_at| {
            let collection = "responses".to_owned();
            Stored { account: account(request), collection, object, content: body["input"].clone(), done_at }
        };

        if body["include"][0] == "reasoning.encrypted_content"
            && let Some(output) = object["output"].as_array_mut()
        {
            let content = format!("gAAAA{}", request.number);
            output.insert(0, json!({"type": "reasoning", "summary": [], "encrypted_content": content}));
            // It is stored as if it were an ID, so that `check` accepts it from this account only.
            self.0.lock().push(stored(json!({"id": content}), None));
        }

        let is_background = body["background"] == true;
        object["background"] = is_background.into();
        let takes = Duration::from_secs(body["metadata"]["takes_s"].as_u64().unwrap_or(BACKGROUND_S));
        let done_at = is_background.then(|| Instant::now() + takes);
        if let Payload::Json(bytes) = &mut reply.payload {
            let shown =
                if is_background { unfinished(&object, "queued").to_string() } else { object.to_string() };
            *bytes = shown.into();
        }

        if body["store"] != false {
            self.0.lock().push(stored(object, done_at));
        }
    }

    /// The content of a file in the request's account.
    pub(crate) fn file(&self, request: &RecordedRequest, id: &str) -> Result<String, ApiError> {
        let all = self.0.lock();
        Ok(all[position(&all, &account(request), id)?].content.as_str().unwrap_or_default().to_owned())
    }

    /// Stores the results of a batch as a file called `name`, and returns the file's ID as a JSON string.
    pub(crate) fn add_results(&self, request: &RecordedRequest, name: &str, content: String) -> Value {
        let form = json!({"file": {"file": name}, "purpose": "batch_output"});
        let stored = Stored { content: content.into(), ..create(request, "files", &form) };
        let id = stored.object["id"].clone();
        self.0.lock().push(stored);
        id
    }
}

/// The URL for the content, if the request starts one of Google's resumable uploads.
pub(crate) fn upload_url(request: &RecordedRequest) -> Option<String> {
    let is_start = request.headers.get("x-goog-upload-command").is_some_and(|command| command == "start");
    is_start.then(|| format!("https://google.example{}?upload_id={}", request.uri.path(), request.number))
}

/// Returns the account of a request: its credential up to the first `.`.
pub(crate) fn account(request: &RecordedRequest) -> String {
    let key = ["authorization", "x-api-key", "api-key", "x-goog-api-key"]
        .iter()
        .find_map(|name| request.headers.get(*name)?.to_str().ok());
    key.unwrap_or_default().split('.').next().unwrap_or_default().to_owned()
}

/// Finds an object of the account by its ID, name or URI. An error is a 404.
fn position(all: &[Stored], account: &str, id: &str) -> Result<usize, ApiError> {
    let has_id = |stored: &Stored| ["id", "name", "uri"].iter().any(|field| stored.object[field] == id);
    let found = all.iter().position(|stored| stored.account == account && has_id(stored));
    found.ok_or_else(|| ApiError::new(StatusCode::NOT_FOUND, format!("No object with id '{id}' found.")))
}

/// The response object in a reply of the Responses API. A stream has it in its last event.
fn response_object(reply: &Reply) -> Value {
    // Parsing starts at the first `{`, which skips the `event:` and `data:` prefixes of a stream's frame.
    let parse = |bytes: &[u8]| {
        let start = bytes.iter().position(|byte| *byte == b'{').unwrap_or(0);
        serde_json::from_slice::<Value>(&bytes[start..]).unwrap_or_default()
    };
    match &reply.payload {
        Payload::Json(bytes) | Payload::Text(bytes) => parse(bytes),
        Payload::Events(events) => {
            events.frames.last().map_or_default(|last| parse(&last.bytes)["response"].take())
        }
    }
}

/// Returns a response as it is shown before it ends: without output and usage.
fn unfinished(response: &Value, status: &str) -> Value {
    let mut response = response.clone();
    response["status"] = status.into();
    response["output"] = json!([]);
    response["usage"] = Value::Null;
    response
}

/// Builds a new file or vector store, or a conversation for any other collection. For a file, `body` is the parsed
/// form, in which `file.file` is the file's name.
fn create(request: &RecordedRequest, collection: &str, body: &Value) -> Stored {
    let (prefix, mut object, content) = match collection {
        "files" => (
            "file-",
            json!({"filename": body["file"]["file"], "bytes": body["file"]["bytes"], "purpose": body["purpose"]}),
            file_content(&String::from_utf8_lossy(&request.body)).into(),
        ),
        "vector_stores" => ("vs_", json!({"name": body["name"]}), Value::Null),
        _ => ("conv_", json!({"metadata": body["metadata"]}), body["items"].clone()),
    };
    object["id"] = format!("{prefix}{:016x}", request.number).into();
    object["created_at"] = request.number.into();
    Stored { account: account(request), collection: collection.to_owned(), object, content, done_at: None }
}

/// Builds a new Gemini file or cache. Only a file has a `uri`.
fn google_object(request: &RecordedRequest, collection: &str, body: &Value) -> Value {
    let name = format!("{collection}/{}", request.number);
    let mut object = json!({
        "name": name,
        "uri": format!("https://google.example/v1beta/{name}"),
        "model": body["model"],
        "displayName": body.get("file").unwrap_or(body)["displayName"],
        "usageMetadata": {"totalTokenCount": CACHE_TOKENS},
    });
    if collection != "files"
        && let Some(members) = object.as_object_mut()
    {
        members.remove("uri");
    }
    object
}

/// Returns the content of the first file in a multipart form. The form's first line is its boundary.
fn file_content(form: &str) -> &str {
    let delimiter = format!("\r\n{}", form.lines().next().unwrap_or_default());
    let content = form.split_once("filename=").and_then(|(_, rest)| rest.split_once("\r\n\r\n"));
    content.and_then(|(_, rest)| rest.split(&delimiter).next()).unwrap_or_default()
}

/// Returns one page of the account's objects in a collection, newest first.
fn list(all: &[Stored], request: &RecordedRequest, collection: &str) -> Value {
    let mut pairs =
        request.uri.query().unwrap_or_default().split('&').filter_map(|pair| pair.split_once('='));
    let after = pairs.find(|(name, _)| name.starts_with("after")).map(|(_, id)| id);
    let account = account(request);
    let own = all.iter().rev().filter(|stored| stored.account == account && stored.collection == collection);
    let objects: Vec<&Value> = own.map(|stored| &stored.object).collect();

    let previous = after.and_then(|id| objects.iter().position(|object| object["id"] == id));
    let start = previous.map_or(0, |at| at + 1);
    let rest = &objects[start..];
    json!({"object": "list", "data": rest[..rest.len().min(MAX_PAGE)], "has_more": rest.len() > MAX_PAGE})
}
