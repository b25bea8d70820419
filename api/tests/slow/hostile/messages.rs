//! Fuzzes the MCP messages that are relayed between clients and MCP servers.

use serde_json::Value;
use tollgate_api::mcp::{EventCursor, Kind, Message, Naming, Page, Relay, Subject, list_member};

use super::mutate;
use super::run_rounds;

/// One message of each kind that is rewritten. Responses are paired with their request's method.
const MESSAGES: [(&str, &str); 9] = [
    (
        "",
        r#"{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"files__read","arguments":{"a":[1.50,null,"\u00fc"]},"_meta":{"progressToken":7}}}"#,
    ),
    ("", r#"{"jsonrpc":"2.0","id":"a","method":"resources/read","params":{"uri":"files+file:///a%20b"}}"#),
    (
        "",
        r#"{"jsonrpc":"2.0","id":2,"method":"completion/complete","params":{"ref":{"type":"ref/prompt","name":"files__p"},"argument":{"name":"x","value":""}}}"#,
    ),
    (
        "",
        r#"{"jsonrpc":"2.0","id":9,"method":"elicitation/create","params":{"message":"?","requestedSchema":{"type":"object","properties":{}}}}"#,
    ),
    ("", r#"{"jsonrpc":"2.0","method":"notifications/resources/updated","params":{"uri":"file:///a"}}"#),
    (
        "tools/list",
        r#"{"jsonrpc":"2.0","id":1,"result":{"tools":[{"name":"read","inputSchema":{"z":1,"b":{}},"_meta":{"ui":{"resourceUri":"ui://p"}}}],"nextCursor":"n"}}"#,
    ),
    (
        "tools/call",
        r#"{"jsonrpc":"2.0","id":1,"result":{"content":[{"type":"resource","resource":{"uri":"file:///a","text":"x"}}],"structuredContent":{"a":1}}}"#,
    ),
    (
        "prompts/get",
        r#"{"jsonrpc":"2.0","id":1,"result":{"messages":[{"role":"user","content":{"type":"resource_link","uri":"file:///a","name":"a"}}]}}"#,
    ),
    ("tools/call", r#"{"jsonrpc":"2.0","id":null,"error":{"code":-32700,"message":"no"}}"#),
];

fn naming(is_prefixed: bool) -> Naming {
    Naming { server: "files".to_owned(), index: 3, is_prefixed, is_passthrough: false }
}

#[test]
fn messages() {
    run_rounds("messages", |rng| {
        let (method, text) = *rng.pick(&MESSAGES);
        let other = rng.pick(&MESSAGES).1.as_bytes().to_vec();
        let mut body = mutate::structure(rng, text.as_bytes());
        if rng.below(2) == 0 {
            body = mutate::bytes(rng, &body, &other);
        }
        let Ok(message) = Message::read(&body) else { return };
        // Skips messages that are nested too deeply for `serde_json`.
        if let Ok(original) = serde_json::from_slice::<Value>(&body) {
            assert_eq!(
                serde_json::from_slice::<Value>(&message.to_json()).unwrap(),
                original,
                "the message round-trips"
            );
        }
        let naming = naming(rng.below(2) == 0);
        if let Some(inner) = Subject::of(&message).and_then(|subject| naming.server_subject(&subject)) {
            let mut for_server = message.clone();
            inner.write_to(&mut for_server);
            assert_eq!(Subject::of(&for_server), Some(inner), "the server receives its own names");
        }
        if let (Some(_), Some(result)) = (list_member(method), message.result_fields()) {
            let page = Page::read(method, &result, &naming, |_| true);
            for entry in page.entries {
                let Ok(entry) = serde_json::from_str::<Value>(entry.get()) else { continue };
                let name = entry["name"].as_str().map(|name| Subject::Tool(name.to_owned()));
                assert!(name.is_none_or(|name| naming.server_subject(&name).is_some()), "{entry}");
            }
        }
        let mut out = message.clone();
        naming.rewrite_for_client(&mut out, method);
        if let (Kind::Request { .. }, Some(id), Some(outer)) = (message.kind(), message.id(), out.id()) {
            let (index, back) = Naming::server_id(outer).unwrap();
            assert_eq!((index, back.get()), (3, id.get()));
        }
    });
}

#[test]
fn streams_of_messages() {
    run_rounds("streams_of_messages", |rng| {
        let event =
            |number: usize| format!(": beat\n\nid: {number}\nretry: 5\ndata: {}\n\n", rng.pick(&MESSAGES).1);
        let stream: Vec<String> = (0..5).map(event).collect();
        let stream = stream.concat();
        let stream = mutate::events(rng, &stream);
        let read = |size: usize| {
            let mut relay = Relay::new(naming(true), "tools/call", Box::new(str::to_owned));
            let mut out = Vec::new();
            let mut cursor = EventCursor::default();
            for chunk in stream.chunks(size) {
                relay.feed(chunk, &mut cursor, &mut out).unwrap();
            }
            let encoded = cursor.encode();
            assert_eq!(EventCursor::decode(&encoded), Some(cursor), "{encoded}");
            String::from_utf8_lossy(&out).into_owned()
        };
        let whole = read(stream.len().max(1));
        assert_eq!(whole, read(rng.below(40) + 1), "however it is cut");
    });
}
