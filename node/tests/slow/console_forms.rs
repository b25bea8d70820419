//! The console's forms in Chromium: from an empty node to a team's budgeted call, and the daily work after that.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tollgate_harness::child::Server;
use tollgate_harness::npm::{NPM, Packages};
use tollgate_harness::programs::on_path;
use tollgate_harness::python::{Script, Venv};
use tollgate_harness::skip::{PYTHON, skip};

const TIMEOUT: Duration = Duration::from_mins(10);
const LLAMA_KEY: &str = "sk-llama-secret";

#[test]
fn a_new_user_reaches_a_budgeted_call_with_a_fallback() {
    let Some(browser) = Browser::prepare() else { return };
    let venv = match Venv::prepare("llama") {
        Ok(venv) => venv,
        Err(reason) => return skip(&reason, PYTHON),
    };
    let directory = tempfile::tempdir().expect("a temporary directory");
    let primary = llama(&venv, &directory.path().join("primary"));
    let fallback = llama(&venv, &directory.path().join("fallback"));
    let servers = [("PRIMARY", primary.url(0)), ("FALLBACK", fallback.url(0)), ("LLAMA_KEY", LLAMA_KEY)];
    browser.run("console_setup.py", &servers);
}

#[test]
fn admins_manage_teams_and_members_only_read_them() {
    let Some(browser) = Browser::prepare() else { return };
    browser.run("console_teams.py", &[]);
}

/// Playwright and axe-core.
pub(crate) struct Browser {
    venv: Venv,
    axe: PathBuf,
}

impl Browser {
    /// Returns `None` if the test is skipped.
    pub(crate) fn prepare() -> Option<Self> {
        let prepare = || -> Result<Self, String> {
            on_path("chromium")?;
            let axe = Packages::prepare(&["axe-core@4.14.1"])?.file("axe-core/axe.min.js");
            Ok(Self { venv: Venv::prepare("observed")?, axe })
        };
        prepare().inspect_err(|reason| skip(reason, &format!("chromium; {PYTHON}; {NPM}"))).ok()
    }

    pub(crate) fn run(&self, name: &str, variables: &[(&str, &str)]) {
        let mut environment =
            vec![("TOLLGATE", env!("CARGO_BIN_EXE_tollgate")), ("AXE", self.axe.to_str().unwrap())];
        environment.extend_from_slice(variables);
        let script = Script { name, environment: &environment, timeout: TIMEOUT };
        println!("{}", self.venv.run(&script).unwrap_or_else(|output| panic!("{output}")));
    }
}

/// Starts a llama.cpp server that requires `LLAMA_KEY`.
fn llama(venv: &Venv, directory: &Path) -> Server {
    fs::create_dir(directory).expect("its parent is writable");
    let mut command = venv.command("llama_server.py");
    Server::start(command.arg(directory).args(["chat", LLAMA_KEY]), &["llama.cpp on "])
}
