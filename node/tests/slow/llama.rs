//! A real upstream: llama.cpp with a tiny generated model. It has a real tokenizer and prefix cache and counts its own
//! input and output tokens. The gateway's ledger must match those counts.
//!
//! ```text
//! python/llama_clients.py ─▶ tollgate run ─▶ python/llama_server.py: one spoken to in OpenAI's dialect,
//!        └── /v1/ledger ────────┘            one in Anthropic's, one for embeddings
//!        └── /metrics ───────────────────────▶┘
//! ```

use std::fs;
use std::path::Path;
use std::time::Duration;

use tollgate_harness::child::{Server, gateway};
use tollgate_harness::manifest::stoppable;
use tollgate_harness::manifest_builder::{Backend, Key, Manifest};
use tollgate_harness::python::{Script, Venv};
use tollgate_harness::skip::{PYTHON, skip};

/// The hundred requests, some of them abandoned midway, take seconds even on two busy cores.
const TIMEOUT: Duration = Duration::from_mins(3);

#[test]
fn the_ledger_agrees_with_the_servers_own_counters() {
    let venv = match Venv::prepare("llama") {
        Ok(venv) => venv,
        Err(reason) => {
            return skip(&reason, PYTHON);
        }
    };
    let directory = tempfile::tempdir().expect("a temporary directory");
    let openai = llama(&venv, &directory.path().join("openai"), "chat");
    let anthropic = llama(&venv, &directory.path().join("anthropic"), "chat");
    let embeddings = llama(&venv, &directory.path().join("embeddings"), "embeddings");
    let file = directory.path().join("llama.yaml");
    // The servers ask for no key.
    let bearer = Key::Bearer("unused");
    let x_api_key = Key::Anthropic("unused");
    let manifest = Manifest::new()
        .backend(&backend("openai", "OpenAI", openai.url(0), bearer))
        .backend(&backend("anthropic", "Anthropic", anthropic.url(0), x_api_key))
        .backend(&backend("embeddings", "OpenAI", embeddings.url(0), bearer))
        .ledger_marker("openai")
        .rule("llama-openai", &["openai"], "")
        .rule("llama-anthropic", &["anthropic"], "")
        .rule("llama-embeddings", &["embeddings"], "");
    fs::write(&file, manifest.text() + &stoppable("llama-*")).expect("the folder is writable");
    let gateway = gateway(&file);

    let environment = [
        ("TEST_GATEWAY", gateway.url(0)),
        ("TEST_ADMIN", gateway.url(1)),
        ("TEST_OPENAI", openai.url(0)),
        ("TEST_ANTHROPIC", anthropic.url(0)),
        ("TEST_EMBEDDINGS", embeddings.url(0)),
    ];
    let script = Script { name: "llama_clients.py", environment: &environment, timeout: TIMEOUT };
    match venv.run(&script) {
        Ok(output) => println!("{output}"),
        Err(output) => panic!("{output}\n---- the gateway's last output:\n{}", gateway.output_tail()),
    }
}

/// Starts a server over a model of its own, in a directory of its own.
fn llama(venv: &Venv, directory: &Path, role: &str) -> Server {
    fs::create_dir(directory).expect("its parent is writable");
    let mut command = venv.command("llama_server.py");
    Server::start(command.arg(directory).arg(role), &["llama.cpp on "])
}

fn backend<'a>(name: &'a str, schema: &'a str, url: &'a str, key: Key<'a>) -> Backend<'a> {
    Backend { name, schema, url, key }
}
