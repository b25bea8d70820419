//! Converts the arguments of `tollgate run` to the settings of the node's components.

use http::HeaderMap;
use tollgate_history::HistorySetup;
use tollgate_kubernetes::{JoinSettings, Options};
use tollgate_ledger::export::Export;
use tollgate_ledger::spikes::SpikeRule;
use tollgate_ledger::webhook::{Secrets, Webhook};
use tollgate_upstream::outbound::JsonEndpoint;

use super::{HistoryArgs, Run, Switch};

impl Run {
    pub(crate) fn history_setup(&self) -> Result<HistorySetup, String> {
        let destination = self.history.ledger_export.as_deref().filter(|destination| !destination.is_empty());
        let export = destination.map(Export::open).transpose();
        Ok(HistorySetup {
            export: export.map_err(|error| format!("--ledger-export: {error}"))?,
            webhook: webhook(&self.history)?,
            spike_rule: self
                .history
                .spend_alert_factor
                .map(|factor| SpikeRule { factor, min_nano_usd: self.history.spend_alert_min.max(1) }),
            data: self.data()?,
            is_learner: self.learner,
            logs: self.logs.setup(),
        })
    }

    pub(crate) fn kubernetes_options(&self) -> Options {
        let arguments = &self.in_kubernetes;
        Options {
            is_enabled: self.kubernetes.map(|switch| switch == Switch::On),
            controller: self.controller_name.clone(),
            kubernetes_cluster: arguments.kubernetes_cluster.clone(),
            platform_namespaces: arguments.platform_namespaces(),
            gateway_service: arguments.gateway_service.clone(),
            service_per_gateway: arguments.service_options(),
            pod: arguments.pod.clone(),
        }
    }

    pub(crate) fn join_settings(&self) -> JoinSettings<'_> {
        let is_bootstrap_node = self.founder.as_ref().is_some_and(|name| *name == self.node());
        JoinSettings { is_bootstrap_node, join: &self.join, own_address: self.cluster }
    }
}

fn webhook(args: &HistoryArgs) -> Result<Option<Webhook>, String> {
    let HistoryArgs {
        budget_webhook, budget_webhook_secret: secret, budget_webhook_secret_file: file, ..
    } = args;
    let Some(url) = budget_webhook.as_deref().filter(|url| !url.is_empty()) else { return Ok(None) };
    let endpoint =
        JsonEndpoint::new(url, HeaderMap::new()).map_err(|error| format!("--budget-webhook: {error}"))?;
    let secrets = file.clone().map(Secrets::File).or_else(|| secret.clone().map(Secrets::Text));
    Webhook::new(endpoint, secrets)
        .map(Some)
        .map_err(|error| format!("the secret of --budget-webhook: {error}"))
}
