//! Further rows of the matrix: the indirect ways to reach a model. Each must meet the policies of its entry point, and
//! those of the model that it leads to.

use serde_json::{Value, json};
use tollgate_api::endpoint::Endpoint;
use tollgate_harness::{Gateway, TestRequest, ports};

use super::entry::{Batch, Entry};
use super::requests::{Call, Content};
use crate::every_route::socket::RESPONSES;
use crate::every_route::{post, resource, signed};
use crate::ext_proc::server::{Processor, REQUESTS, policy, set_fields};

/// Every way leads to a model that matches this pattern. Its request has another name in `model`, if it can.
pub(super) const REACHED_MODELS: &str = "*-test";
/// The field of a Consumer that defines the aliases.
pub(super) const ALIASES: &str = "modelAliases: {alias-claude: claude-test, alias-gpt: gpt-test}";
/// What all aliases start with. No upstream may see it.
pub(super) const ALIAS_PREFIX: &str = "alias-";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    Alias,
    /// An alias with the `previous_response_id` of a turn that the gateway keeps.
    Continuation,
    /// An alias with an `item_reference`.
    ItemReference,
    /// An alias with the summary of a compacted conversation.
    Compaction,
    /// An alias in each line of a batch.
    BatchLine,
    /// A continuation with an alias, as a turn of a WebSocket.
    WebSocketTurn,
    /// A rule whose first backend is down.
    Fallback,
    /// The model of an advisor tool.
    Advisor,
    /// An item of the request's own `fallbacks`.
    ListedFallback,
    /// The model of the image generation tool.
    ImageTool,
    /// An external processor that chooses the model.
    Processor,
}

impl Way {
    pub(super) const ALL: [Self; 11] = [
        Self::Alias,
        Self::Continuation,
        Self::ItemReference,
        Self::Compaction,
        Self::BatchLine,
        Self::WebSocketTurn,
        Self::Fallback,
        Self::Advisor,
        Self::ListedFallback,
        Self::ImageTool,
        Self::Processor,
    ];

    /// The cache stores no response of a fallback, or of a request that has the provider call further models.
    pub(super) const fn is_cached(self) -> bool {
        !matches!(self, Self::Fallback | Self::Advisor | Self::ListedFallback | Self::ImageTool)
    }

    pub(super) const fn entry(self) -> Entry {
        match self {
            Self::Alias | Self::Fallback | Self::Processor => Entry::Model(Endpoint::ChatCompletions),
            Self::Continuation | Self::ItemReference | Self::Compaction | Self::ImageTool => {
                Entry::Model(Endpoint::Responses)
            }
            Self::Advisor | Self::ListedFallback => Entry::Model(Endpoint::Messages),
            Self::BatchLine => Entry::BatchLine(Batch::AnthropicInline),
            Self::WebSocketTurn => Entry::ResponsesTurn,
        }
    }

    /// Makes the earlier turn that the way refers to, with the key `sk-KEY`. Returns the reference.
    pub(super) async fn prepare(self, gateway: &Gateway, key: &str) -> String {
        let earlier = async |path| {
            let request = post(path, &json!({"model": "claude-test", "input": "Hello"}));
            gateway.send(&signed(key, request)).await.expect(200).json()
        };
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        match self {
            Self::Continuation | Self::WebSocketTurn => text(&earlier("/v1/responses").await["id"]),
            Self::ItemReference => text(&earlier("/v1/responses").await["output"][0]["id"]),
            Self::Compaction => {
                let compacted = earlier("/v1/responses/compact").await;
                compacted["output"].as_array().unwrap().last().unwrap().to_string()
            }
            Self::Alias
            | Self::BatchLine
            | Self::Fallback
            | Self::Advisor
            | Self::ListedFallback
            | Self::ImageTool
            | Self::Processor => String::new(),
        }
    }

    /// `earlier` is what [`Way::prepare`] has returned.
    pub(super) fn call(self, earlier: &str, content: &Content) -> Call {
        let Content { text, user, .. } = content;
        let chat = |model: &str| post("/v1/chat/completions", &content.chat()).with("model", model);
        let response =
            |model: &str| post("/v1/responses", &json!({"model": model, "input": text, "user": user}));
        let after = |item: Value| {
            response("alias-claude").with("input", json!([item, {"role": "user", "content": text}]))
        };
        let message = || post("/v1/messages", &content.message()).with("model", "claude-main");
        Call::Request(match self {
            Self::Alias => chat("alias-gpt"),
            Self::Continuation => response("alias-claude").with("previous_response_id", earlier),
            Self::ItemReference => after(json!({"type": "item_reference", "id": earlier})),
            Self::Compaction => after(serde_json::from_str(earlier).unwrap_or_default()),
            Self::BatchLine => aliased_batch(content),
            Self::WebSocketTurn => {
                let event = json!({
                    "type": "response.create", "model": "alias-gpt", "input": text, "user": user,
                    "previous_response_id": earlier,
                });
                return Call::Event { path: RESPONSES, event, until: "response.completed" };
            }
            Self::Fallback => chat("fallback-test"),
            Self::Processor => chat("picked-main"),
            Self::Advisor => {
                let advisor = json!({"type": "advisor_20260301", "name": "advisor", "model": "claude-test"});
                message().with("tools", json!([advisor]))
            }
            Self::ListedFallback => message().with("fallbacks", json!([{"model": "claude-test"}])),
            Self::ImageTool => {
                response("gpt-main").with("tools", json!([{"type": "image_generation", "model": "gpt-test"}]))
            }
        })
    }
}

/// The route of [`Way::Fallback`]. Its first backend has a schema without stored objects, so no other row uses it.
pub(super) fn fallback_route() -> String {
    let down =
        format!("url: 'http://127.0.0.1:{}/v2', apiKey: k, schema: {{name: Cohere}}", ports::reserve());
    let backends = "[{name: down}, {name: openai, model: gpt-main, priority: 1}]";
    let rules = format!(
        "parentRefs: [{{name: tollgate}}], rules: [{{models: [fallback-test], backendRefs: {backends}}}]"
    );
    resource("AIServiceBackend", "down", &down) + &resource("AIGatewayRoute", "with-fallback", &rules)
}

/// The processor and the route of [`Way::Processor`]. The route's own backend is that of [`fallback_route`].
pub(super) async fn picked_route() -> (Processor, String) {
    let picker = Processor::start(|message| Some(set_fields(message, &[("model", "gpt-test")]))).await;
    let rules =
        "parentRefs: [{name: tollgate}], rules: [{models: [picked-main], backendRefs: [{name: down}]}]";
    let policy = policy("pick", "kind: HTTPRoute, name: picked", picker.address, REQUESTS);
    (picker, resource("AIGatewayRoute", "picked", rules) + &policy)
}

fn aliased_batch(content: &Content) -> TestRequest {
    let lines = content.lines(|line| {
        let mut params = line.message();
        params["model"] = "alias-claude".into();
        json!({"custom_id": line.marker, "params": params})
    });
    post("/v1/messages/batches", &json!({"requests": lines})).header("anthropic-version", "2023-06-01")
}
