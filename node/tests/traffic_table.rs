//! Everyday traffic through the real binary: endpoint, translation, streaming, HTTP version on each side, upstream framing,
//! budget and size, in every pair. Each case checks the whole prompt, the whole response and the ledger's tokens.

mod cases;

use std::fmt::Write as _;

use http::{Request, Version};
use hyper::body::Bytes;
use memchr::memmem;
use tollgate_harness::Gateway;
use tollgate_harness::formats::{Format, INPUT_TOKENS, MAX_TOKENS, OUTPUT_TOKENS};
use tollgate_harness::manifest::{GATEWAY, KeyKind, key, price_list, route, rule, stoppable};
use tollgate_harness::mock::{Mock, Script};

use cases::{Budget, Case};

/// The context window of the backends' model, which bounds a reservation.
const CONTEXT_TOKENS: usize = 128_000;

#[tokio::test]
async fn without_a_budget() {
    assert_eq!(run(Budget::None).await, 0);
}

#[tokio::test]
async fn under_an_ample_budget() {
    assert_eq!(run(Budget::Ample).await, 0);
}

#[tokio::test]
async fn under_a_scarce_budget() {
    assert!(run(Budget::Scarce).await > 0, "no budget was scarce");
}

/// Returns how many responses the gateway assembled from a stream.
async fn run(budget: Budget) -> usize {
    let _turn = crate::heavy::turn().await;
    let limits =
        format!("{{models: [\"gpt-4o-*\"], contextWindow: {CONTEXT_TOKENS}, maxOutputTokens: 16384}}");
    let mut text = GATEWAY.to_owned() + &stoppable("gpt-4o-*") + &price_list("limits", &limits);
    let mut cases = Vec::new();
    for case in cases::pairwise().into_iter().filter(|case| case.budget == budget) {
        let name = format!("case-{}", cases.len());
        let backend = Mock::start(move |request| script(&case, request)).await;
        text += &manifest(&name, &case, backend.address.port());
        cases.push((name, case, backend));
    }
    let gateway = Gateway::start(&text).await;
    let mut gathered = 0;
    for (name, case, backend) in &cases {
        println!("{name}: {case:?}");
        if budget == Budget::Scarce && Format::CONVERSATIONS.contains(&case.client) {
            // The gateway streams on a client's behalf only from a backend that it has seen streaming.
            let warm_up =
                case.client.request(&format!("warm-{name}"), "hello", true).header("x-warm-up", "1");
            gateway.send(&warm_up).await.expect(200);
            backend.take_requests();
        }
        gathered += usize::from(exchange(&gateway, name, case, backend).await);
    }
    for (name, case, _) in &cases {
        let row = gateway.ledger_row(name, 1).await;
        let output = if case.client == Format::Embeddings { 0 } else { OUTPUT_TOKENS };
        let recorded = [
            &row["requests"],
            &row["usage"]["input"],
            &row["usage"]["output"],
            &row["estimated_usage"]["total"],
        ];
        assert_eq!(recorded, [1, INPUT_TOKENS, output, 0], "{case:?}");
    }
    gathered
}

/// True if the response was assembled from a stream.
async fn exchange(gateway: &Gateway, model: &str, case: &Case, backend: &Mock) -> bool {
    let payload = payload(case);
    let request = case.client.request(model, &payload, case.stream);
    let response =
        if case.client_h2 { gateway.client.send_h2(&request).await } else { gateway.send(&request).await };
    assert!(response.status == 200 && !response.truncated, "{}: {:.500}", response.status, response.text());

    let [received] = &backend.take_requests()[..] else { panic!("expected one upstream request") };
    assert_eq!(received.version() == Version::HTTP_2, case.backend_h2);
    assert_eq!(Format::at(received.uri().path()), case.backend);
    let start = memmem::find(received.body(), &payload.as_bytes()[..30]).expect("the prompt arrives");
    assert!(received.body()[start..].starts_with(payload.as_bytes()), "the prompt differs");

    let is_gathered = asks_for_stream(received) && !case.stream;
    let is_intact = if case.client == Format::Responses && case.backend == case.client && !is_gathered {
        // Only the response's ID is replaced.
        let text = response.text();
        let id = text.split('"').find(|string| string.starts_with("resp_tg0x")).expect("the gateway's ID");
        !text.contains("resp_1") && text.replace(id, "resp_1").as_bytes() == script(case, received).body()
    } else if case.client == case.backend && !is_gathered {
        response.body == script(case, received).body()
    } else {
        case.client.payload(&response) == payload
    };
    let tail = String::from_utf8_lossy(&response.body[response.body.len().saturating_sub(500)..]);
    assert!(
        is_intact,
        "the response of {} bytes differs: {:.500} ... {tail}",
        response.body.len(),
        response.text()
    );
    is_gathered
}

/// The payload does not repeat within a buffer's length, so lost or reordered parts are detected.
fn payload(case: &Case) -> String {
    let mut payload = String::with_capacity(case.size + 100);
    while payload.len() < case.size {
        let offset = payload.len();
        if case.client == Format::Embeddings {
            write!(payload, "{}.5,-0.0078125,0.00390625,", offset % 1_000_003).expect("it is a string");
        } else {
            write!(payload, "{offset} bytes of ordinary text, déjà vu included, stand before this sentence,")
                .expect("it is a string");
        }
    }
    payload.pop();
    payload
}

fn script(case: &Case, request: &Request<Bytes>) -> Script {
    if request.headers().contains_key("x-warm-up") {
        return Script::stream(case.backend.stream(&["hello"]));
    }
    let payload = payload(case);
    let script = if asks_for_stream(request) {
        // One event carries nearly the whole payload, as for an image, with short events around it.
        let cuts = [0, 1, 10, payload.len() - 10, payload.len()].map(|at| payload.floor_char_boundary(at));
        Script::stream(
            case.backend.stream(&cuts.windows(2).map(|cut| &payload[cut[0]..cut[1]]).collect::<Vec<_>>()),
        )
    } else {
        Script::json(200, case.backend.response(&payload))
    };
    Script { framing: case.framing, ..script }
}

fn asks_for_stream(request: &Request<Bytes>) -> bool {
    let has = |text: &str| memmem::find(request.body(), text.as_bytes()).is_some();
    request.uri().path().contains(":stream") || has("\"stream\":true") || has("\"stream\"\r\n\r\ntrue")
}

fn manifest(name: &str, case: &Case, port: u16) -> String {
    let protocols = if case.backend_h2 { "gateway.envoyproxy.io/h2c" } else { "" };
    let resource = |kind: &str, spec: String| {
        format!("---\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {{{spec}}}\n")
    };
    let address =
        format!("endpoints: [{{ip: {{address: 127.0.0.1, port: {port}}}}}], appProtocols: [{protocols}]");
    let reference = format!("{{group: gateway.envoyproxy.io, kind: Backend, name: {name}}}");
    let prefix = if case.backend == Format::Gemini { ", prefix: /v1beta" } else { "" };
    let backend = format!("schema: {{name: {}{prefix}}}, backendRef: {reference}", case.backend.schema());
    let rules = [name, &format!("warm-{name}")]
        .map(|model| rule(model, &format!("{{name: {name}, model: gpt-4o-{model}}}"), ""));
    let limit = match case.budget {
        Budget::None => None,
        Budget::Ample => Some(1_000_000_000_000),
        Budget::Scarce => Some(3 * (case.size.min(CONTEXT_TOKENS) + MAX_TOKENS)),
    };
    let budget = limit.map(|limit| {
        format!("match: {{models: [{name}]}}, unit: totalTokens, limit: {limit}, window: {{lifetime: true}}")
    });
    resource("Backend", address)
        + &resource("AIServiceBackend", backend)
        + &key(
            name,
            if case.backend == Format::Messages { KeyKind::Anthropic } else { KeyKind::OpenAi },
            "key",
        )
        + &route(name, "", &rules.concat())
        + &budget.map_or_default(|spec| resource("Budget", spec))
}
