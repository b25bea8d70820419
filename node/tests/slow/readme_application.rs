//! The README's configuration, and an application that calls it with the official SDKs.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Child;

use tempfile::TempDir;
use tollgate_harness::python::Venv;
use tollgate_harness::until;

/// Each of the three SDKs makes a plain and a streamed call in a round.
const CALLS_PER_ROUND: usize = 6;

/// `steady_sdks.py`, which calls one node until it is dropped.
pub(crate) struct Application {
    process: Child,
    log: PathBuf,
    _directory: TempDir,
}

impl Application {
    pub(crate) fn start(venv: &Venv, gateway: SocketAddr) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let log = directory.path().join("log");
        let mut command = venv.command("steady_sdks.py");
        command.arg(format!("http://{gateway}")).stdout(fs::File::create(&log).unwrap());
        Self { process: command.spawn().unwrap(), log, _directory: directory }
    }

    fn calls(&self) -> usize {
        fs::read_to_string(&self.log).unwrap().lines().count()
    }

    /// Waits for further successful calls. The script exits at its first failure.
    pub(crate) async fn complete_rounds(&mut self, rounds: usize) {
        let target = self.calls() + rounds * CALLS_PER_ROUND;
        until("the SDKs' calls", async || {
            assert_eq!(self.process.try_wait().unwrap(), None, "a call failed");
            (self.calls() >= target).then_some(())
        })
        .await;
    }
}

impl Drop for Application {
    fn drop(&mut self) {
        let _may_have_exited = self.process.kill();
        let _status = self.process.wait();
    }
}

pub(crate) fn readme_configuration() -> &'static str {
    let (_, from_block) = include_str!("../../../README.md").split_once("# tollgate.yaml\n").unwrap();
    from_block.split("```").next().unwrap()
}

/// The variables that the README's configuration needs, with both providers at `provider_url`.
pub(crate) fn readme_variables(provider_url: &str) -> Vec<(&'static str, String)> {
    vec![
        ("ALICE_KEY", "sk-alice".to_owned()),
        ("BOB_KEY", "sk-bob".to_owned()),
        ("OPENAI_API_KEY", "any".to_owned()),
        ("OPENAI_BASE_URL", format!("{provider_url}/v1")),
        ("ANTHROPIC_API_KEY", "any".to_owned()),
        ("ANTHROPIC_BASE_URL", provider_url.to_owned()),
    ]
}
