//! Between a request and its first output: failover, keep-alives and the default timeouts.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use http::Request;
use hyper::body::Bytes;
use serde_json::Value;
use tokio::sync::SetOnce;
use tollgate_harness::formats::{Format, INPUT_TOKENS, event};
use tollgate_harness::manifest::{GATEWAY, anthropic, openai, route};
use tollgate_harness::mock::{Mock, Script, Step};
use tollgate_harness::{Gateway, TestRequest, until};

const OVERLOADED: &str = r#"{"type":"error","error":{"type":"overloaded_error","message":"Overloaded"}}"#;
const TOO_LONG: &str =
    r#"{"type":"error","error":{"type":"invalid_request_error","message":"prompt is too long: 9 > 8"}}"#;

/// A gateway in front of one mock, which behaves as the model's name says.
struct Setup {
    gateway: Gateway,
    mock: Mock,
    /// Releases the models that are waiting.
    gate: Arc<SetOnce<()>>,
}

impl Setup {
    async fn start() -> Self {
        let gate = Arc::new(SetOnce::new());
        let wait = Step::Gate(Arc::clone(&gate));
        let mock = Mock::start(move |request| script(request, wait.clone())).await;
        let rules = "
  - {models: ['claude/*'], backendRefs: [{name: claude, model: '*'}, {name: spare, model: spare, priority: 1}]}
  - {models: ['gpt/*'], backendRefs: [{name: gpt, model: '*'}, {name: spare, model: spare, priority: 1}]}
  - {models: ['only/*'], backendRefs: [{name: claude, model: '*'}]}
  - {models: ['doomed/*'], backendRefs: [{name: claude, model: '*'}, {name: spare, model: '429', priority: 1}]}
  - models: ['context/*']
    backendRefs:
    - {name: gpt, model: large, contextWindowFallback: true}
    - {name: claude, model: '*'}
    - {name: spare, model: spare, priority: 1}
";
        let address = mock.address.to_string();
        let backends = anthropic("claude", &address) + &openai("gpt", &address) + &openai("spare", &address);
        Self {
            gateway: Gateway::start(&(GATEWAY.to_owned() + &backends + &route("all", "", rules))).await,
            mock,
            gate,
        }
    }

    /// The model that served the request.
    async fn served(&self, client: Format, model: &str, stream: bool) -> String {
        client.payload(&self.gateway.send(&client.request(model, "hello", stream)).await.expect(200))
    }
}

fn script(request: &Request<Bytes>, wait: Step) -> Script {
    let body: Value = serde_json::from_slice(request.body()).expect("it is JSON");
    let format = Format::at(request.uri().path());
    let model = body["model"].as_str().expect("it names a model");
    let events = format.stream(&[model]);
    let ends_with = |error: &str| Script::stream(vec![events[0].clone(), event(error)]);
    let pause = Step::Pause(Duration::from_millis(50));
    match model {
        "overloaded" => ends_with(OVERLOADED).with(1, pause),
        "overloaded-late" => ends_with(OVERLOADED).with(1, wait),
        "closes" => Script::stream(events[..1].to_vec()).with(1, pause),
        "thinks" => Script::stream(events).with(1, wait),
        "pauses" => Script::stream(events).with(2, wait),
        "no-headers" => Script::stream(events).with(0, wait),
        "error-body" => Script::json(200, OVERLOADED),
        "too-long" => Script::json(400, TOO_LONG),
        "too-long-event" => ends_with(TOO_LONG).with(1, pause),
        status if let Ok(status) = status.parse() => Script {
            headers: vec![("retry-after", "60")],
            ..Script::json(status, r#"{"error":{"message":"not now"}}"#)
        },
        _ if body["stream"] == true => Script::stream(events),
        _ => Script::json(200, format.response(model)),
    }
}

#[tokio::test]
async fn a_failure_after_the_opening_event_goes_to_the_fallback() {
    let setup = Setup::start().await;
    for client in Format::CONVERSATIONS {
        for model in ["claude/overloaded", "claude/closes", "gpt/overloaded", "gpt/closes"] {
            assert_eq!(setup.served(client, model, true).await, "spare", "{client:?} {model}");
            assert_eq!(setup.mock.take_requests().len(), 2, "{client:?} {model}");
        }
    }
    let row = setup.gateway.ledger_row("claude/overloaded", 5).await;
    assert_eq!(row["usage"]["input"], 5 * INPUT_TOKENS, "{row}");
}

#[tokio::test]
async fn clients_get_keep_alives_and_failover_goes_on_behind_them() {
    let setup = Setup::start().await;
    #[rustfmt::skip]
    let rows = [
        ("claude/overloaded-late", Some("spare")),
        ("claude/thinks",          Some("thinks")),
        ("only/thinks",            Some("thinks")),
        ("only/pauses",            Some("pauses")),
        ("doomed/overloaded-late", None),
    ];
    let cases = Format::CONVERSATIONS.into_iter().flat_map(|client| rows.map(|row| (client, row)));
    let waiting = join_all(cases.map(async |(client, (model, served))| {
        let mut response = setup.gateway.client.open(&client.request(model, "hello", true)).await;
        let mut received = String::new();
        let is_keep_alive = |text: &str| {
            if client == Format::Gemini {
                text == "\n\n" || text.ends_with("\n\n\n")
            } else {
                text.ends_with(if client == Format::Messages {
                    "{\"type\": \"ping\"}\n\n"
                } else {
                    ": keep-alive\n"
                })
            }
        };
        while !is_keep_alive(&received) {
            received += &String::from_utf8_lossy(&response.next_chunk().await.unwrap().unwrap());
        }
        (client, served, received, response)
    }))
    .await;
    setup.gate.set(()).unwrap();
    for (client, served, received, response) in waiting {
        let mut response = response.rest().await.expect(200);
        response.body = (received + response.text()).into();
        if let Some(served) = served {
            assert_eq!(client.payload(&response), served, "{response:?}");
            assert!(response.events().iter().filter(|event| event.name == "message_start").count() <= 1);
        } else {
            assert!(response.events().last().unwrap().data.contains("Overloaded"), "{response:?}");
            assert_eq!(response.events()[0].name == "response.created", client == Format::Responses);
            assert_eq!(setup.gateway.logged(&response).await["attempts"], 3, "the primary is retried");
        }
    }
}

#[tokio::test]
async fn only_a_stream_without_headers_is_given_up_after_a_minute() {
    let setup = Setup::start().await;
    let patient = ["claude/thinks", "claude/pauses", "only/no-headers"]
        .map(|model| setup.served(Format::Chat, model, true));
    let hanging = async {
        let mut arrived = 0;
        until("the other requests", async || {
            arrived += setup.mock.take_requests().len();
            (arrived == 3).then_some(())
        })
        .await;
        let started = Instant::now();
        assert_eq!(setup.served(Format::Chat, "claude/no-headers", true).await, "spare");
        assert!(started.elapsed() >= Duration::from_mins(1));
        setup.gate.set(()).unwrap();
    };
    assert_eq!(tokio::join!(join_all(patient), hanging).0, ["thinks", "pauses", "no-headers"]);
}

#[tokio::test]
async fn a_client_that_leaves_before_any_output_pays_for_the_reported_input() {
    let setup = Setup::start().await;
    drop(
        setup.gateway.client.open(&Format::Chat.request("claude/thinks", &"word ".repeat(1_000), true)).await,
    );
    assert_eq!(setup.gateway.ledger_row("claude/thinks", 1).await["estimated_usage"]["input"], INPUT_TOKENS);
}

#[tokio::test]
async fn a_busy_model_does_not_sideline_the_others() {
    let setup = Setup::start().await;
    for busy in ["claude/429", "claude/503", "claude/529", "claude/overloaded"] {
        until("the model is avoided", async || {
            setup.mock.take_requests();
            assert_eq!(setup.served(Format::Chat, busy, true).await, "spare");
            (setup.mock.take_requests().len() == 1).then_some(())
        })
        .await;
        assert_eq!(setup.served(Format::Chat, "claude/healthy", true).await, "healthy", "after {busy}");
    }
}

#[tokio::test]
async fn a_context_window_fallback_gets_long_prompts_and_nothing_else() {
    let setup = Setup::start().await;
    #[rustfmt::skip]
    let rows = [
        // model                   stream  served by  attempts
        ("context/healthy",        false,  "healthy", 1),
        ("context/500",            false,  "spare",   2),
        ("context/too-long",       false,  "large",   2),
        ("context/too-long",       true,   "large",   2),
        ("context/too-long-event", true,   "large",   2),
    ];
    for client in Format::CONVERSATIONS {
        for (model, stream, served, attempts) in rows {
            assert_eq!(setup.served(client, model, stream).await, served, "{client:?} {model}");
            assert_eq!(setup.mock.take_requests().len(), attempts, "{client:?} {model}");
        }
    }
    for model in ["context/400", "claude/too-long"] {
        setup.gateway.send(&TestRequest::chat(model)).await.expect(400);
        assert_eq!(setup.mock.take_requests().len(), 1, "{model}");
    }
}

#[tokio::test]
async fn an_error_with_status_200_and_an_unsupported_field_go_to_the_fallback() {
    let setup = Setup::start().await;
    for stream in [false, true] {
        assert_eq!(setup.served(Format::Chat, "gpt/error-body", stream).await, "spare");
    }
    // The model takes no stop sequences, and these are more than the gateway applies.
    let with_stop = TestRequest::messages("gpt/gpt-5").with("stop_sequences", vec!["end"; 33]);
    assert_eq!(Format::Messages.payload(&setup.gateway.send(&with_stop).await.expect(200)), "spare");
}
