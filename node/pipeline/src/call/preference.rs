//! Converts a call into the inputs of health tracking and load balancing, whose crates do not know `Call`.
//!
//! Health tracking gets a [`Request`]: who calls which model, and which *class* of requests has a comparable latency.
//! Load balancing gets a [`Preference`], by which it chooses among the addresses of one backend.

use std::borrow::Cow;

use http::header;
use tollgate_crds::{Algorithm, Candidate, HashKey};
use tollgate_routing::health::{Request, RequestClass};
use tollgate_routing::stable_hash;
use tollgate_upstream::selection::Preference;

use super::Call;
use super::kind::Kind;
use super::plan::Plan;
use crate::state::limits::separate_tier;

/// The name under which a backend's health and pauses are recorded for the call. It is the model's name at the backend,
/// with the service tier if that has limits of its own. Token counting and the Realtime API have fixed names.
pub(crate) fn health_name<'a>(plan: &Plan, call: &'a Call, candidate: &'a Candidate) -> Cow<'a, str> {
    if let Some(name) = call.kind.health_name() {
        return Cow::Borrowed(name);
    }
    let model = candidate.model(call.model.name());
    match separate_tier(plan.terms) {
        Some(tier) => Cow::Owned(format!("{model} ({tier})")),
        None => model,
    }
}

/// The call as the health model sees it. `model` is its [`health_name`].
pub(crate) fn health_request<'a>(plan: &Plan, call: &Call, model: &'a str) -> Request<'a> {
    let is_model_call = matches!(call.kind, Kind::Model(endpoint) if !endpoint.only_counts());
    let is_timed = is_model_call && !plan.rule.balancing.ignores_latency;
    Request {
        caller: plan.caller.id(),
        model,
        class: is_timed.then(|| class(call)),
        draw: plan.affinity.session.unwrap_or(plan.draw),
        may_probe: is_model_call || call.kind == Kind::Http,
    }
}

/// What the call prefers among a backend's addresses. `failed` has those at which it has just failed.
pub(crate) fn of<'a>(plan: &'a Plan, call: &Call, model: &'a str, failed: &'a [u32]) -> Preference<'a> {
    let algorithm = &plan.rule.balancing.algorithm;
    let hash = match algorithm {
        Algorithm::Conversation => plan.affinity.session,
        Algorithm::ConsistentHash(key) => hash(key, call),
        Algorithm::LeastRequest | Algorithm::RoundRobin | Algorithm::Random => None,
    };
    Preference { request: health_request(plan, call, model), algorithm, hash, failed }
}

/// The call's latency class. Calls in one class need similar work before their first output, so their latencies can be
/// compared.
fn class(Call { kind, peek, body, .. }: &Call) -> RequestClass {
    // A response that is not streamed arrives only when all of it has been generated, so its length matters. Output
    // caps are grouped by powers of 4: 256 to 1,023 tokens form one group, 1,024 to 4,095 the next.
    let output_cap = if peek.stream { None } else { peek.output_cap };
    let length_group = output_cap.and_then(|cap| cap.checked_ilog(4));
    let numbers = [
        kind.endpoint().map_or(0, |endpoint| endpoint as u32),
        peek.stream.into(),
        peek.background.into(),
        peek.reasoning,
        length_group.unwrap_or(u32::MAX),
    ];
    // A cheaper service tier may be much slower.
    let bytes = numbers.into_iter().flat_map(u32::to_le_bytes).chain(peek.terms.tier.as_str().bytes());
    RequestClass::new(stable_hash(bytes), body.len())
}

/// Hashes the part of the call that a consistent-hash policy names. Returns `None` if the call lacks that part.
fn hash(key: &HashKey, Call { headers, uri, remote, .. }: &Call) -> Option<u32> {
    let of_text = |text: &str| stable_hash(text.bytes());
    let combine = |one: u32, other: u32| one.rotate_left(5) ^ other;
    match key {
        HashKey::SourceIp => Some(of_text(&remote.address.to_string())),
        HashKey::Headers(names) => {
            let values = names.iter().flat_map(|name| headers.get_all(name));
            values.map(|value| stable_hash(value.as_bytes().iter().copied())).reduce(combine)
        }
        HashKey::Cookie(name) => {
            let lines = headers.get_all(header::COOKIE).iter().filter_map(|line| line.to_str().ok());
            let mut cookies =
                lines.flat_map(|line| line.split(';')).filter_map(|pair| pair.trim().split_once('='));
            cookies.find(|(found, _)| found == name).map(|(_, value)| of_text(value))
        }
        HashKey::QueryParams(names) => {
            let parameters = form_urlencoded::parse(uri.query()?.as_bytes());
            let value_of = |name: &String| parameters.clone().find(|(found, _)| found == name);
            names.iter().filter_map(value_of).map(|(_, value)| of_text(&value)).reduce(combine)
        }
    }
}
