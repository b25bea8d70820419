//! Batches in the formats of OpenAI, Anthropic and Gemini. Their requests run and are billed when the batch is created,
//! and the results appear later.

use std::time::{Duration, Instant};

use bytes::Bytes;
use http::StatusCode;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::accounts::{Accounts, account};
use super::error::ApiError;
use super::request::array_items;
use super::stats::RecordedRequest;

/// Sets how many seconds a new batch takes. The default is 1.
const DURATION_HEADER: &str = "x-batch-seconds";

/// Runs one request of a batch, given its path and body.
pub(crate) type Runner<'a> = &'a dyn Fn(&str, &Value) -> Result<Value, ApiError>;

/// The batches of all accounts, oldest first.
#[derive(Default)]
pub(crate) struct Batches(Mutex<Vec<Batch>>);

struct Batch {
    account: String,
    id: String,
    ends_at: Instant,
    /// The batch object before `ends_at`.
    running: Value,
    /// The batch object from `ends_at` on.
    ended: Value,
    /// The JSON Lines that Anthropic's `/results` path returns. Empty for other providers.
    results: String,
}

/// The outcome of running a new batch's requests, in the provider's format. Clients still see the batch as running
/// until `Batch::ends_at`.
struct Finished {
    id: String,
    /// The batch object while it runs.
    running: Value,
    /// The fields of that object that are added or replaced when it ends.
    changes: Value,
    results: String,
}

impl Batch {
    fn show(&self) -> Value {
        if Instant::now() < self.ends_at { self.running.clone() } else { self.ended.clone() }
    }
}

impl Batches {
    /// Responds to a request about batches. Returns `None` for other paths.
    pub(crate) fn respond(
        &self,
        accounts: &Accounts,
        request: &RecordedRequest,
        run: Runner<'_>,
    ) -> Option<Result<Bytes, ApiError>> {
        let path = request.uri.path();
        let account = account(request);
        let rest = match path.split_once("/batches") {
            Some((_, rest)) => rest,
            None if path.ends_with(":batchGenerateContent") => "",
            None => return None,
        };

        let mut all = self.0.lock();
        // The path after `/batches`, such as `[ID, "cancel"]`. Gemini writes `ID:cancel`. `at` is that batch's index.
        let parts: Vec<&str> = rest.split(['/', ':']).skip(1).collect();
        let at = all.iter().position(|batch| batch.account == account && parts.first() == Some(&&*batch.id));

        let body = match (request.method.as_str(), &parts[..], at) {
            ("POST", [], _) => create(accounts, request, run).map(|batch| {
                let running = batch.running.clone();
                all.push(batch);
                running
            }),
            ("GET", [], _) => {
                let own: Vec<_> =
                    all.iter().rev().filter(|batch| batch.account == account).map(Batch::show).collect();
                // Only Gemini's paths have `v1beta`.
                let list_name = if path.contains("v1beta") { "operations" } else { "data" };
                Ok(json!({list_name: own}))
            }
            ("GET", [_], Some(at)) => Ok(all[at].show()),
            ("GET", [_, "results"], Some(at)) => return Some(Ok(all[at].results.clone().into())),
            ("POST", [_, "cancel"], Some(at)) => {
                all[at].ends_at = Instant::now();
                Ok(all[at].running.clone())
            }
            ("DELETE", [_], Some(at)) => Ok(json!({"id": all.remove(at).id})),
            _ => Err(ApiError::new(StatusCode::NOT_FOUND, "No such batch.")),
        };
        Some(body.map(|body| body.to_string().into()))
    }
}

/// Creates a batch, and runs all its requests.
fn create(accounts: &Accounts, request: &RecordedRequest, run: Runner<'_>) -> Result<Batch, ApiError> {
    let body: Value =
        serde_json::from_slice(&request.body).map_err(|error| ApiError::bad_request(error.to_string()))?;
    let path = request.uri.path();

    let Finished { id, running, changes, results } =
        if let Some(model_path) = path.strip_suffix(":batchGenerateContent") {
            run_gemini(model_path, request.number, &body, run)
        } else if let Some(messages_path) = path.strip_suffix("/batches")
            && messages_path.ends_with("/messages")
        {
            run_anthropic(messages_path, request.number, &body, run)
        } else if body["completion_window"] == "24h" {
            run_openai(accounts, request, &body, run)?
        } else {
            return Err(ApiError::field("completion_window", "24h"));
        };

    let mut ended = running.clone();
    for (name, value) in changes.as_object().into_iter().flatten() {
        ended[name] = value.clone();
    }
    let seconds = request.headers.get(DURATION_HEADER).and_then(|value| value.to_str().ok()?.parse().ok());
    let ends_at = Instant::now() + Duration::from_secs(seconds.unwrap_or(1_u32).into());
    Ok(Batch { account: account(request), id, ends_at, running, ended, results })
}

/// Gemini returns the responses in the batch object.
fn run_gemini(model_path: &str, number: u64, body: &Value, run: Runner<'_>) -> Finished {
    let mut responses = Vec::new();
    for item in array_items(&body["batch"]["inputConfig"]["requests"]["requests"]) {
        responses.push(match run(&format!("{model_path}:generateContent"), &item["request"]) {
            Ok(response) => json!({"response": response}),
            // 3 is Google's code for an invalid argument.
            Err(_) => json!({"error": {"code": 3}}),
        });
    }

    let id = format!("{number:016x}");
    let name = format!("batches/{id}");
    let output = json!({"inlinedResponses": {"inlinedResponses": responses}});
    let metadata = json!({"name": name, "state": "BATCH_STATE_SUCCEEDED", "output": output});
    Finished {
        id,
        running: json!({"name": name, "metadata": {"name": name, "state": "BATCH_STATE_RUNNING"}}),
        changes: json!({"done": true, "metadata": metadata, "response": output}),
        results: String::new(),
    }
}

/// Anthropic returns the responses as JSON Lines, at a URL of their own.
fn run_anthropic(messages_path: &str, number: u64, body: &Value, run: Runner<'_>) -> Finished {
    let mut results = String::new();
    for item in array_items(&body["requests"]) {
        let result = match run(messages_path, &item["params"]) {
            Ok(message) => json!({"type": "succeeded", "message": message}),
            Err(_) => json!({"type": "errored"}),
        };
        results.push_str(&json!({"custom_id": item["custom_id"], "result": result}).to_string());
        results.push('\n');
    }

    let id = format!("msgbatch_{number:016x}");
    let results_url = format!("https://anthropic.example{messages_path}/batches/{id}/results");
    Finished {
        running: json!({"id": id, "processing_status": "in_progress", "results_url": null}),
        changes: json!({"processing_status": "ended", "results_url": results_url}),
        id,
        results,
    }
}

/// OpenAI reads the requests from a file, and writes the responses to another. That file is named after the batch,
/// unless `metadata` has an `output_name`.
fn run_openai(
    accounts: &Accounts,
    request: &RecordedRequest,
    body: &Value,
    run: Runner<'_>,
) -> Result<Finished, ApiError> {
    let input = accounts.file(request, body["input_file_id"].as_str().unwrap_or_default())?;
    let mut output = String::new();
    for line in input.lines() {
        let Ok(item) = serde_json::from_str::<Value>(line.trim_start_matches('\u{feff}')) else { continue };
        let response = match run(item["url"].as_str().unwrap_or_default(), &item["body"]) {
            Ok(body) => json!({"status_code": 200, "body": body}),
            Err(_) => json!({"status_code": 400}),
        };
        output.push_str(&json!({"custom_id": item["custom_id"], "response": response}).to_string());
        output.push('\n');
    }

    let id = format!("batch_{:016x}", request.number);
    let file_name = match body["metadata"]["output_name"].as_str() {
        Some(name) => name.to_owned(),
        None => format!("{id}_output.jsonl"),
    };
    let file_id = accounts.add_results(request, &file_name, output);
    // The request's number stands in for the creation time, which keeps batches in order.
    let running = json!({
        "id": id,
        "status": "in_progress",
        "input_file_id": body["input_file_id"],
        "created_at": request.number,
    });
    let changes = json!({"status": "completed", "output_file_id": file_id});
    Ok(Finished { id, running, changes, results: String::new() })
}
