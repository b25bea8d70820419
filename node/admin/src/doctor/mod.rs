//! Checks the cluster against a checklist for production.

mod configuration;
mod nodes;

use std::collections::BTreeSet;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tollgate_admin_types::Extensible;
use tollgate_admin_types::doctor::{self, Check, Report};
use tollgate_pipeline::state::peer::PeerRequest;

pub use self::configuration::open_routes_with_credentials;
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
    let responses =
        join_all(others.iter().map(|peer| peers::query::<Vec<Finding>>(member, peer, &PeerRequest::Doctor)))
            .await;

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

    let has_finding = |check| findings.iter().any(|finding| finding.check == check);
    // Too few voters cannot be spread over zones.
    let has_failed = |check| has_finding(check) || (check == Check::Zones && has_finding(Check::Voters));
    let passed = Check::ALL.into_iter().filter(|check| !has_failed(*check)).map(Extensible::Known).collect();

    let findings = findings.into_iter().map(|Finding { check, problem, action }| doctor::Finding {
        check: check.into(),
        problem,
        action,
    });
    let checks = Check::ALL.map(Extensible::Known).into();
    let (catalog, held_back) = super::prices::status(&config.view.resources);
    let mut warnings = config.snapshot.unmetered_routes();
    warnings.extend(held_back);
    warnings.extend(super::cluster_keys::warnings(member));
    warnings.extend(config.snapshot.backends.iter().filter_map(|backend| {
        let (preset, day) = backend.closed_preset()?;
        Some(format!("the backend {} uses {preset}, whose service closed on {day}", backend.name))
    }));
    Json(Report { checks, passed, findings: findings.collect(), warnings, catalog: Some(catalog) })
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
