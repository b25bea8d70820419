//! The checks of `tollgate doctor` that look at a node's flags, at where the voters are, and at the clock.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::json;
use tollgate_admin_types::doctor::Check;
use tollgate_cluster::member::Member;
use tollgate_config::expiry;
use tollgate_crds::{Protocol, Snapshot};
use tollgate_pipeline::state::gateway::Gateway;
use tollgate_runtime::clock::format_duration;

use super::Finding;
use crate::port::AdminPort;
use crate::tls::CertificateFiles;

/// What a node checks about itself, such as how its ports can be reached.
#[derive(Clone)]
pub struct Exposure {
    /// The address of the port for clients.
    pub listen: SocketAddr,
    /// The address of the admin API.
    pub admin: SocketAddr,
    pub has_admin_token: bool,
    pub admin_port: AdminPort,
    /// Why this node's last scheduled import of prices has failed, if it has.
    pub price_import_failure: Arc<Mutex<Option<String>>>,
}

impl Exposure {
    /// Responds to another node's `PeerRequest::Doctor` with this node's findings, as the JSON form of a `Result`.
    pub fn respond(&self, gateway: &Gateway) -> Vec<u8> {
        json!({"Ok": self.findings(gateway)}).to_string().into_bytes()
    }

    /// Checks this node for client listeners without TLS, and for an admin API that lacks authentication or TLS, or
    /// whose certificate expires soon. Also reports a failed import of prices.
    pub(super) fn findings(&self, gateway: &Gateway) -> Vec<Finding> {
        let config = gateway.config.latest();
        let node = &gateway.member.node.member().name;
        let findings = [
            self.check_client_tls(node, &config.snapshot),
            self.check_price_import(node, &gateway.member),
            self.check_admin_auth(node, &config.snapshot),
            self.check_admin_tls(node),
        ];
        findings.into_iter().flatten().collect()
    }

    fn check_client_tls(&self, node: &str, snapshot: &Snapshot) -> Option<Finding> {
        if !is_exposed(self.listen) {
            return None;
        }
        let plain = snapshot.listeners.iter().filter(|listener| listener.protocol == Protocol::Http);
        let names = plain.map(|listener| format!("{}/{}", listener.gateway, listener.name));
        let problem = format!(
            "the node {node} accepts keys and prompts without TLS at {}, on the listeners",
            self.listen.ip()
        );
        let action =
            "Use HTTPS listeners. If a proxy on a private network terminates TLS, ignore this check.";
        Finding::listing(Check::ClientTls, &problem, names, action)
    }

    /// Reports a failed import of prices, but only on the leader.
    fn check_price_import(&self, node: &str, member: &Member) -> Option<Finding> {
        let failure = self.price_import_failure.lock();
        let reason = failure.as_deref()?;
        if !member.node.is_leader() {
            return None;
        }
        let problem = format!("the scheduled import of prices on the node {node} fails: {reason}");
        Some(Finding::new(Check::Prices, problem, "Correct --prices-from, or the source."))
    }

    fn check_admin_auth(&self, node: &str, snapshot: &Snapshot) -> Option<Finding> {
        // `sign_in_issuers` has an entry for every SignIn, valid or not.
        let has_sign_in = !snapshot.sign_in_issuers.is_empty();
        if self.has_admin_token || has_sign_in {
            return None;
        }
        let problem = format!("every local user of the node {node} is an admin");
        Some(Finding::new(Check::AdminAuth, problem, "Set TOLLGATE_ADMIN_TOKEN, or define a SignIn."))
    }

    /// Checks that an exposed admin API has a certificate, and that its certificate does not expire soon.
    fn check_admin_tls(&self, node: &str) -> Option<Finding> {
        let Some(key) = self.admin_port.certificate().map(CertificateFiles::current) else {
            if !is_exposed(self.admin) {
                return None;
            }
            let problem =
                format!("the node {node} accepts admin tokens and sessions without TLS at {}", self.admin);
            return Some(Finding::new(Check::AdminTls, problem, "Set --admin-tls-cert and --admin-tls-key."));
        };

        let expires_soon =
            key.cert.first().and_then(|der| expiry::not_after(der)).is_some_and(expiry::is_soon);
        if !expires_soon {
            return None;
        }
        let problem =
            format!("the admin certificate of the node {node} expires within 14 days, or has expired");
        Some(Finding::new(Check::Certificates, problem, "Replace the files. The node reloads them."))
    }
}

/// Whether other machines can reach this address.
fn is_exposed(address: SocketAddr) -> bool {
    !address.ip().to_canonical().is_loopback()
}

/// Checks that a quorum of the voters has responded, and that the cluster survives the loss of a node or a zone. The
/// nodes in `silent` did not respond.
pub(super) fn quorum(member: &Member, silent: &[u64]) -> Option<Finding> {
    let zones = member.node.replica().with_state(|state| {
        let voters = state.nodes().all().filter(|(id, _)| crate::nodes::is_voter(member, *id));
        voters.map(|(_, known)| (known.member.region.clone(), known.member.zone.clone())).collect::<Vec<_>>()
    });
    let missing = silent.iter().filter(|id| crate::nodes::is_voter(member, **id)).count();
    if missing > 0 && missing * 2 >= zones.len() {
        let problem = format!("{missing} of {} voters did not respond, which leaves no quorum", zones.len());
        return Some(Finding::new(Check::Voters, problem, "Start them, or restore the connection to them."));
    }
    check_voters(&zones)
}

/// Checks that cluster time and this node's clock are right.
pub(super) fn clock(member: &Member) -> Option<Finding> {
    if member.node.needs_time_repair() {
        let ahead = format_duration(Duration::from_secs(member.node.time_ahead().as_secs()));
        let problem =
            format!("cluster time is {ahead} ahead of the clock, so budgets use windows of the future");
        let action = "If the clock is right now, run `tollgate node repair-time`.";
        return Some(Finding::new(Check::Clock, problem, action));
    }
    let correction_ms = tollgate_cluster::clock::correction_ms();
    if correction_ms == 0 {
        return None;
    }
    let error = format_duration(Duration::from_secs(correction_ms.unsigned_abs() / 1_000));
    let problem =
        format!("the clock of the node {} differs from the others by {error}", member.node.member().name);
    Some(Finding::new(Check::Clock, problem, "Synchronize it, for example with NTP."))
}

/// Checks the number of voters and their spread. `zones` has the region and zone of each voter.
fn check_voters(zones: &[(String, String)]) -> Option<Finding> {
    let total = zones.len();
    if total < 3 {
        let problem =
            format!("the cluster has {total} of at least 3 voters, so it stops when one node fails");
        return Some(Finding::new(Check::Voters, problem, "Run three or five nodes without --learner."));
    }

    let mut counts = BTreeMap::new();
    for zone in zones {
        *counts.entry(zone).or_insert(0) += 1;
    }
    // Losing a zone with half of the voters or more leaves no majority.
    let ((region, zone), count) = counts.into_iter().find(|(_, count)| count * 2 >= total)?;

    let names: Vec<&str> =
        [region, zone].into_iter().map(String::as_str).filter(|name| !name.is_empty()).collect();
    let place = if names.is_empty() { "unnamed".to_owned() } else { names.join("/") };
    let problem =
        format!("{count} of {total} voters are in one zone ({place}), so the cluster stops when it fails");
    Some(Finding::new(
        Check::Zones,
        problem,
        "Spread the nodes over three zones, and start each with its --zone.",
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_majority_must_survive_any_zone() {
        let rows = [
            ("ab", Some(Check::Voters)),
            ("aab", Some(Check::Zones)),
            ("aabc", Some(Check::Zones)),
            ("abc", None),
            ("aabbc", None),
        ];
        for (zones, want) in rows {
            let voters: Vec<_> = zones.chars().map(|zone| ("eu".to_owned(), zone.to_string())).collect();
            assert_eq!(check_voters(&voters).map(|finding| finding.check), want, "{zones}");
        }
    }
}
