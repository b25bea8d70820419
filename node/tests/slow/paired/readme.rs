//! The README's configuration on three nodes serves the official SDKs through a mistyped restart and a lost machine.

use tollgate_harness::MockProvider;
use tollgate_harness::python::Venv;
use tollgate_harness::skip::{PYTHON, skip};

use super::deployment::Deployment;
use crate::readme_application::{Application, readme_configuration, readme_variables};

/// A thousandth of the README's 100 USD, in nano-dollars.
const MAX_FORFEITED: u64 = 100_000_000;

#[tokio::test]
async fn the_sdks_are_served_through_a_mistyped_restart_and_a_lost_machine() {
    let venv = match Venv::prepare("published") {
        Ok(venv) => venv,
        Err(reason) => return skip(&reason, PYTHON),
    };
    let mock_provider = MockProvider::start(&["--strict", "--rate", "200"]).await;
    let variables = readme_variables(&format!("http://{}", mock_provider.address()));
    let variables: Vec<_> = variables.iter().map(|(name, value)| (*name, value.as_str())).collect();
    let deployment = Deployment::start(readme_configuration(), &variables, &[]).await;
    let mut on_second = Application::start(&venv, deployment.nodes[1].client.address);
    on_second.complete_rounds(1).await;
    let mut on_third = Application::start(&venv, deployment.nodes[2].client.address);
    on_third.complete_rounds(1).await;

    deployment.restart_with_typo().await;
    let mut on_first = Application::start(&venv, deployment.nodes[0].client.address);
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
