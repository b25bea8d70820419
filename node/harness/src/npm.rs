//! Installs npm packages for tests. Each set gets its own directory outside the repository.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, iter};

use super::install::{cache_path, ensure_installed, newest, run};

/// The requirements to print when a test that uses npm is skipped.
pub const NPM: &str = "Node.js (20 or newer) with npm, and the npm registry or a mirror";

/// Coding agents that several tests use.
pub const CLAUDE_CODE: &str = "@anthropic-ai/claude-code@2.1.355";
pub const CODEX: &str = "@openai/codex@0.177.3";
/// The first conformance suite that supports revision 2026-07-28, the inspector, and the Node.js version that both need.
pub const MCP_TOOLS: [&str; 3] = [
    "@modelcontextprotocol/conformance@0.2.0-alpha.12",
    "@modelcontextprotocol/inspector@2.12.0",
    "node@22.23.3",
];

/// A set of installed packages.
pub struct Packages(PathBuf);

impl Packages {
    /// Installs packages given as `name@version`. An error is a reason to skip the test.
    pub fn prepare(packages: &[&str]) -> Result<Self, String> {
        let mut key = packages.join(" ");
        // With `@latest`, the cache key includes `newest()`, so that a new value installs the packages again.
        if key.contains("@latest") {
            key.extend(newest());
        }
        let directory = ensure_installed(&cache_path("test-packages", "npm", &key)?, |directory| {
            let mut install = Command::new("npm");
            install.args(["install", "--no-audit", "--no-fund", "--prefix"]).arg(directory).args(packages);
            run(&mut install)
        })?;
        Ok(Self(directory))
    }

    /// Returns the command for a program from these packages.
    pub fn command(&self, program: &str) -> Command {
        let mut command = Command::new(self.programs().join(program));
        command.env("NODE_COMPILE_CACHE", self.0.join("bytecode"));
        command
    }

    /// Like `command`, with `home` as the home and working directory and an otherwise clean environment. Programs from
    /// these packages, such as Node.js, come first on `PATH`.
    pub fn command_at(&self, home: &Path, program: &str) -> Command {
        let others = env::var_os("PATH").unwrap_or_default();
        let path = env::join_paths(iter::once(self.programs()).chain(env::split_paths(&others)));
        let mut command = self.command(program);
        command.env_clear().current_dir(home).env("HOME", home);
        command.env("NODE_COMPILE_CACHE", self.0.join("bytecode"));
        command.env("PATH", path.expect("no PATH entry contains a separator"));
        command
    }

    /// Returns the Node.js command for a script in `tests/javascript`, which can `require` these packages.
    pub fn script(&self, name: &str) -> Command {
        let mut command = Command::new("node");
        command.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/javascript").join(name));
        command.env("NODE_PATH", self.0.join("node_modules"));
        command
    }

    /// The path of a package's file, given as `package/file`.
    pub fn file(&self, name: &str) -> PathBuf {
        self.0.join("node_modules").join(name)
    }

    /// Copies an ES module from `tests/javascript` to `home`, where it can import these packages.
    pub fn place_module(&self, name: &str, home: &Path) {
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/javascript").join(name);
        std::fs::copy(source, home.join(name)).unwrap();
        std::os::unix::fs::symlink(self.0.join("node_modules"), home.join("node_modules")).unwrap();
    }

    fn programs(&self) -> PathBuf {
        self.0.join("node_modules/.bin")
    }
}
