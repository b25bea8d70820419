//! Claude Code and Codex finish a task while the primary backend fails and returns. Each account accepts only its own
//! reasoning.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;

use tollgate_harness::Gateway;
use tollgate_harness::binding_provider::{ANSWER, BindingProvider, STEP};
use tollgate_harness::install::run_with_timeout;
use tollgate_harness::manifest::{GATEWAY, anthropic, openai, route, rule};
use tollgate_harness::npm::{CLAUDE_CODE, CODEX, NPM, Packages};
use tollgate_harness::skip::skip;

const GPT: &str = "gpt-5.6";
const CLAUDE: &str = "claude-sonnet-5-5";
const STEPS: usize = 6;

/// Runs the task with a fallback at the same vendor, and with one at another. `command` gets the packages, the home
/// directory and the gateway's URL.
async fn check(package: &str, model: &str, command: impl Fn(&Packages, &Path, &str) -> Command) {
    let Ok(packages) = Packages::prepare(&[package]).inspect_err(|reason| skip(reason, NPM)) else { return };
    for fallback_model in [GPT, CLAUDE] {
        let primary = BindingProvider::start("primary").await;
        let fallback = BindingProvider::start("fallback").await;
        primary.fail_when(|step| (2..4).contains(&step));
        fallback.fail_when(|step| step >= 4);
        let backend = |model| if model == GPT { openai } else { anthropic };
        let backends = format!(
            "{{name: primary}}, {{name: fallback, modelNameOverride: {fallback_model}, priority: 1}}"
        );
        let manifest = GATEWAY.to_owned()
            + &backend(model)("primary", &primary.address())
            + &backend(fallback_model)("fallback", &fallback.address())
            + &route("all", "", &rule(model, &backends, ""));
        let gateway = Gateway::start(&manifest).await;

        let home = TempDir::new().unwrap();
        let mut agent = command(&packages, home.path(), &format!("http://{}", gateway.client.address));
        let output =
            run_with_timeout(agent.arg(format!("Work. {}", STEP.repeat(STEPS))), Duration::from_mins(2))
                .unwrap();
        assert!(
            String::from_utf8_lossy(&output.stdout).contains(ANSWER),
            "{fallback_model}: {output:?} {:?}",
            gateway.log().get(..6)
        );

        let served = |provider: &BindingProvider| -> Vec<(usize, usize)> {
            let received = provider.take_received();
            received.iter().filter_map(|request| Some((request.results, request.reasoning?))).collect()
        };
        assert_eq!(
            served(&fallback),
            [(2, 0), (3, 1)],
            "{fallback_model}: each step, with the reasoning that it kept"
        );
        let steps: Vec<usize> = served(&primary).iter().map(|(step, _)| *step).collect();
        assert_eq!(steps, [0, 1, 4, 5, 6], "{fallback_model}");
        let log = gateway.log();
        assert!(log.iter().all(|line| line["method"] != "POST" || line["status"] == 200), "{log:#?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn claude_code() {
    check(CLAUDE_CODE, CLAUDE, |packages, home, url| {
        let mut claude = packages.command_at(home, "claude");
        claude.env("ANTHROPIC_BASE_URL", url).env("ANTHROPIC_AUTH_TOKEN", "key");
        claude.env("CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC", "1");
        claude.args(["--tools", "Bash", "--model", CLAUDE, "-p"]);
        claude
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn codex() {
    check(CODEX, GPT, |packages, home, url| {
        let provider = format!(
            "model_providers.t={{name='t', base_url='{url}/v1', env_key='KEY', wire_api='responses'}}"
        );
        let mut codex = packages.command_at(home, "codex");
        codex.env("KEY", "key").args([
            "exec",
            "--skip-git-repo-check",
            "-c",
            "model_provider=t",
            "-c",
            &provider,
            "-m",
            GPT,
        ]);
        codex
    })
    .await;
}
