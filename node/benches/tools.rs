//! Measures the gateway's overhead per MCP tool call: `cargo bench -p tollgate --bench tools [-- CALLS]`
//!
//! An MCP server on loopback responds immediately. It is called directly and through `tollgate run`, one call at a
//! time, with one connection for each path. The order of the two paths alternates between rounds. Prints both latencies
//! and their difference at p50 and p99. No result fails the run.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const CALLS: usize = 20_000;
/// Warm-up rounds, which are not counted.
const WARM_UP_CALLS: usize = 500;

const ROUTE: &str = "
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: Backend
metadata: {name: tools}
spec: {endpoints: [{ip: {address: 127.0.0.1, port: PORT}}]}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: MCPRoute
metadata: {name: tools}
spec: {backendRefs: [{group: gateway.envoyproxy.io, kind: Backend, name: tools}]}
";

fn main() {
    let calls = std::env::args().skip(1).find_map(|argument| argument.parse().ok()).unwrap_or(CALLS);
    let server = TcpListener::bind("127.0.0.1:0").expect("a loopback port is free");
    let direct = server.local_addr().expect("the listener is bound");
    std::thread::spawn(move || {
        for stream in server.incoming().flatten() {
            std::thread::spawn(move || serve_connection(stream));
        }
    });
    let directory = tempfile::tempdir().expect("a temporary directory is created");
    let file = directory.path().join("route.yaml");
    std::fs::write(&file, ROUTE.replace("PORT", &direct.port().to_string()))
        .expect("the manifest is written");
    let (mut gateway, through) = start(&file, directory.path());

    let mut direct = Client::new(direct, "echo");
    let mut through = Client::new(through, "tools__echo");
    let mut times = [Vec::with_capacity(calls), Vec::with_capacity(calls)];
    for round in 0..calls + WARM_UP_CALLS {
        let mut each = [(0, &mut direct), (1, &mut through)];
        if round % 2 == 1 {
            each.reverse();
        }
        for (which, client) in each {
            let elapsed = client.call();
            if round >= WARM_UP_CALLS {
                times[which].push(elapsed);
            }
        }
    }
    let _killed = gateway.kill();
    let _reaped = gateway.wait();
    for times in &mut times {
        times.sort_unstable();
    }
    println!("{calls} calls       direct    through   added");
    for (name, share) in [("p50", 50), ("p99", 99)] {
        let [direct, through] = [0, 1].map(|which| times[which][calls * share / 100].as_secs_f64() * 1e3);
        println!("{name}           {direct:>7.3} ms {through:>7.3} ms {:>7.3} ms", through - direct);
    }
}

fn start(file: &std::path::Path, directory: &std::path::Path) -> (Child, SocketAddr) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tollgate"));
    command.args(["run", "--listen", "127.0.0.1:0", "--admin", "127.0.0.1:0", "--cluster", "127.0.0.1:0"]);
    command.args(["--access-log", "off", "-f"]).arg(file).arg("--data").arg(directory.join("data"));
    let mut gateway = command
        .env("NO_COLOR", "1")
        .stderr(Stdio::piped())
        .stdout(Stdio::null())
        .spawn()
        .expect("tollgate starts");
    let stderr = gateway.stderr.take().expect("stderr is piped");
    let announced = BufReader::new(stderr).lines().map_while(Result::ok).find_map(|line| {
        line.split_once("clients on http://").and_then(|(_, address)| address.trim().parse().ok())
    });
    (gateway, announced.expect("tollgate logs its listen address"))
}

/// One connection with one MCP session.
struct Client {
    stream: BufReader<TcpStream>,
    call: Vec<u8>,
}

impl Client {
    fn new(address: SocketAddr, tool: &str) -> Self {
        let stream = TcpStream::connect(address).expect("the server accepts connections");
        stream.set_nodelay(true).expect("TCP_NODELAY is set");
        let mut client = Self { stream: BufReader::new(stream), call: Vec::new() };
        let hello = r#"{"jsonrpc":"2.0","id":1,"method":"initialize","params":{"protocolVersion":"2025-11-25","capabilities":{},"clientInfo":{"name":"bench","version":"1"}}}"#;
        let session = client.ask(&request(hello, "")).unwrap_or_default();
        let call = format!(
            r#"{{"jsonrpc":"2.0","id":2,"method":"tools/call","params":{{"name":"{tool}","arguments":{{"text":"hello"}}}}}}"#
        );
        client.call = request(&call, &session);
        client
    }

    fn call(&mut self) -> Duration {
        let call = std::mem::take(&mut self.call);
        let start = Instant::now();
        self.ask(&call);
        let elapsed = start.elapsed();
        self.call = call;
        elapsed
    }

    /// Sends a request, reads the full response, and returns its session id.
    fn ask(&mut self, request: &[u8]) -> Option<String> {
        self.stream.get_mut().write_all(request).expect("the connection is open");
        let (length, session) = read_head(&mut self.stream).expect("a response arrives");
        let mut body = vec![0; length];
        self.stream.read_exact(&mut body).expect("the response is complete");
        assert!(body.windows(8).any(|part| part == b"\"result\""), "{}", String::from_utf8_lossy(&body));
        session
    }
}

fn request(body: &str, session: &str) -> Vec<u8> {
    let session = if session.is_empty() { String::new() } else { format!("mcp-session-id: {session}\r\n") };
    let head = "POST /mcp HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\naccept: application/json, text/event-stream";
    format!("{head}\r\n{session}content-length: {}\r\n\r\n{body}", body.len()).into_bytes()
}

/// Reads a message's headers, and returns the content length and the session id.
fn read_head(stream: &mut impl BufRead) -> Option<(usize, Option<String>)> {
    let mut length = 0;
    let mut session = None;
    let mut line = String::new();
    loop {
        line.clear();
        if stream.read_line(&mut line).ok()? == 0 {
            return None;
        }
        let Some((name, value)) = line.trim_end().split_once(": ") else {
            if line == "\r\n" {
                return Some((length, session));
            }
            continue;
        };
        match name.to_ascii_lowercase().as_str() {
            "content-length" => length = value.parse().ok()?,
            "mcp-session-id" => session = Some(value.to_owned()),
            _ => {}
        }
    }
}

/// Serves one connection as the MCP server.
fn serve_connection(stream: TcpStream) {
    let _best_effort = stream.set_nodelay(true);
    let mut stream = BufReader::new(stream);
    while let Some((length, _)) = read_head(&mut stream) {
        let mut body = vec![0; length];
        if stream.read_exact(&mut body).is_err() {
            return;
        }
        let body = String::from_utf8_lossy(&body);
        let (id, result) = if body.contains("\"initialize\"") {
            (
                1,
                r#"{"protocolVersion":"2025-11-25","capabilities":{"tools":{}},"serverInfo":{"name":"bench","version":"1"}}"#,
            )
        } else {
            (2, r#"{"content":[{"type":"text","text":"hello"}]}"#)
        };
        let body = format!(r#"{{"jsonrpc":"2.0","id":{id},"result":{result}}}"#);
        let head = "HTTP/1.1 200 OK\r\ncontent-type: application/json\r\nmcp-session-id: one";
        let response = format!("{head}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        if stream.get_mut().write_all(response.as_bytes()).is_err() {
            return;
        }
    }
}
