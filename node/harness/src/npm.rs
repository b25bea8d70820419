//! Packages from npm for the tests, each set in a folder of its own outside the repository.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, iter};

use super::install::{made, place, run};

/// What a test needs that drives them.
pub const NPM: &str = "Node.js (20 or newer) with npm, and its registry or one like it";

/// Agents that more than one test drives.
pub const CLAUDE_CODE: &str = "@anthropic-ai/claude-code@2.1.355";
pub const CODEX: &str = "@openai/codex@0.177.3";

/// Packages that are installed.
pub struct Packages(PathBuf);

impl Packages {
    /// Each as `name@version`. An error says why they can't be had: a reason to skip.
    pub fn prepare(name: &str, packages: &[&str]) -> Result<Self, String> {
        let folder = made(&place("test-packages", name, &packages.join(" "))?, |folder| {
            let mut install = Command::new("npm");
            install.args(["install", "--no-audit", "--no-fund", "--prefix"]).arg(folder).args(packages);
            run(&mut install)
        })?;
        Ok(Self(folder))
    }

    /// A program that one of them brings, not started yet.
    pub fn command(&self, program: &str) -> Command {
        Command::new(self.programs().join(program))
    }

    /// The same with `home` for its home and folder, and no other setting of the user's. Programs of the same packages come
    /// first, such as a Node.js.
    pub fn command_at(&self, home: &Path, program: &str) -> Command {
        let others = env::var_os("PATH").unwrap_or_default();
        let path = env::join_paths(iter::once(self.programs()).chain(env::split_paths(&others)));
        let mut command = self.command(program);
        command.env_clear().current_dir(home).env("HOME", home);
        command.env("PATH", path.expect("no part of a path of folders has a separator"));
        command
    }

    /// Node.js with a script of `tests/javascript`, which may require these packages.
    pub fn script(&self, name: &str) -> Command {
        let mut command = Command::new("node");
        command.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/javascript").join(name));
        command.env("NODE_PATH", self.0.join("node_modules"));
        command
    }

    fn programs(&self) -> PathBuf {
        self.0.join("node_modules/.bin")
    }
}
