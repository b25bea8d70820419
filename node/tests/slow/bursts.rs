//! Bursts of stream events are forwarded completely, in order and in few writes, without delaying any event.

use std::fmt::Write as _;
use std::path::PathBuf;

use tollgate_harness::canned::{Canned, Then};
use tollgate_harness::manifest::{GATEWAY, openai, route, rule};
use tollgate_harness::{Gateway, TestRequest};

const EVENTS: usize = 200;

async fn gateway_for(upstream: &Canned) -> Gateway {
    let manifest = GATEWAY.to_owned()
        + &openai("one", &upstream.address)
        + &route("all", "", &rule("gpt", "{name: one}", ""));
    Gateway::start(&manifest).await
}

/// An unterminated stream of `count` events, one per HTTP chunk.
fn events(count: usize) -> String {
    let mut response =
        "HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\ntransfer-encoding: chunked\r\n\r\n".to_owned();
    for number in 0..count {
        let event = format!(
            "data: {{\"object\":\"chat.completion.chunk\",\"choices\":[{{\"index\":0,\"delta\":{{\"content\":\"<{number}>\"}}}}]}}\n\n"
        );
        write!(response, "{:x}\r\n{event}\r\n", event.len()).unwrap();
    }
    response
}

#[tokio::test]
async fn a_burst_takes_few_writes() {
    let response = events(EVENTS) + "e\r\ndata: [DONE]\n\n\r\n0\r\n\r\n";
    let upstream = Canned::start(response.leak(), Then::Close).await;
    let gateway = gateway_for(&upstream).await;
    let id = gateway.process.id();
    let writes_before = writes(id);
    let response = gateway.send(&TestRequest::chat("gpt").streamed()).await.expect(200);
    let taken = writes(id) - writes_before;
    let line = gateway.logged(&response).await;

    let got = response.events();
    let contents =
        got[..EVENTS].iter().map(|event| event.json()["choices"][0]["delta"]["content"].to_string());
    assert!(contents.eq((0..EVENTS).map(|number| format!("\"<{number}>\""))), "{response:?}");
    assert_eq!((got.len(), got[EVENTS].data.as_str()), (EVENTS + 1, "[DONE]"), "{response:?}");
    assert_eq!(
        (&line["end"], line["reply_bytes"].as_u64().unwrap()),
        (&"whole".into(), response.body.len() as u64)
    );
    assert!((1..EVENTS as u64 / 4).contains(&taken), "{taken} writes for {EVENTS} events");
}

#[tokio::test]
async fn a_stream_that_pauses_is_not_held_back() {
    for count in [1, 2, 5] {
        let upstream = Canned::start(events(count).leak(), Then::Stall).await;
        let gateway = gateway_for(&upstream).await;
        let mut stream = gateway.client.open(&TestRequest::chat("gpt").streamed()).await;
        let mut seen = String::new();
        let last = format!("<{}>", count - 1);
        while !seen.contains(&last) {
            seen += std::str::from_utf8(&stream.next_chunk().await.unwrap().unwrap()).unwrap();
        }
        drop(stream);
        // The bytes sent to the client are accounted for.
        let line = gateway.logged_where(|line| line["end"] == "client_gone").await;
        assert_eq!(line["reply_bytes"].as_u64().unwrap(), seen.len() as u64, "{line}");
    }
}

/// The number of write system calls of the worker threads. The other threads write Raft entries and logs meanwhile.
fn writes(id: u32) -> u64 {
    let threads = std::fs::read_dir(format!("/proc/{id}/task")).unwrap().map(|thread| thread.unwrap().path());
    let is_worker = |thread: &PathBuf| {
        std::fs::read_to_string(thread.join("comm")).is_ok_and(|name| name.starts_with("worker-"))
    };
    let of_thread = |thread: PathBuf| {
        let counts = std::fs::read_to_string(thread.join("io")).unwrap();
        counts.lines().find_map(|line| line.strip_prefix("syscw: ")).unwrap().parse::<u64>().unwrap()
    };
    threads.filter(is_worker).map(of_thread).sum()
}
