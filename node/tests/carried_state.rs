//! Plays long conversations from each client API against providers that bind their state to the account, the model and
//! the prefix.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};

use tollgate_harness::binding_provider::{BindingProvider, STEP};
use tollgate_harness::manifest::{GATEWAY, KeyKind, anthropic, backend, key, openai, route, rule};
use tollgate_harness::stub::StubServer;
use tollgate_harness::{Gateway, TestRequest};

/// Each account, with its two models.
const ACCOUNTS: [(&str, [&str; 2]); 6] = [
    ("openai-a", ["gpt-6-sol", "gpt-6-luna"]),
    ("openai-b", ["gpt-6-sol", "gpt-6-luna"]),
    ("claude-a", ["claude-opus-5-5", "claude-sonnet-5-5"]),
    ("claude-b", ["claude-opus-5-5", "claude-sonnet-5-5"]),
    ("gemini-a", ["gemini-3.5-flash", "gemini-3.1-pro"]),
    ("gemini-b", ["gemini-3.5-flash", "gemini-3.1-pro"]),
];
/// The accounts of each route, by priority.
const ROUTES: [[usize; 3]; 6] = [[0, 1, 2], [1, 4, 3], [2, 3, 0], [3, 5, 1], [4, 5, 2], [5, 0, 3]];
const APIS: [Api; 4] = [Api::Responses, Api::Messages, Api::Chat, Api::Gemini];
const SEEDS: u64 = 6;
const TURNS: usize = 30;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Api {
    Responses,
    Messages,
    Chat,
    Gemini,
}

/// A client that only appends to its conversation, and sends back all that it has received.
struct Conversation {
    api: Api,
    history: Vec<Value>,
    tools: Vec<&'static str>,
    can_search: bool,
    /// Whether the history ends with a tool result.
    is_in_task: bool,
}

/// The name by which clients reach a route's first or second model.
fn alias(route: usize, model: usize) -> String {
    format!("alias-{route}-{model}")
}

async fn start() -> (Gateway, Vec<BindingProvider>) {
    let mut providers = Vec::new();
    let mut manifest = GATEWAY.to_owned();
    for (name, _) in ACCOUNTS {
        let provider = BindingProvider::start(name).await;
        let address = provider.address();
        manifest += &match &name[..6] {
            "openai" => openai(name, &address),
            "claude" => anthropic(name, &address),
            _ => {
                backend(name, "{name: GCPVertexAI, prefix: v1beta}", &address)
                    + &key(name, KeyKind::OpenAi, "key")
            }
        };
        providers.push(provider);
    }
    let mut rules = String::new();
    for (index, accounts) in ROUTES.iter().enumerate() {
        for model in 0..2 {
            let backend = |(priority, account): (usize, &usize)| {
                let (name, models) = ACCOUNTS[*account];
                format!("{{name: {name}, modelNameOverride: {}, priority: {priority}}}", models[model])
            };
            let backends: Vec<String> = accounts.iter().enumerate().map(backend).collect();
            rules += &rule(&alias(index, model), &backends.join(", "), "");
        }
    }
    (Gateway::start(&(manifest + &route("all", "", &rules))).await, providers)
}

impl Conversation {
    fn new(api: Api) -> Self {
        Self { api, history: Vec::new(), tools: vec!["read"], can_search: false, is_in_task: false }
    }

    fn request(&self, model: &str) -> TestRequest {
        let Self { api, history, .. } = self;
        let schema = json!({"type": "object", "properties": {}});
        let tool = |name: &&str| match api {
            Api::Responses => json!({"type": "function", "name": name, "parameters": schema}),
            Api::Messages => json!({"name": name, "input_schema": schema}),
            Api::Chat => json!({"type": "function", "function": {"name": name, "parameters": schema}}),
            Api::Gemini => json!({"functionDeclarations": [{"name": name, "parameters": schema}]}),
        };
        let search = match api {
            Api::Responses => Some(json!({"type": "web_search"})),
            Api::Messages => Some(json!({"type": "web_search_20250305", "name": "web_search"})),
            Api::Chat | Api::Gemini => None,
        };
        let tools: Value = self.tools.iter().map(tool).chain(search.filter(|_| self.can_search)).collect();
        let (path, body) = match api {
            Api::Responses => (
                "/v1/responses".to_owned(),
                json!({"model": model, "input": history, "store": false, "include": ["reasoning.encrypted_content"]}),
            ),
            Api::Messages => (
                "/v1/messages".to_owned(),
                json!({"model": model, "messages": history, "max_tokens": 4000, "thinking": {"type": "adaptive"}}),
            ),
            Api::Chat => (
                "/v1/chat/completions".to_owned(),
                json!({"model": model, "messages": history, "reasoning_effort": "low"}),
            ),
            Api::Gemini => (
                format!("/v1beta/models/{model}:generateContent"),
                json!({"contents": history, "generationConfig": {"thinkingConfig": {"includeThoughts": true}}}),
            ),
        };
        TestRequest::post(&path, body.to_string())
            .with("tools", tools)
            .header("anthropic-version", "2023-06-01")
    }

    /// Sends the next request. Between two tasks, that starts one with `steps` tool calls.
    async fn take_turn(&mut self, gateway: &Gateway, model: &str, steps: usize) -> Result<(), String> {
        if !self.is_in_task {
            let text = format!("Work. {}", STEP.repeat(steps));
            self.history.push(match self.api {
                Api::Gemini => json!({"role": "user", "parts": [{"text": text}]}),
                Api::Responses | Api::Messages | Api::Chat => json!({"role": "user", "content": text}),
            });
        }
        let response = self.send(gateway, &self.request(model)).await?;
        let result = self.append(&response);
        self.is_in_task = result.is_some();
        self.history.extend(result);
        Ok(())
    }

    /// Appends a response to the history. Returns the result of its tool call, if it has one.
    fn append(&mut self, response: &Value) -> Option<Value> {
        let last = |list: &Value| list.as_array().and_then(|list| list.last().cloned()).unwrap_or_default();
        match self.api {
            Api::Responses => {
                self.history.extend(response["output"].as_array().unwrap().clone());
                let id = last(&response["output"]).get("call_id")?.clone();
                Some(json!({"type": "function_call_output", "call_id": id, "output": "ok"}))
            }
            Api::Messages => {
                self.history.push(json!({"role": "assistant", "content": response["content"]}));
                let call = Some(last(&response["content"])).filter(|block| block["type"] == "tool_use")?;
                Some(
                    json!({"role": "user", "content": [{"type": "tool_result", "tool_use_id": call["id"], "content": "ok"}]}),
                )
            }
            Api::Chat => {
                let message = &response["choices"][0]["message"];
                self.history.push(message.clone());
                Some(
                    json!({"role": "tool", "tool_call_id": last(&message["tool_calls"]).get("id")?, "content": "ok"}),
                )
            }
            Api::Gemini => {
                let content = &response["candidates"][0]["content"];
                self.history.push(content.clone());
                let mut call = last(&content["parts"]).get("functionCall")?.clone();
                call.as_object_mut()?.remove("args");
                call["response"] = json!({"output": "ok"});
                Some(json!({"role": "user", "parts": [{"functionResponse": call}]}))
            }
        }
    }

    /// Shortens the history. A client without an API for that drops its first task.
    async fn compact(&mut self, gateway: &Gateway, model: &str) -> Result<(), String> {
        if self.api == Api::Responses {
            let body = json!({"model": model, "input": self.history}).to_string();
            let compacted = self.send(gateway, &TestRequest::post("/v1/responses/compact", body)).await?;
            self.history.clone_from(compacted["output"].as_array().unwrap());
        } else if let Some(second) =
            self.history.iter().skip(1).position(|turn| turn.to_string().contains("Work."))
        {
            self.history.drain(..=second);
        }
        Ok(())
    }

    async fn send(&self, gateway: &Gateway, request: &TestRequest) -> Result<Value, String> {
        let response = gateway.send(request).await;
        if response.status == 200 {
            Ok(response.json())
        } else {
            Err(format!(
                "{}\n{}\n{}",
                response.text(),
                gateway.admin_json("/v1/incidents?kind=refused").await,
                json!(self.history)
            ))
        }
    }
}

/// Plays one conversation, in which backends fail, and the client changes its model, its tools and its history.
async fn play(gateway: &Gateway, providers: &[BindingProvider], api: Api, seed: u64) -> Result<(), String> {
    let mut random = StdRng::seed_from_u64(seed);
    let mut conversation = Conversation::new(api);
    let mut route = random.random_range(0..ROUTES.len());
    let mut model = 0;
    for _ in 0..TURNS {
        if random.random_bool(0.1) {
            route = random.random_range(0..ROUTES.len());
        }
        if random.random_bool(0.15) {
            model = 1 - model;
        }
        let healthy = *ROUTES[route].choose(&mut random).unwrap();
        for (account, provider) in providers.iter().enumerate() {
            let is_down = account != healthy && random.random_bool(0.5);
            provider.fail_when(move |_| is_down);
        }
        if random.random_bool(0.1) {
            conversation.tools =
                if conversation.tools.len() == 1 { vec!["read", "write"] } else { vec!["read"] };
        }
        conversation.can_search ^= random.random_bool(0.1);
        if !conversation.is_in_task && !conversation.history.is_empty() && random.random_bool(0.25) {
            conversation.compact(gateway, &alias(route, model)).await?;
        }
        conversation.take_turn(gateway, &alias(route, model), random.random_range(0..4)).await?;
    }
    Ok(())
}

#[tokio::test]
async fn no_turn_fails_while_any_backend_is_healthy() {
    let (gateway, providers) = start().await;
    let seeds = std::env::var("TOLLGATE_CONVERSATION_SEEDS").map_or(SEEDS, |count| count.parse().unwrap());
    for seed in 0..seeds {
        for api in APIS {
            play(&gateway, &providers, api, seed)
                .await
                .unwrap_or_else(|error| panic!("{api:?}, seed {seed}: {error}"));
        }
    }
    for provider in providers {
        let received = provider.take_received();
        assert!(received.iter().any(|request| request.reasoning.is_none()), "some state has been rejected");
        assert!(received.iter().any(|request| request.reasoning > Some(1)), "other state has been kept");
    }
}

#[tokio::test]
async fn a_conversation_that_stays_on_one_backend_keeps_its_reasoning_and_its_prefix() {
    let (gateway, providers) = start().await;
    for api in APIS {
        for route in [0, 2, 4] {
            let mut conversation = Conversation::new(api);
            for _ in 0..8 {
                conversation.take_turn(&gateway, &alias(route, 0), 3).await.unwrap();
            }
            let received = providers[ROUTES[route][0]].take_received();
            assert_eq!(received.len(), 8, "{api:?} {route}: no request is repeated");
            for (before, after) in received.iter().zip(&received[1..]) {
                assert!(after.turns.starts_with(&before.turns), "{api:?} {route}: {before:#?} {after:#?}");
            }
            // Gemini signs only its calls.
            let expected = if route == 4 { 6 } else { 7 };
            assert_eq!(
                received[7].reasoning,
                Some(expected),
                "{api:?} {route}: {}",
                json!(received[7].turns)
            );
        }
    }
}

#[tokio::test]
async fn a_side_request_with_another_system_prompt_costs_the_conversation_nothing() {
    let (gateway, providers) = start().await;
    let mut conversation = Conversation::new(Api::Messages);
    for turn in 0..4 {
        if turn == 3 {
            gateway.send(&conversation.request(&alias(2, 0)).with("system", "Summarize.")).await.expect(200);
        }
        conversation.take_turn(&gateway, &alias(2, 0), 9).await.unwrap();
    }
    let kept: Vec<_> = providers[2].take_received().iter().skip(3).map(|request| request.reasoning).collect();
    assert_eq!(kept, [None, Some(0), Some(3)]);
}

#[tokio::test]
async fn a_forced_call_fails_over_from_a_model_that_turns_out_to_reject_it() {
    let error = json!({"error": {"message": r#"tool_choice: type "tool" and "any" are not supported for this model."#}});
    let unknown = StubServer::start(move |_| (400, error.to_string())).await;
    let fallback = BindingProvider::start("fallback").await;
    let backends =
        "{name: a, modelNameOverride: claude-next}, {name: b, modelNameOverride: claude-opus-5, priority: 1}";
    let manifest = GATEWAY.to_owned()
        + &anthropic("a", &unknown.address.to_string())
        + &anthropic("b", &fallback.address())
        + &route("all", "", &rule("m", backends, ""));
    let mut conversation = Conversation::new(Api::Chat);
    conversation.history.push(json!({"role": "user", "content": STEP}));
    let request = conversation.request("m").with("tool_choice", "required");
    Gateway::start(&manifest).await.send(&request).await.expect(200);
}

#[tokio::test]
async fn rejected_reasoning_costs_one_retry_and_later_reasoning_is_kept() {
    let (gateway, providers) = start().await;
    for api in APIS {
        let mut conversation = Conversation::new(api);
        let mut bystander = Conversation::new(api);
        for turn in 0..6 {
            if turn == 3 {
                conversation.tools.push("write");
            }
            conversation.take_turn(&gateway, &alias(2, 0), 9).await.unwrap();
            bystander.take_turn(&gateway, &alias(2, 0), 8).await.unwrap();
        }
        let kept: Vec<_> =
            providers[2].take_received().iter().skip(6).map(|request| request.reasoning).collect();
        assert_eq!(kept, [None, Some(0), Some(3), Some(1), Some(4), Some(2), Some(5)], "{api:?}");
    }
}
