//! The console and `tollgate login` in Chromium, with a real OpenID provider and three nodes.

use std::time::Duration;

use tollgate_harness::child::Server;
use tollgate_harness::npm::{NPM, Packages};
use tollgate_harness::ports;
use tollgate_harness::programs::on_path;
use tollgate_harness::python::{Script, Venv};
use tollgate_harness::skip::{PYTHON, skip};

#[test]
fn each_role_does_its_work_in_the_console() {
    let prepare = || {
        Ok((
            on_path("chromium")?,
            Packages::prepare(&["oidc-provider@8.8.1", "axe-core@4.14.1"])?,
            Venv::prepare("observed")?,
        ))
    };
    let (_, packages, venv) = match prepare() {
        Ok(prepared) => prepared,
        Err::<_, String>(reason) => {
            return skip(&reason, &format!("chromium; {PYTHON}; {NPM}"));
        }
    };
    let url = format!("http://127.0.0.1:{}", ports::reserve());
    let provider = Server::start(packages.script("openid_provider.cjs").arg(&url), &["listening on "]);
    let axe = packages.file("axe-core/axe.min.js");
    let script = Script {
        name: "teams.py",
        environment: &[
            ("TOLLGATE", env!("CARGO_BIN_EXE_tollgate")),
            ("ISSUER", provider.url(0)),
            ("ADMIN_URL", &url),
            ("AXE", axe.to_str().unwrap()),
        ],
        timeout: Duration::from_mins(10),
    };
    println!("{}", venv.run(&script).unwrap_or_else(|output| panic!("{output}\n{}", provider.output_tail())));
}
