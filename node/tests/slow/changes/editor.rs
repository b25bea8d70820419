//! The file that `tollgate init` writes, in the real yaml-language-server.

use std::process::Command;

use tollgate_harness::child::Server;
use tollgate_harness::npm::{NPM, Packages};
use tollgate_harness::skip::skip;

#[test]
fn an_editor_completes_and_checks_the_starter_file() {
    let packages = match Packages::prepare(&["yaml-language-server@1.25.0"]) {
        Ok(packages) => packages,
        Err(reason) => return skip(&reason, NPM),
    };
    let directory = tempfile::tempdir().unwrap();
    let tollgate = |arguments: &[&str]| {
        let mut command = Command::new(tollgate_harness::binary());
        command.args(arguments).current_dir(directory.path()).env("OPENAI_API_KEY", "sk-1");
        command
    };
    assert!(tollgate(&["init"]).output().unwrap().status.success());
    assert!(
        tollgate(&["validate", "-f", "."]).output().unwrap().status.success(),
        "the schema is no manifest"
    );

    let examples = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/examples");
    let output = packages.script("yaml_editor.cjs").arg(directory.path()).arg(examples).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    // This fails unless the node mentions the file.
    let node = ["run", "--port", "0", "--admin", "0", "--cluster", "0"];
    Server::start(&mut tollgate(&node), &["tollgate.yaml in this directory is "]);
}
