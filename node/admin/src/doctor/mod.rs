//! Checks the cluster against a checklist for production.

mod configuration;
mod nodes;

use std::collections::BTreeSet;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tollgate_admin_types::Extensible;
use tollgate_admin_types::doctor::{self, Check, Report};
use tollgate_pipeline::peer::PeerRequest;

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

pub(super) async fn report(AdminRequest { admin, .. }: AdminRequest) -> Json<Report> {
    let member = &admin.gateway.member;
    let config = admin.gateway.config.latest();
    let others = peers::others(member);
    let responses =
        join_all(others.iter().map(|peer| peers::query::<Vec<Finding>>(member, peer, &PeerRequest::Doctor)))
            .await;
    let mut findings = admin.exposure.findings(&admin.gateway);
    let silent: Vec<u64> = others
        .iter()
        .zip(&responses)
        .filter(|(_, response)| !matches!(response, Ok(_) | Err(peers::ConfirmError::OlderVersion)))
        .map(|(peer, _)| peer.id)
        .collect();
    for (peer, response) in others.iter().zip(responses) {
        findings.extend(response.unwrap_or_else(|error| {
            let problem = format!("the node {} could not be checked: {error}", peer.member.name);
            vec![Finding::new(
                Check::Nodes,
                problem,
                "Start or upgrade it. If it is permanently lost, run `tollgate node remove`.",
            )]
        }));
    }
    findings.extend(nodes::quorum(member, &silent));
    findings.extend(configuration::findings(&config));
    findings.sort_by_key(|finding| finding.check);
    // Too few voters cannot be spread over zones.
    let has_failed = |check| {
        findings.iter().any(|one| one.check == check || (one.check, check) == (Check::Voters, Check::Zones))
    };
    let passed = Check::ALL.into_iter().filter(|check| !has_failed(*check));
    let passed = passed.map(Extensible::Known).collect();
    let findings = findings.into_iter().map(|Finding { check, problem, action }| doctor::Finding {
        check: check.into(),
        problem,
        action,
    });
    Json(Report { checks: Check::ALL.map(Extensible::Known).into(), passed, findings: findings.collect() })
}

impl Finding {
    fn new(check: Check, problem: String, action: &str) -> Self {
        Self { check, problem, action: action.to_owned() }
    }

    /// A finding about the first of `names`, or `None` if there are none.
    fn listing(
        check: Check,
        problem: &str,
        names: impl IntoIterator<Item = String>,
        action: &str,
    ) -> Option<Self> {
        let mut distinct = BTreeSet::new();
        let has_more = names.into_iter().any(|name| distinct.insert(name) && distinct.len() > MAX_NAMES);
        let names: Vec<String> =
            distinct.into_iter().take(MAX_NAMES).chain(has_more.then(|| "and more".to_owned())).collect();
        (!names.is_empty()).then(|| Self::new(check, format!("{problem}: {}", names.join(", ")), action))
    }
}
