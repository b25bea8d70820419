//! Presidio's analyzer, with spaCy's small English model.

use tollgate_harness::child::Server;
use tollgate_harness::programs::conda_prefix;
use tollgate_harness::python::Venv;
use tollgate_harness::skip::skip;

use super::streams::{Backend, chat_content, chat_stream};
use super::{chat, guardrail, start_with};

#[tokio::test]
async fn a_name_is_masked_and_restored() {
    let (venv, model) = match Venv::prepare("presidio").and_then(|venv| {
        Ok((venv, conda_prefix("spacy-model", &["--no-deps", "spacy-model-en_core_web_sm=3.8.0"])?))
    }) {
        Ok(both) => both,
        Err(reason) => return skip(&reason, "python3, PyPI or a mirror, and micromamba"),
    };
    let analyzer = Server::start(venv.command("presidio_server.py").arg(model), &["listening on "]);
    let service = format!("type: Presidio, url: '{}', entities: [PERSON], timeout: 60s", analyzer.url(0));
    let backend = Backend::start().await;
    let gateway = start_with(
        &backend.mock,
        &guardrail(&format!("{{name: names, action: Mask, restore: true, service: {{{service}}}}}")),
    )
    .await;
    let request = chat(&["Grüße 😀! My name is Sarah Johnson and I live here."]).streamed();
    gateway.send(&request).await;
    let sent = String::from_utf8(backend.mock.take_requests().pop().unwrap().into_body().into()).unwrap();
    let (_, rest) = sent.split_once("My name is [PERSON_").unwrap_or_else(|| panic!("{sent}"));
    let (digits, rest) = rest.split_once(']').unwrap();
    assert!(rest.starts_with(" and I live here."), "{sent}");
    backend.play(chat_stream(&["Hello, [PER", "SON_", digits, "]!"]));
    assert_eq!(chat_content(&gateway.send(&request).await.expect(200)), "Hello, Sarah Johnson!");

    // spaCy would refuse this text in one piece. Equal pieces are sent once.
    let long = format!("{}My name is Sarah Johnson.", "-------\n".repeat(130_000));
    backend.mock.take_requests();
    gateway.send(&chat(&[&long]).streamed()).await.expect(200);
    let sent = backend.mock.take_requests().pop().unwrap().into_body();
    assert!(String::from_utf8_lossy(&sent).contains(&format!("-\\nMy name is [PERSON_{digits}].")));
}
