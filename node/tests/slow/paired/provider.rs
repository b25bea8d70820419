//! The servers behind the gateway. The provider's response depends only on the call and its attempt, so that both runs
//! meet the same faults in whatever order their calls arrive.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::{Value, json};
use tollgate_harness::mock::{Mock, Script, Step};

use super::change::Change;
use super::traffic::Team;
use crate::ext_proc::server::Processor;

const INPUT_TOKENS: u64 = 20;
/// Streams have 100 tokens a second.
const CHUNK_TOKENS: usize = 10;
const CHUNK_INTERVAL: Duration = Duration::from_millis(100);

/// What the provider saw of one call.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Work {
    pub(super) attempts: u32,
    pub(super) billed_tokens: u64,
}

/// The work for each team and call number.
type Bill = BTreeMap<(Team, usize), Work>;

/// The running servers.
pub(super) struct Provider {
    /// OpenAI's chat API.
    pub(super) chat: Mock,
    /// Answers everything with 503.
    pub(super) down: Mock,
    /// External authorization, which denies `/tools`.
    pub(super) authorization: Mock,
    /// An external processor that never replies.
    pub(super) processor: Processor,
    bill: Arc<Mutex<Bill>>,
}

impl Provider {
    pub(super) async fn start(changes: &[Change]) -> Self {
        let bill = Arc::new(Mutex::new(Bill::new()));
        let shared_bill = Arc::clone(&bill);
        let changes = changes.to_vec();
        let chat = Mock::start(move |request| {
            let body = serde_json::from_slice(request.body()).unwrap();
            respond(&body, &changes, &mut shared_bill.lock())
        });
        let authorization = Mock::start(|request| {
            Script::json(if request.uri().path() == "/tools" { 403 } else { 200 }, "{}")
        });
        Self {
            chat: chat.await,
            down: Mock::start(|_| error(503, "The service is unavailable.")).await,
            authorization: authorization.await,
            processor: Processor::start(|_| None).await,
            bill,
        }
    }

    pub(super) fn work(&self, team: Team, number: usize) -> Work {
        self.bill.lock().get(&(team, number)).copied().unwrap_or_default()
    }
}

fn respond(body: &Value, changes: &[Change], bill: &mut Bill) -> Script {
    let prompt = body["messages"][0]["content"].as_str().unwrap();
    let words: Vec<&str> = prompt.split(' ').map(|word| word.trim_start_matches('#')).collect();
    let team = Team::ALL.into_iter().find(|team| team.name() == words[0]).unwrap();
    let number: usize = words[1].parse().unwrap();
    let wanted_tokens: u64 = words[2].parse().unwrap();
    let work = bill.entry((team, number)).or_default();
    work.attempts += 1;

    // OpenAI's guide to GPT-5 lists both parameters as unsupported.
    if body["model"] == "gpt-5" && (body.get("max_tokens").is_some() || body.get("temperature").is_some()) {
        return error(400, "Unsupported parameter.");
    }
    let is_unlucky = matches!(team, Team::Search | Team::Research) && number % 4 == 1 && work.attempts == 1;
    if is_unlucky && changes.contains(&Change::ServerErrors) {
        return error(500, "The server had an error while processing your request.");
    }
    // Vertex AI's guide to Standard PayGo describes this message as passing contention.
    let meets_contention = team == Team::Batch && [3, 6].contains(&number) && work.attempts == 1;
    if meets_contention && changes.contains(&Change::Passing429s) {
        return error(429, "Resource exhausted, please try again later.");
    }

    let cap = body["max_completion_tokens"].as_u64().or(body["max_tokens"].as_u64());
    let tokens = wanted_tokens.min(cap.unwrap_or(u64::MAX));
    work.billed_tokens += INPUT_TOKENS + tokens;
    let finish_reason = if tokens == wanted_tokens { "stop" } else { "length" };
    if body["stream"] == true {
        return stream(&body["model"], tokens, finish_reason);
    }
    // The response repeats the prompt, so that a changed prompt shows.
    let message = json!({"role": "assistant", "content": prompt});
    let completion = json!({
        "id": "c", "object": "chat.completion", "created": 1, "model": body["model"], "usage": usage(tokens),
        "choices": [{"index": 0, "finish_reason": finish_reason, "message": message}],
    });
    Script::json(200, completion.to_string())
}

fn stream(model: &Value, tokens: u64, finish_reason: &str) -> Script {
    let event = |choices: Value, usage: Value| {
        let chunk = json!({
            "id": "c", "object": "chat.completion.chunk", "created": 1, "model": model, "choices": choices, "usage": usage,
        });
        Step::Data(format!("data: {chunk}\n\n").into())
    };
    let mut steps = Vec::new();
    for words in vec![" the"; usize::try_from(tokens).unwrap()].chunks(CHUNK_TOKENS) {
        steps.push(event(json!([{"index": 0, "delta": {"content": words.concat()}}]), Value::Null));
        steps.push(Step::Pause(CHUNK_INTERVAL));
    }
    steps.push(event(json!([{"index": 0, "delta": {}, "finish_reason": finish_reason}]), Value::Null));
    steps.push(event(json!([]), usage(tokens)));
    steps.push(Step::Data("data: [DONE]\n\n".into()));
    Script { steps, ..Script::stream(Vec::new()) }
}

fn usage(tokens: u64) -> Value {
    json!({"prompt_tokens": INPUT_TOKENS, "completion_tokens": tokens, "total_tokens": INPUT_TOKENS + tokens})
}

fn error(status: u16, message: &str) -> Script {
    Script::json(status, json!({"error": {"message": message}}).to_string())
}
