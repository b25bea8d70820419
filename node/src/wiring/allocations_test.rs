//! Bounds the memory that requests allocate. Unlike times, these counts are the same on every machine.
//!
//! A real node runs in this process. The test's thread serves the client and upstream connections in place of a worker,
//! and only its allocations are counted.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};

use allocation_counter::AllocationInfo;
use clap::Parser as _;
use serde_json::json;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{Semaphore, oneshot};
use tollgate_harness::mock::{Mock, Script, Step};
use tollgate_harness::{WAIT_TIMEOUT, manifest};

use super::*;
use crate::listen::Address;
use crate::listen::connection::Client;
use crate::settings::{Cli, Command};
use crate::startup;

/// A plain request makes 55 allocations of 37 KiB in total. Raise these only for a feature that every request needs.
const MAX_ALLOCATIONS: u64 = 55;
const MAX_ALLOCATED_BYTES: u64 = 38 * 1024;

const KIB: usize = 1024;
const CHAT: &str = "/v1/chat/completions";
const RESOURCES: &str = "
---
kind: AIGatewayRoute
metadata: {name: all}
spec: {rules: [{models: ['gpt-*'], backendRefs: [{name: provider}]}]}
---
kind: Budget
metadata: {name: ample}
spec: {match: {models: [gpt-4.1]}, limit: 1000000 USD, window: {every: month}}
";

/// One test, because a process can start only one node.
#[test]
fn requests_allocate_little() {
    let background = Runtime::new().unwrap();
    let directory = tempfile::tempdir().unwrap();
    let provider = background.block_on(Mock::start(|request| respond(request.body())));
    let running = Running::start(directory.path(), &provider.address.to_string());

    plain_request(&running);
    started_stream_drops_its_prompt(&running);
    assert!(!tollgate_api::bound::is_tokenizer_loaded("gpt-4.1"), "an ample budget needs no tokenizer");

    let member = Arc::clone(&running.node.services.gateway.member);
    drop(running.runtime);
    running.node.workers.stop();
    member.stop(Duration::ZERO);
}

fn plain_request(running: &Running) {
    const REQUESTS: u64 = 500;
    let mut client = running.connect();
    let request = request(CHAT, "gpt-4o-mini", KIB);
    let mut send =
        || running.measure(|| (0..REQUESTS).for_each(|_| exchange(&mut client, &request, "total_tokens")));
    let _warm_up = send();
    // A round allocates more if a shared buffer grows because another thread is late in emptying it.
    let allocated = (0..3).map(|_| send()).min_by_key(|round| round.bytes_total).unwrap();
    let count = allocated.count_total / REQUESTS;
    let bytes = allocated.bytes_total / REQUESTS;
    println!("a plain request makes {count} allocations of {bytes} bytes in total");
    assert!(count <= MAX_ALLOCATIONS && bytes <= MAX_ALLOCATED_BYTES, "{count} allocations, {bytes} bytes");
}

fn started_stream_drops_its_prompt(running: &Running) {
    let mut open = Vec::new();
    for (path, model) in [(CHAT, "gpt-4o-mini"), (CHAT, "gpt-4.1"), ("/v1/messages", "gpt-4.1")] {
        let mut client = running.connect();
        let request = request(path, model, 2_048 * KIB);
        let allocated = running.measure(|| exchange(&mut client, &request, "Hello"));
        println!("a stream to {path} keeps {} bytes", allocated.bytes_current);
        assert!(
            allocated.bytes_max > 2 << 20 && allocated.bytes_current < 96 << 10,
            "{path} {model}: {allocated:?}"
        );
        open.push(client);
    }
}

/// A node, and the runtime in which this thread serves its connections.
struct Running {
    node: Node,
    runtime: Runtime,
}

impl Running {
    fn start(directory: &std::path::Path, provider: &str) -> Self {
        let path = |name| directory.join(name).display().to_string();
        let file = path("manifest.yaml");
        let data = path("data");
        let log = path("access.log");
        std::fs::write(&file, manifest::openai("provider", provider) + RESOURCES).unwrap();
        let ports = ["--listen", "--admin", "--cluster"].into_iter().flat_map(|flag| [flag, "127.0.0.1:0"]);
        let arguments = [
            "tollgate",
            "run",
            "-f",
            &file,
            "--data",
            &data,
            "--access-log",
            &log,
            "--admission-wait",
            "30s",
        ];
        let Command::Run(settings) = Cli::parse_from(arguments.into_iter().chain(ports)).command else {
            unreachable!()
        };
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        let listeners = runtime.block_on(async { BoundListeners::bind(&settings) }).unwrap();
        let member = startup::start(&settings, &listeners.starting(&settings).unwrap()).unwrap().member;
        let start = async { Node::start(&settings, listeners, member, None, Instant::now()) };
        let node = runtime.block_on(start).unwrap();
        assert_eq!(node.services.gateway.config.latest().problems, []);
        Self { node, runtime }
    }

    fn connect(&self) -> TcpStream {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        client.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
        let (stream, peer) = listener.accept().unwrap();
        stream.set_nonblocking(true).unwrap();
        let Node { services, tasks, drain, .. } = &self.node;
        let context = ListenerContext::new(Arc::clone(services), tasks.spawner(), drain.subscribe(), 1_024);
        let address = Address { port: 1975, is_node_address: true };
        let link = context.connection(Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap());
        self.runtime.spawn(listen::connection::serve(stream, Client { peer, address, link }, context));
        client
    }

    /// Counts what serving `client` allocates.
    fn measure(&self, client: impl FnOnce() + Send) -> AllocationInfo {
        let (done, ended) = oneshot::channel::<()>();
        std::thread::scope(|scope| {
            scope.spawn(move || {
                client();
                drop(done);
            });
            allocation_counter::measure(|| _ = self.runtime.block_on(ended))
        })
    }
}

/// A request with a prompt of `bytes`. A long one asks for a stream.
fn request(path: &str, model: &str, bytes: usize) -> String {
    let messages = [json!({"role": "user", "content": "some words\n".repeat(bytes / 11)})];
    let body =
        json!({"model": model, "max_tokens": 100, "stream": bytes > KIB, "messages": messages}).to_string();
    let headers =
        format!("host: localhost\r\ncontent-type: application/json\r\ncontent-length: {}", body.len());
    format!("POST {path} HTTP/1.1\r\n{headers}\r\n\r\n{body}")
}

/// The provider's response. A stream stalls after its first chunk.
fn respond(request: &[u8]) -> Script {
    let message = json!({"role": "assistant", "content": "Hello"});
    if request.len() > 2 * KIB {
        let chunk = json!({"id": "c", "model": "m", "choices": [{"index": 0, "delta": message}]});
        return Script::stream(vec![format!("data: {chunk}\n\n")]).with(1, Step::Gate(Arc::default()));
    }
    let usage = r#"{"prompt_tokens":10,"completion_tokens":20,"total_tokens":30}"#;
    let choices = json!([{"index": 0, "message": message, "finish_reason": "stop"}]);
    let start = r#""id":"chatcmpl-1","object":"chat.completion","created":1700000000,"model":"gpt-4o-mini""#;
    Script::json(200, format!(r#"{{{start},"choices":{choices},"usage":{usage}}}"#))
}

/// Sends a request, and reads the response until it has `awaited` and ends a JSON object or a chunk.
fn exchange(client: &mut TcpStream, request: &str, awaited: &str) {
    client.write_all(request.as_bytes()).unwrap();
    let mut response = String::new();
    let mut buffer = [0; 4 * KIB];
    while !(response.contains(awaited) && (response.ends_with("}}") || response.ends_with("\r\n"))) {
        let length = client.read(&mut buffer).unwrap();
        response.push_str(std::str::from_utf8(&buffer[..length]).unwrap());
        assert!(length > 0 && response.starts_with("HTTP/1.1 200"), "{response}");
    }
}
