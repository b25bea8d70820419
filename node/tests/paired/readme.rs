//! The README's configuration on three nodes serves the official SDKs through a mistyped restart and a lost machine.

use std::fs;
use std::path::PathBuf;
use std::process::Child;

use tempfile::TempDir;
use tollgate_harness::python::Venv;
use tollgate_harness::skip::{PYTHON, skip};
use tollgate_harness::{MockProvider, until};

use super::deployment::{Deployment, Node};

/// A thousandth of the README's 100 USD, in nano-dollars.
const MAX_FORFEITED: u64 = 100_000_000;
/// Each of the three SDKs makes a plain and a streamed call in a round.
const CALLS_PER_ROUND: usize = 6;

/// `steady_sdks.py`, which calls one node until it is dropped.
struct Application {
    process: Child,
    log: PathBuf,
    _directory: TempDir,
}

impl Application {
    fn start(venv: &Venv, node: &Node) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let log = directory.path().join("log");
        let mut command = venv.command("steady_sdks.py");
        command.arg(format!("http://{}", node.client.address)).stdout(fs::File::create(&log).unwrap());
        Self { process: command.spawn().unwrap(), log, _directory: directory }
    }

    fn calls(&self) -> usize {
        fs::read_to_string(&self.log).unwrap().lines().count()
    }

    /// Waits for further successful calls. The script exits at its first failure.
    async fn complete_rounds(&mut self, rounds: usize) {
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

fn readme_configuration() -> &'static str {
    let (_, from_block) = include_str!("../../../README.md").split_once("# tollgate.yaml\n").unwrap();
    from_block.split("```").next().unwrap()
}

#[tokio::test]
async fn the_sdks_are_served_through_a_mistyped_restart_and_a_lost_machine() {
    let venv = match Venv::prepare("published") {
        Ok(venv) => venv,
        Err(reason) => return skip(&reason, PYTHON),
    };
    let mock_provider = MockProvider::start(&["--strict", "--rate", "200"]).await;
    let url = format!("http://{}", mock_provider.address());
    let variables = [
        ("ALICE_KEY", "sk-alice"),
        ("BOB_KEY", "sk-bob"),
        ("OPENAI_API_KEY", "any"),
        ("OPENAI_BASE_URL", &format!("{url}/v1")),
        ("ANTHROPIC_API_KEY", "any"),
        ("ANTHROPIC_BASE_URL", &url),
    ];
    let deployment = Deployment::start(readme_configuration(), &variables, &[]).await;
    let mut on_second = Application::start(&venv, &deployment.nodes[1]);
    on_second.complete_rounds(1).await;
    let mut on_third = Application::start(&venv, &deployment.nodes[2]);
    on_third.complete_rounds(1).await;

    deployment.restart_with_typo().await;
    let mut on_first = Application::start(&venv, &deployment.nodes[0]);
    on_first.complete_rounds(1).await;
    on_third.complete_rounds(2).await;

    deployment.nodes[2].lose();
    drop(on_third);
    deployment.remove_lost().await;
    on_first.complete_rounds(2).await;
    on_second.complete_rounds(2).await;

    let forfeited = deployment.forfeited("search").await;
    println!("{forfeited} nano-dollars were forfeited");
    assert!((1..MAX_FORFEITED).contains(&forfeited));
}
