//! Serves `tollgate doctor`, which checks the cluster against a checklist for production.
//!
//! A *finding* is a failed check, with advice. A *warning* is only mentioned, and fails no check. `nodes` has the
//! checks of each node's flags, the voters and the clock, and `configuration` has those of the resources. `links`
//! probes the network between the nodes.

mod configuration;
mod links;
mod nodes;

use std::collections::BTreeSet;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tollgate_admin_types::Extensible;
use tollgate_admin_types::doctor::{self, Check, Report};
use tollgate_cluster::member::Member;
use tollgate_crds::Snapshot;
use tollgate_history::peer::PeerRequest;

pub use self::configuration::open_routes_with_credentials;
pub use self::links::respond_with_links;
pub use self::nodes::Exposure;
use super::admin_request::AdminRequest;
use super::reply::Json;
use super::revocation::peers;

/// How many names a finding lists.
const MAX_NAMES: usize = 20;

/// A failed check, as nodes report it to each other.
#[derive(Debug, Serialize, Deserialize)]
struct Finding {
    check: Check,
    /// What is wrong.
    problem: String,
    /// What to do about it.
    action: String,
}

/// Handles `/v1/doctor`. Each node checks its own flags, and this node also checks the voters and the resources.
pub(super) async fn report(AdminRequest { admin, .. }: AdminRequest) -> Json<Report> {
    let member = &admin.gateway.member;
    let config = admin.gateway.config.latest();
    let mut others = peers::others(member);
    others.retain(|peer| !member.node.is_stopped_learner(peer.id));
    let queries = others.iter().map(|peer| peers::query::<Vec<Finding>>(member, peer, &PeerRequest::Doctor));
    let (responses, mut all_warnings) = tokio::join!(join_all(queries), links::warnings(member, &others));

    // `exposure` has the checks of this node's own flags.
    let mut findings = admin.exposure.findings(&admin.gateway);
    let mut silent = Vec::new();
    for (peer, response) in others.iter().zip(responses) {
        match response {
            Ok(more) => findings.extend(more),
            Err(error) => {
                // A node of an older version has responded, so it still counts toward the quorum.
                if !matches!(error, peers::ConfirmError::OlderVersion) {
                    silent.push(peer.id);
                }
                let problem = format!("the node {} could not be checked: {error}", peer.member.name);
                let action = "Start or upgrade it. If it is permanently lost, run `tollgate node remove`, or wait for --remove-after.";
                findings.push(Finding::new(Check::Nodes, problem, action));
            }
        }
    }
    findings.extend(nodes::quorum(member, &silent));
    findings.extend(nodes::clock(member));
    findings.extend(configuration::findings(&config));
    findings.sort_by_key(|finding| finding.check);

    let passed = Check::ALL
        .into_iter()
        .filter(|check| !has_failed(&findings, *check))
        .map(Extensible::Known)
        .collect();

    let findings = findings.into_iter().map(|Finding { check, problem, action }| doctor::Finding {
        check: check.into(),
        problem,
        action,
    });
    let checks = Check::ALL.map(Extensible::Known).into();
    let (catalog, price_warning) = super::prices::status(&config.view.resources);
    all_warnings.extend(warnings(member, &config.snapshot, price_warning));
    all_warnings.extend(super::retirements::warnings(&admin).await);
    Json(Report {
        checks,
        passed,
        findings: findings.collect(),
        warnings: all_warnings,
        catalog: Some(catalog),
    })
}

fn has_failed(findings: &[Finding], check: Check) -> bool {
    let has_finding = |check: Check| findings.iter().any(|finding| finding.check == check);
    // The zones are not checked while there is a finding about the voters, so that check has not passed either.
    has_finding(check) || (check == Check::Zones && has_finding(Check::Voters))
}

/// Collects the warnings. `price_warning` is set if the last import of prices has held changes back.
fn warnings(member: &Member, snapshot: &Snapshot, price_warning: Option<String>) -> Vec<String> {
    let mut warnings = snapshot.unmetered_routes();
    warnings.extend(price_warning);
    warnings.extend(super::cluster_keys::warnings(member));
    warnings.extend(snapshot.backends.iter().filter_map(|backend| backend.closed_preset_warning()));
    warnings
}

impl Finding {
    fn new(check: Check, problem: String, action: &str) -> Self {
        Self { check, problem, action: action.to_owned() }
    }

    /// Builds a finding that lists up to `MAX_NAMES` of `names`. Returns `None` if there are no names.
    fn listing(
        check: Check,
        problem: &str,
        names: impl IntoIterator<Item = String>,
        action: &str,
    ) -> Option<Self> {
        let mut distinct = BTreeSet::new();
        for name in names {
            distinct.insert(name);
            if distinct.len() > MAX_NAMES {
                break;
            }
        }
        if distinct.is_empty() {
            return None;
        }

        let mut listed: Vec<&str> = distinct.iter().take(MAX_NAMES).map(String::as_str).collect();
        if distinct.len() > MAX_NAMES {
            listed.push("and more");
        }
        Some(Self::new(check, format!("{problem}: {}", listed.join(", ")), action))
    }
}
