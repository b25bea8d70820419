//! Decides where a node's resources come from: Kubernetes, files, or the environment.

use std::error::Error;
use std::net::SocketAddr;

use tollgate_config::{self as config, Config, ConfigSources, environment};
use tollgate_crds::{Problem, ProblemKind};
use tollgate_kubernetes::{self as kubernetes};
use tollgate_runtime::tasks::Spawner;
use tollgate_telemetry::metrics::Metrics;

use super::ports::bind;
use crate::settings::Run;

/// Starts the Kubernetes watcher if it is enabled, and returns the other sources: files and generated manifests.
pub(super) fn start_sources(
    settings: &Run,
    kubernetes: kubernetes::Setup,
    metrics: &Metrics,
    background: &Spawner,
) -> Result<ConfigSources, Box<dyn Error>> {
    // `start` returns false if the Kubernetes controller is disabled.
    if kubernetes::start(settings.kubernetes_options(), kubernetes, metrics)? {
        // No default routes are generated: nothing is served until it is configured.
        return Ok(ConfigSources {
            files: settings.files(),
            generated: String::new(),
            data: settings.data()?,
        });
    }
    Ok(config_sources(settings, background)?)
}

/// Returns the sources outside Kubernetes. If no file defines routes, this starts the demo model (a local mock
/// provider) and generates routes from the provider keys in the environment.
fn config_sources(settings: &Run, background: &Spawner) -> Result<ConfigSources, String> {
    let files = settings.files();
    let data = settings.data()?;
    if !files.is_empty() && !config::omits_routing(&files) {
        return Ok(ConfigSources { files, generated: String::new(), data });
    }

    let demo = bind("demo model", SocketAddr::from(([127, 0, 0, 1], 0)))?;
    let address = demo.local_addr().map_err(|error| error.to_string())?;
    // The last argument is the shutdown signal, which never comes.
    let served = tollgate_mock_provider::serve(
        demo,
        tollgate_mock_provider::Behaviour::demo(),
        std::future::pending(),
    );
    background.spawn("demo model", async move {
        if let Err(error) = served.await {
            tracing::error!(%error, "the demo model stopped");
        }
    });

    let generated = environment::manifests(&|name| std::env::var(name).ok(), address)
        .map_err(|error| error.to_string())?;
    let providers = if generated.providers.is_empty() {
        "none (no key is set)".to_owned()
    } else {
        generated.providers.join(", ")
    };
    tracing::info!(%providers, demo = environment::DEMO_MODEL, "routes generated from the environment");
    Ok(ConfigSources { files, generated: generated.manifest, data })
}

/// Fails startup if the configuration files have problems and nothing was loaded from them.
pub(super) fn require_usable_config(settings: &Run, config: &Config) -> Result<(), String> {
    let config = config.latest();
    if settings.files().is_empty() {
        return Ok(()); // Stored resources can be fixed through the admin API.
    }
    let is_empty = config.snapshot.backends.is_empty() && config.snapshot.listeners.is_empty();
    // These warnings do not explain why nothing is served.
    let is_advice = |problem: &Problem| {
        problem.resource.starts_with(config::NODE_FILES)
            || problem.kind == ProblemKind::MatchesNothing
            || problem.kind == ProblemKind::BlankField
    };
    if is_empty && !config.problems.iter().all(is_advice) {
        let files: Vec<String> = settings.files().iter().map(|path| path.display().to_string()).collect();
        return Err(format!("no usable configuration in {}; see the problems above", files.join(", ")));
    }
    Ok(())
}
