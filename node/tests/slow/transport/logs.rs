//! Logs that are rotated, or that nobody reads.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};

use tollgate_harness::client::Client;
use tollgate_harness::gateway::Settings;
use tollgate_harness::process::Signal;
use tollgate_harness::{Gateway, MockProvider, TestRequest, ports, until};

use super::routes;
use crate::every_route::resource;

/// Kills a process on drop.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _may_have_ended = (self.0.kill(), self.0.wait());
    }
}

async fn logging_to(provider: &MockProvider, path: &str) -> Gateway {
    let arguments = &["--access-log", path];
    Gateway::with(Settings { manifest: &routes(provider), arguments, ..Settings::default() }).await
}

#[tokio::test]
async fn the_access_log_follows_a_rotation_with_or_without_a_signal() {
    let provider = MockProvider::start(&[]).await;
    let gateway = Gateway::start(&routes(&provider)).await;
    let path = gateway.directory.path().join("access.log");
    let serve_and_log = async || {
        let response = gateway.send(&TestRequest::chat("gpt")).await.expect(200);
        until("the file", async || path.exists().then_some(())).await;
        gateway.logged(&response).await;
    };
    serve_and_log().await;
    fs::rename(&path, path.with_extension("1")).unwrap();
    serve_and_log().await;

    let running =
        gateway.client.open(&TestRequest::chat("gpt").streamed().simulate("tokens=4,slow=300ms")).await;
    fs::rename(&path, path.with_extension("2")).unwrap();
    gateway.process.signal(Signal::HUP);
    until("the new file", async || path.exists().then_some(())).await;
    let response = running.rest().await.expect(200);
    assert!(response.text().ends_with("data: [DONE]\n\n"));
    for rotated in ["1", "2"] {
        assert!(fs::read_to_string(path.with_extension(rotated)).unwrap().ends_with("}\n"));
    }
    serve_and_log().await;
}

#[tokio::test]
async fn a_pipe_without_a_reader_does_not_delay_the_start() {
    let provider = MockProvider::start(&[]).await;
    let directory = tempfile::tempdir().unwrap();
    let pipe = directory.path().join("pipe");
    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    let gateway = logging_to(&provider, pipe.to_str().unwrap()).await;
    gateway.send(&TestRequest::chat("gpt")).await.expect(200);
    let line = BufReader::new(fs::File::open(pipe).unwrap()).lines().next().unwrap().unwrap();
    assert!(line.contains(r#""status":200"#), "{line}");
}

#[tokio::test]
async fn a_full_disk_is_reported_and_fails_no_request() {
    let provider = MockProvider::start(&[]).await;
    let gateway = logging_to(&provider, "/dev/full").await;
    gateway.send(&TestRequest::chat("gpt")).await.expect(200);
    let warning = "cannot write the access log /dev/full, so lines are dropped: No space left";
    until("the warning", async || gateway.process.output().contains(warning).then_some(())).await;
}

#[tokio::test]
async fn requests_are_served_while_nobody_reads_the_log() {
    /// Each causes a warning of about 1 KB, so together they fill the pipe many times.
    const REQUESTS: usize = 300;
    let provider = MockProvider::start(&[]).await;
    let directory = tempfile::tempdir().unwrap();
    let service = format!("{{type: Presidio, url: 'http://127.0.0.1:{}', failOpen: true}}", ports::reserve());
    let rules: Vec<_> =
        (0..10).map(|number| format!("{{name: rule-{number}, service: {service}}}")).collect();
    let guardrail = resource("Guardrail", "optional", &format!("rules: [{}]", rules.join(", ")));
    let manifest = directory.path().join("manifest.yaml");
    fs::write(&manifest, routes(&provider) + &guardrail).unwrap();
    let cluster = format!("127.0.0.1:{}", ports::reserve());
    let mut command = Command::new(tollgate_harness::binary());
    command.args(["run", "--listen", "127.0.0.1:0", "--admin", "127.0.0.1:0", "--cluster", &cluster]);
    command.args(["--kubernetes", "off", "--access-log", "off", "--data"]).arg(directory.path().join("data"));
    command.arg("-f").arg(manifest).env_clear().stdin(Stdio::null()).stderr(Stdio::piped());
    let mut node = Running(command.spawn().unwrap());

    let mut lines = BufReader::new(node.0.stderr.take().unwrap()).lines().map(Result::unwrap);
    let url = lines.find_map(|line| Some(line.split_once("clients on ")?.1.to_owned())).unwrap();
    let client = Client::new(&url);
    for _ in 0..REQUESTS {
        client.send(&TestRequest::chat("gpt")).await.expect(200);
    }
    // The lines have waited in the buffer, and none is lost.
    let warnings = lines.filter(|line| line.contains("a guardrail's service failed"));
    assert_eq!(warnings.take(10 * REQUESTS).count(), 10 * REQUESTS);
}
