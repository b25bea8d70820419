//! Real servers, clients and a browser against three nodes. `python/mcp_sign_in.py` has the steps.

use std::time::Duration;

use tollgate_harness::child::Server;
use tollgate_harness::npm::{CLAUDE_CODE, NPM, Packages};
use tollgate_harness::ports;
use tollgate_harness::programs::on_path;
use tollgate_harness::python::{Script, Venv};
use tollgate_harness::skip::{PYTHON, skip};

#[test]
fn two_users_keep_their_own_accounts_while_the_leader_is_killed() {
    let prepare = || {
        let web = Packages::prepare(&["oidc-provider@8.8.1", "axe-core@4.14.1"])?;
        Ok((web, Packages::prepare(&[CLAUDE_CODE])?, Venv::prepare("mcp-browser")?, on_path("chromium")?))
    };
    let (web, agent, venv, _) = match prepare() {
        Ok(prepared) => prepared,
        Err::<_, String>(reason) => return skip(&reason, &format!("chromium; {PYTHON}; {NPM}")),
    };
    let url = format!("http://127.0.0.1:{}", ports::reserve());
    let provider = Server::start(web.script("openid_provider.cjs").arg(&url), &["listening on "]);
    let axe = web.file("axe-core/axe.min.js");
    let claude = agent.file(".bin/claude");
    let script = Script {
        name: "mcp_sign_in.py",
        environment: &[
            ("TOLLGATE", env!("CARGO_BIN_EXE_tollgate")),
            ("ISSUER", provider.url(0)),
            ("ADMIN_URL", &url),
            ("AXE", axe.to_str().unwrap()),
            ("CLAUDE", claude.to_str().unwrap()),
        ],
        timeout: Duration::from_mins(10),
    };
    println!("{}", venv.run(&script).unwrap_or_else(|output| panic!("{output}\n{}", provider.output_tail())));
}
