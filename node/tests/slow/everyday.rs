//! The official OpenAI SDK through the README's configuration: 2,048 embeddings, a 3 MB image, a stream of over a minute.

use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use http::Request;
use hyper::body::Bytes;
use tollgate_harness::Gateway;
use tollgate_harness::formats::{Format, INPUT_TOKENS};
use tollgate_harness::gateway::Settings;
use tollgate_harness::mock::{Mock, Script, Step};
use tollgate_harness::python::{self, Venv};
use tollgate_harness::skip::{PYTHON, skip};

#[tokio::test]
async fn the_openai_sdk_works_at_real_sizes() {
    let venv = match Venv::prepare("openai-current") {
        Ok(venv) => venv,
        Err(reason) => return skip(&reason, PYTHON),
    };
    let mock = Mock::start(respond).await;
    let (_, from_manifest) = include_str!("../../../README.md").split_once("# tollgate.yaml").unwrap();
    let (manifest, _) = from_manifest.split_once("```").unwrap();
    let base = format!("http://{}", mock.address);
    let variables = [
        ("ALICE_KEY", "sk-alice"),
        ("BOB_KEY", "sk-bob"),
        ("OPENAI_API_KEY", "any"),
        ("ANTHROPIC_API_KEY", "any"),
        ("OPENAI_BASE_URL", &format!("{base}/v1")),
        ("ANTHROPIC_BASE_URL", &base),
    ];
    let gateway = Gateway::with(Settings { manifest, arguments: &[], variables: &variables }).await;
    let url = format!("http://{}/v1", gateway.client.address);
    let run = move || {
        venv.run(&python::Script {
            name: "everyday.py",
            environment: &[("GATEWAY_URL", &url)],
            timeout: Duration::from_mins(10),
        })
    };
    tokio::task::spawn_blocking(run).await.unwrap().unwrap_or_else(|output| panic!("{output}"));
    for model in ["text-embedding-3-small", "gpt-image-1", "assistant"] {
        assert_eq!(gateway.ledger_row(model, 1).await["usage"]["input"], INPUT_TOKENS, "{model}");
    }
}

fn respond(request: &Request<Bytes>) -> Script {
    let format = Format::at(request.uri().path());
    if format == Format::Embeddings {
        let vectors = (0..2048_u16).map(|index| {
            let vector = BASE64_STANDARD.encode(f32::from(index).to_le_bytes().repeat(3)).repeat(512);
            format!(r#"{{"index":{index},"embedding":"{vector}"}}"#)
        });
        Script::json(
            200,
            format
                .response("")
                .replace(r#"{"index":0,"embedding":[]}"#, &vectors.collect::<Vec<_>>().join(",")),
        )
    } else if format == Format::Images {
        Script::json(200, format.response(&BASE64_STANDARD.encode("PNG").repeat(1_000_000)))
    } else {
        // Each pause is long enough for a keep-alive.
        let stream = Script::stream(format.stream(&["one", " two", " three"]));
        [3, 2, 1]
            .into_iter()
            .fold(stream, |stream, index| stream.with(index, Step::Pause(Duration::from_secs(21))))
    }
}
