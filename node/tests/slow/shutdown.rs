//! On SIGTERM, in-flight requests finish, new ones are refused, and the process exits in time.

use std::fs::OpenOptions;
use std::process::Command;
use std::time::{Duration, Instant};

use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::{GATEWAY, openai, route, rule};
use tollgate_harness::{Gateway, MockProvider, Process, TestRequest, until};

/// Longer than any test waits: a gateway that exits has not waited for these timeouts.
const NO_TIMEOUTS: [&str; 4] = ["--drain-timeout", "3600", "--client-timeout", "3600"];

async fn setup(arguments: &[&str]) -> (Gateway, MockProvider) {
    let mock_provider = MockProvider::start(&[]).await;
    let manifest = GATEWAY.to_owned()
        + &openai("one", &mock_provider.address())
        + &route("all", "", &rule("gpt", "{name: one}", ""));
    let gateway = Gateway::with(Settings { manifest: &manifest, arguments, ..Settings::default() }).await;
    (gateway, mock_provider)
}

#[tokio::test]
async fn in_flight_responses_finish_and_new_connections_are_refused() {
    let (mut gateway, mock_provider) = setup(&NO_TIMEOUTS).await;
    assert_eq!(gateway.admin.send(&TestRequest::get("/readyz")).await.status, 200);
    let idle = TcpStream::connect(gateway.client.address).await.unwrap();
    let slow = TestRequest::chat("gpt").streamed().simulate("tokens=150,slow=60ms");
    let mut in_flight = gateway.client.open(&slow).await;
    in_flight.next_chunk().await.unwrap().unwrap();

    gateway.process.terminate();
    let not_ready = until("the node to be unready", async || {
        let ready = gateway.admin.send(&TestRequest::get("/readyz")).await;
        (ready.status == 503).then_some(ready)
    })
    .await;
    assert!(not_ready.text().contains("draining"), "{not_ready:?}");
    until("new connections to be refused", async || {
        TcpStream::connect(gateway.client.address).await.is_err().then_some(())
    })
    .await;
    assert_eq!(gateway.admin.send(&TestRequest::get("/healthz")).await.status, 200);
    assert_eq!(gateway.admin_json("/v1/status").await["draining"], true);
    assert_eq!(mock_provider.model("gpt").await["open_streams"], 1, "while the stream still runs");

    let response = in_flight.rest().await;
    assert!(!response.truncated && response.text().ends_with("data: [DONE]\n\n"), "{response:?}");
    let status = gateway.process.exited().await;
    assert_eq!(status.code(), Some(0), "{}", gateway.process.output());
    drop(idle);
    let line = gateway.logged_where(|line| line["original_model"] == "gpt").await;
    assert_eq!((&line["end"], &line["output_tokens"]), (&"whole".into(), &150.into()), "{line}");
}

#[tokio::test]
async fn responses_end_with_an_error_at_the_drain_timeout() {
    let (mut gateway, _mock_provider) = setup(&["--drain-timeout", "1"]).await;
    // It takes 25 s, so it would finish within the default drain timeout.
    let mut in_flight =
        gateway.client.open(&TestRequest::chat("gpt").streamed().simulate("tokens=250,slow=100ms")).await;
    in_flight.next_chunk().await.unwrap().unwrap();
    let signalled_at = Instant::now();
    gateway.process.terminate();
    let response = in_flight.rest().await;
    assert!(!response.truncated && !response.text().contains("[DONE]"), "{response:?}");
    assert_eq!(
        response.events().pop().unwrap().json()["error"]["message"],
        "this node is draining; try again"
    );
    let status = gateway.process.exited().await;
    let took = signalled_at.elapsed();
    assert!(took >= Duration::from_millis(900), "{took:?}");
    assert_eq!(status.code(), Some(0), "{}", gateway.process.output());
    let line = gateway.logged_where(|line| line["original_model"] == "gpt").await;
    assert_eq!(line["usage"], "estimated", "partial output is recorded: {line}");
}

#[tokio::test]
async fn connections_without_a_request_do_not_block_shutdown() {
    let (mut gateway, _mock_provider) = setup(&NO_TIMEOUTS).await;
    let mut open = Vec::new();
    for sent in [
        "",
        "PRI * HTTP",
        "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0",
        "POST /v1/chat/completions HTTP/1.1\r\nhost: gateway.test\r\n",
    ] {
        let mut stream = TcpStream::connect(gateway.client.address).await.unwrap();
        stream.write_all(sent.as_bytes()).await.unwrap();
        open.push(stream);
    }
    gateway.send(&TestRequest::chat("gpt")).await.expect(200); // The earlier bytes have been read by now.
    gateway.process.terminate();
    let status = gateway.process.exited().await;
    assert_eq!(status.code(), Some(0), "{}", gateway.process.output());
    drop(open);
}

/// A stalled reader of the access log must not block shutdown.
#[tokio::test]
async fn an_unread_access_log_does_not_block_shutdown() {
    let directory = tempfile::tempdir().unwrap();
    let pipe = directory.path().join("log");
    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    let unread = OpenOptions::new().read(true).write(true).open(&pipe).unwrap();
    let (mut gateway, _mock_provider) =
        setup(&[&NO_TIMEOUTS[..], &["--access-log", pipe.to_str().unwrap()]].concat()).await;
    let long = format!("/{}", "x".repeat(8_000));
    for _ in 0..40 {
        gateway.send(&TestRequest::get(&long)).await.expect(404); // 320 kB of lines: more than a pipe holds.
    }
    gateway.process.terminate();
    let status = gateway.process.exited().await;
    assert_eq!(status.code(), Some(0), "{}", gateway.process.output());
    drop(unread);
}

#[tokio::test]
async fn starting_on_an_address_in_use_reports_the_address() {
    let (gateway, _mock_provider) = setup(&[]).await;
    let address = gateway.client.address.to_string();
    let file = gateway.file();
    let arguments = ["run", "--listen", &address, "--admin", "127.0.0.1:0", "-f", file.to_str().unwrap()];
    let (code, output) = tollgate_harness::Process::run(&arguments, &[]).await;
    assert_eq!(code, 1);
    assert!(output.contains(&format!("--listen {address}")), "{output}");
}

#[tokio::test]
async fn a_node_waiting_to_join_can_be_stopped() {
    let data = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [founded, empty] = data.each_ref().map(|directory| directory.path().to_str().unwrap());
    let variables = [("TOLLGATE_DATA", founded)];
    drop(Gateway::with(Settings { variables: &variables, ..Settings::default() }).await);
    let token = format!("{founded}/join-token");
    let arguments = ["run", "--listen", "127.0.0.1:0", "--admin", "127.0.0.1:0", "--cluster", "127.0.0.1:0"];
    let joins = ["--data", empty, "--join", "127.0.0.1:1", "--join-token-file", &token];
    let mut joining = Process::start(&[&arguments[..], &joins].concat(), &[]);
    joining.announced("waiting to join the cluster").await;
    joining.terminate();
    assert_eq!(joining.exited().await.code(), Some(1));
    assert!(joining.output().contains("stopped before"), "{}", joining.output());
}
