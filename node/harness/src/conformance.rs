//! Runs the official MCP conformance suite. It acts as a client to test a server, and as a server to test a client.
//!
//! ```text
//! conformance server --requirements REVISION --url URL --output-dir FOLDER
//!     FOLDER/server-<scenario>-<time>/checks.json    [{"id", "name", "status", "errorMessage"}, …]
//! conformance client --spec-version REVISION --scenario SCENARIO --command COMMAND --output-dir FOLDER
//!     FOLDER/<scenario>-<time>/checks.json
//! ```
//!
//! `python/mcp_server.py` and `python/mcp_drive.py` implement what the scenarios require, so all scenarios pass without
//! a gateway. `regressions` lists the checks that fail through a gateway.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{env, fs};

use serde_json::Value;

use super::install::run_with_timeout;
use super::npm::{MCP_TOOLS, Packages};

/// A run normally takes seconds, but each scenario that gets no response takes 30 s.
const TIMEOUT: Duration = Duration::from_mins(10);
/// The length of the timestamp that ends a scenario's directory name: `-2026-07-28T12-34-56-789Z`.
const TIME_LENGTH: usize = 25;

/// The installed suite.
pub struct Suite(Packages);

/// The check results of one scenario.
#[derive(Debug, Default)]
pub struct Scenario {
    pub passed: BTreeSet<String>,
    /// Failed checks and their error messages.
    pub failed: BTreeMap<String, String>,
}

/// Results by scenario name.
pub type Report = BTreeMap<String, Scenario>;

impl Suite {
    /// Installs the suite. An error is a reason to skip the test.
    pub fn prepare() -> Result<Self, String> {
        Packages::prepare(&MCP_TOOLS).map(Self)
    }

    /// Tests the server at `url` against a revision's required and extension scenarios.
    pub fn test_server(&self, revision: &str, url: &str) -> Report {
        let (report, text) = self.run(&["server", "--requirements", revision, "--url", url], &[]);
        assert!(!report.is_empty(), "the conformance suite wrote no results:\n{text}");
        report
    }

    /// Runs one scenario with a client that takes the server's URL as its last argument.
    pub fn test_client(&self, revision: &str, scenario: &str, client: &Command) -> Scenario {
        let words = [client.get_program()].into_iter().chain(client.get_args());
        let command = words.map(|word| word.to_str().unwrap()).collect::<Vec<_>>().join(" ");
        let arguments = ["client", "--spec-version", revision, "--scenario", scenario, "--command", &command];
        let variables: Vec<_> = client.get_envs().collect();
        let (mut report, text) = self.run(&arguments, &variables);
        report.remove(scenario).unwrap_or_else(|| panic!("no result for scenario {scenario}:\n{text}"))
    }

    /// Runs the suite, and returns its results and output. A variable without a value is removed.
    fn run(&self, arguments: &[&str], variables: &[(&OsStr, Option<&OsStr>)]) -> (Report, String) {
        let directory = tempfile::tempdir().unwrap();
        let mut command = self.0.command("conformance");
        // Put the suite's own Node.js first on `PATH`.
        let programs = Path::new(command.get_program()).parent().unwrap().to_owned();
        let others = env::var_os("PATH").unwrap_or_default();
        let path = env::join_paths([programs].into_iter().chain(env::split_paths(&others))).unwrap();
        for (name, value) in variables {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        command.env("PATH", path);
        command.args(arguments).arg("--output-dir").arg(directory.path());
        let output = run_with_timeout(&mut command, TIMEOUT).unwrap();
        let text = [output.stdout, output.stderr].map(|text| String::from_utf8_lossy(&text).into_owned());
        let prefix = if arguments[0] == "server" { "server-" } else { "" };
        let report =
            fs::read_dir(directory.path()).unwrap().map(|entry| read(&entry.unwrap().path(), prefix));
        (report.collect(), text.concat())
    }
}

/// Reads a scenario's name and results from its directory.
fn read(directory: &Path, prefix: &str) -> (String, Scenario) {
    let name = directory.file_name().unwrap().to_str().unwrap();
    let scenario = name[..name.len() - TIME_LENGTH].strip_prefix(prefix).unwrap();
    let checks = serde_json::from_slice(&fs::read(directory.join("checks.json")).unwrap()).unwrap();
    (scenario.to_owned(), Scenario::from_checks(checks))
}

impl Scenario {
    /// A check that ran several times passes only if every run passed.
    fn from_checks(checks: Vec<Value>) -> Self {
        let mut scenario = Self::default();
        for check in checks {
            let name = format!("{} ({})", check["id"].as_str().unwrap(), check["name"].as_str().unwrap());
            match check["status"].as_str().unwrap() {
                "SUCCESS" => {
                    scenario.passed.insert(name);
                }
                "FAILURE" | "WARNING" => {
                    let reason = check["errorMessage"].as_str().unwrap_or("no reason given");
                    scenario.failed.insert(name, reason.to_owned());
                }
                _ => {} // Informational or not applicable.
            }
        }
        scenario.passed.retain(|name| !scenario.failed.contains_key(name));
        scenario
    }

    /// Returns whether at least one check passed and none failed.
    pub fn passes(&self) -> bool {
        self.failed.is_empty() && !self.passed.is_empty()
    }
}

/// Lists the checks that pass directly but not through the gateway, with the reason for each.
pub fn regressions(direct: &Report, through: &Report) -> Vec<String> {
    let nothing = Scenario::default();
    let lost = direct.iter().flat_map(|(name, direct)| {
        let through = through.get(name).unwrap_or(&nothing);
        direct.passed.difference(&through.passed).map(move |check| {
            let reason = through.failed.get(check).map_or("the check did not run", String::as_str);
            format!("{name}: {check}: {reason}")
        })
    });
    lost.collect()
}
