//! The official conformance suite of MCP. For a server, it is a client; for a client, it plays a server.
//!
//! ```text
//! conformance server --requirements REVISION --url URL --output-dir FOLDER
//!     FOLDER/server-<scenario>-<time>/checks.json    [{"id", "name", "status", "errorMessage"}, …]
//! conformance client --spec-version REVISION --scenario SCENARIO --command COMMAND --output-dir FOLDER
//!     FOLDER/<scenario>-<time>/checks.json
//! ```
//!
//! `python/mcp_server.py` and `python/mcp_drive.py` do what the scenarios ask for, so all of them pass directly. What a gateway
//! in between spoils, [`worse_than`] lists.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{env, fs};

use serde_json::Value;

use super::install::finish;
use super::npm::Packages;

/// The first suite that knows 2026-07-28, and the Node.js that it needs.
const PACKAGES: [&str; 2] = ["@modelcontextprotocol/conformance@0.2.0-alpha.12", "node@22.23.3"];
/// A list takes seconds, but each scenario that gets no answer half a minute.
const TIMEOUT: Duration = Duration::from_mins(10);
/// What ends the name of a scenario's folder: `-2026-07-28T12-34-56-789Z`.
const TIME_LENGTH: usize = 25;

/// The suite, installed.
pub struct Suite(Packages);

/// What came of the checks of one scenario.
#[derive(Debug, Default)]
pub struct Scenario {
    pub passed: BTreeSet<String>,
    /// With the reason of each.
    pub failed: BTreeMap<String, String>,
}

/// Each scenario by its name.
pub type Report = BTreeMap<String, Scenario>;

impl Suite {
    /// An error says why it can't be had: a reason to skip.
    pub fn prepare() -> Result<Self, String> {
        Packages::prepare("mcp-conformance", &PACKAGES).map(Self)
    }

    /// Runs a revision's list against the server at `url`: what it demands, and extensions.
    pub fn serve(&self, revision: &str, url: &str) -> Report {
        let (report, text) = self.run(&["server", "--requirements", revision, "--url", url], &[]);
        assert!(!report.is_empty(), "no results:\n{text}");
        report
    }

    /// Runs one scenario with a client that takes the server's URL as its last argument.
    pub fn drive(&self, revision: &str, scenario: &str, client: &Command) -> Scenario {
        let words = [client.get_program()].into_iter().chain(client.get_args());
        let command = words.map(|word| word.to_str().unwrap()).collect::<Vec<_>>().join(" ");
        let arguments = ["client", "--spec-version", revision, "--scenario", scenario, "--command", &command];
        let variables: Vec<_> = client.get_envs().filter_map(|(name, value)| Some((name, value?))).collect();
        let (mut report, text) = self.run(&arguments, &variables);
        report.remove(scenario).unwrap_or_else(|| panic!("no result:\n{text}"))
    }

    /// Runs it to its end. The second is what it wrote.
    fn run(&self, arguments: &[&str], variables: &[(&OsStr, &OsStr)]) -> (Report, String) {
        let folder = tempfile::tempdir().unwrap();
        let mut command = self.0.command("conformance");
        // Its own Node.js comes first.
        let programs = Path::new(command.get_program()).parent().unwrap().to_owned();
        let others = env::var_os("PATH").unwrap_or_default();
        let path = env::join_paths([programs].into_iter().chain(env::split_paths(&others))).unwrap();
        command.envs(variables.iter().copied()).env("PATH", path);
        command.args(arguments).arg("--output-dir").arg(folder.path());
        let output = finish(&mut command, TIMEOUT).unwrap();
        let text = [output.stdout, output.stderr].map(|text| String::from_utf8_lossy(&text).into_owned());
        let prefix = if arguments[0] == "server" { "server-" } else { "" };
        let report = fs::read_dir(folder.path()).unwrap().map(|entry| read(&entry.unwrap().path(), prefix));
        (report.collect(), text.concat())
    }
}

/// The scenario whose results are in a folder.
fn read(folder: &Path, prefix: &str) -> (String, Scenario) {
    let name = folder.file_name().unwrap().to_str().unwrap();
    let scenario = name[..name.len() - TIME_LENGTH].strip_prefix(prefix).unwrap();
    let checks = serde_json::from_slice(&fs::read(folder.join("checks.json")).unwrap()).unwrap();
    (scenario.to_owned(), Scenario::of(checks))
}

impl Scenario {
    /// A check that was made several times has passed if it always has.
    fn of(checks: Vec<Value>) -> Self {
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
                _ => {} // Only information, or not applicable.
            }
        }
        scenario.passed.retain(|name| !scenario.failed.contains_key(name));
        scenario
    }

    /// Whether all that could be checked is as it should be.
    pub fn passes(&self) -> bool {
        self.failed.is_empty() && !self.passed.is_empty()
    }
}

/// Each check that passes directly and not through what was put in front, with the reason.
pub fn worse_than(direct: &Report, through: &Report) -> Vec<String> {
    let nothing = Scenario::default();
    let lost = direct.iter().flat_map(|(name, direct)| {
        let through = through.get(name).unwrap_or(&nothing);
        direct.passed.difference(&through.passed).map(move |check| {
            let reason = through.failed.get(check).map_or("it could not be checked", String::as_str);
            format!("{name}: {check}: {reason}")
        })
    });
    lost.collect()
}
