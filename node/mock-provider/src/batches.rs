//! Batches in the formats of OpenAI, Anthropic and Gemini. Their requests run and are billed when the batch is created, and
//! the results appear later. OpenAI's are in a file that is named after the batch, unless `metadata` has an `output_name`.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::StatusCode;
use serde_json::{Value, json};

use super::accounts::{Accounts, account};
use super::error::ApiError;
use super::stats::RecordedRequest;

/// Sets how many seconds a new batch takes.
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
    running: Value,
    ended: Value,
    /// Anthropic's results.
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
        let rest = path
            .split_once("/batches")
            .map(|(_, rest)| rest)
            .or_else(|| path.ends_with(":batchGenerateContent").then_some(""))?;
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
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
                Ok(json!({if path.contains("v1beta") { "operations" } else { "data" }: own}))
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

fn create(accounts: &Accounts, request: &RecordedRequest, run: Runner<'_>) -> Result<Batch, ApiError> {
    let body: Value =
        serde_json::from_slice(&request.body).map_err(|error| ApiError::bad_request(error.to_string()))?;
    let path = request.uri.path();
    let number = request.number;
    let mut results = String::new();
    let each = |list: &Value| list.as_array().cloned().unwrap_or_default().into_iter();
    let (id, running, ended) = if let Some(model) = path.strip_suffix(":batchGenerateContent") {
        let responses = each(&body["batch"]["inputConfig"]["requests"]["requests"]).map(|one| {
            let response = run(&format!("{model}:generateContent"), &one["request"]);
            response.map_or_else(|_| json!({"error": {"code": 3}}), |response| json!({"response": response}))
        });
        let id = format!("{number:016x}");
        let output = json!({"inlinedResponses": responses.collect::<Vec<_>>()});
        let name = format!("batches/{id}");
        let output = json!({"inlinedResponses": output});
        let running = json!({"name": name, "metadata": {"name": name, "state": "BATCH_STATE_RUNNING"}});
        let metadata = json!({"name": name, "state": "BATCH_STATE_SUCCEEDED", "output": output});
        (id, running, json!({"done": true, "metadata": metadata, "response": output}))
    } else if let Some(messages) = path.strip_suffix("/batches").filter(|path| path.ends_with("/messages")) {
        results.extend(each(&body["requests"]).map(|one| {
            let result = run(messages, &one["params"]);
            let result = result.map_or_else(
                |_| json!({"type": "errored"}),
                |message| json!({"type": "succeeded", "message": message}),
            );
            json!({"custom_id": one["custom_id"], "result": result}).to_string() + "\n"
        }));
        let id = format!("msgbatch_{number:016x}");
        let ended = json!({"processing_status": "ended", "results_url": format!("https://anthropic.example{path}/{id}/results")});
        (id.clone(), json!({"id": id, "processing_status": "in_progress", "results_url": null}), ended)
    } else if body["completion_window"] == "24h" {
        let input = accounts.file(request, body["input_file_id"].as_str().unwrap_or_default())?;
        let lines = input
            .lines()
            .filter_map(|line| serde_json::from_str::<Value>(line.trim_start_matches('\u{feff}')).ok());
        let output = lines.map(|line| {
            let response = run(line["url"].as_str().unwrap_or_default(), &line["body"]);
            let response = response.map_or_else(
                |_| json!({"status_code": 400}),
                |body| json!({"status_code": 200, "body": body}),
            );
            json!({"custom_id": line["custom_id"], "response": response}).to_string() + "\n"
        });
        let id = format!("batch_{number:016x}");
        let name = body["metadata"]["output_name"]
            .as_str()
            .map_or_else(|| format!("{id}_output.jsonl"), str::to_owned);
        let output = accounts.add_results(request, &name, output.collect());
        let running = json!({"id": id, "status": "in_progress", "input_file_id": body["input_file_id"], "created_at": number});
        (id, running, json!({"status": "completed", "output_file_id": output}))
    } else {
        return Err(ApiError::field("completion_window", "24h"));
    };
    let members = [&running, &ended].into_iter().filter_map(Value::as_object).flat_map(Clone::clone);
    let seconds = request.headers.get(DURATION_HEADER).and_then(|value| value.to_str().ok()?.parse().ok());
    let ends_at = Instant::now() + Duration::from_secs(seconds.unwrap_or(1_u32).into());
    Ok(Batch { account: account(request), id, ends_at, ended: members.collect(), running, results })
}
