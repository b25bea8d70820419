//! Compiles ClientTrafficPolicies into settings of listeners. A policy's *target* is a Gateway or one of its listeners.
//!
//! Client certificates and client IP detection protect a listener, so they fail closed: if a policy sets one of them
//! and cannot be enforced, its targets are disabled instead of served without it.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::client_validation::Reader;
use super::index::{Entry, Index};
use super::networks;
use super::targets::{Target, TargetError, Targets};
use crate::load::Loaded;
use crate::problem::{Expected, Problem, excerpt};
use crate::resources::{
    CLIENT_CONNECTION_FIELD, CLIENT_FIELDS, ClientConnection, ClientIpDetection, ClientTrafficPolicySpec,
    CustomHeader, ForwardedFor, GATEWAY_GROUP, PolicyTarget, RejectedPolicy,
};
use crate::snapshot::{AddressDetection, ClientValidation, EarlyHeaders, Listener, Protocol};

/// The compiled policies, by Gateway and optional listener name.
#[derive(Debug, Default)]
pub(super) struct ClientPolicies {
    by_target: BTreeMap<Target, ClientSettings>,
}

/// What one policy sets on a listener.
#[derive(Clone, Debug)]
struct ClientSettings {
    max_body_bytes: Option<u64>,
    address_detection: Option<AddressDetection>,
    health_path: Option<String>,
    /// The changes of `headers.earlyRequestHeaders`.
    early_headers: Option<Arc<EarlyHeaders>>,
    /// How client certificates are checked.
    validation: Option<Arc<ClientValidation>>,
}

/// Compiles every ClientTrafficPolicy, oldest first. Marks the targets of unenforceable policies as disabled in the
/// index.
pub(super) fn compile(index: &mut Index<'_>, problems: &mut Vec<Problem>) -> ClientPolicies {
    let mut policies = ClientPolicies::default();
    for policy @ Entry { loaded, spec } in index.client_policies.oldest_first() {
        let ClientTrafficPolicySpec { target_ref, target_refs, target_selectors, .. } = spec;
        let targets = Targets { target_ref: target_ref.as_ref(), target_refs, selectors: target_selectors };
        report_unsupported(loaded, problems);
        let Some(settings) = read(index, policy, problems) else {
            disable_targets(index, loaded);
            continue;
        };
        for (field, reference) in targets.all(index, loaded) {
            let resolved = resolve_target(index, loaded, &reference)
                .and_then(|target| settings.check_protocol(index, target));
            let target = match resolved {
                Ok(target) => target,
                // `part` is the invalid field within the reference, such as `.name`.
                Err((part, expected)) => {
                    problems.push(loaded.problem(
                        &format!("{field}{part}"),
                        excerpt(&reference.name),
                        expected,
                    ));
                    disable_targets(index, loaded);
                    continue;
                }
            };
            let Some(older) = policies.by_target.get(&target) else {
                policies.by_target.insert(target, settings.clone());
                continue;
            };
            // The older policy wins. If only this one requires client certificates, the target must not stay open.
            if settings.validation.is_some() && older.validation.is_none() {
                disable_targets(index, loaded);
            }
            let expected = Expected::without_another("ClientTrafficPolicy");
            problems.push(loaded.problem(&field, "", expected));
        }
        if targets.is_empty() {
            problems.push(loaded.problem("spec.targetRefs", "none", "at least one target"));
        }
    }
    policies
}

impl ClientPolicies {
    /// Gives a listener the settings of its own policy, or else those of its Gateway's policy.
    pub(super) fn apply(&self, listener: &mut Listener) {
        let find = |section| self.by_target.get(&Target::Gateway(listener.gateway.clone(), section));
        let own = find(Some(listener.name.clone()));
        let of_gateway = find(None);
        let Some(settings) = own.or(of_gateway) else { return };
        let ClientSettings { max_body_bytes, address_detection, health_path, early_headers, validation } =
            settings.clone();
        // The listener's policy replaces the Gateway's, with one exception: if it does not validate client
        // certificates, the Gateway's validation still applies.
        let validation = validation.or_else(|| of_gateway?.validation.clone());
        if listener.protocol == Protocol::Https && validation.is_some() {
            listener.client_validation = validation;
        }
        listener.max_body_bytes = max_body_bytes;
        listener.address_detection = address_detection;
        listener.health_path = health_path;
        listener.early_headers = early_headers;
    }
}

impl ClientSettings {
    /// Rejects a target without an HTTPS listener if the policy validates client certificates, because that target
    /// would serve all clients.
    fn check_protocol(&self, index: &Index<'_>, target: Target) -> Result<Target, TargetError> {
        let Target::Gateway(name, section) = &target else { return Ok(target) };
        let mut listeners = index.gateways.find(name).into_iter().flat_map(|gateway| &gateway.spec.listeners);
        let has_tls = listeners
            .any(|one| one.protocol == "HTTPS" && section.as_deref().is_none_or(|name| name == &*one.name));
        if has_tls || self.validation.is_none() {
            return Ok(target);
        }
        Err((".name", "a target with an HTTPS listener, which client certificates need".to_owned().into()))
    }
}

/// Disables the targets of a policy that cannot be enforced, if it sets client certificates or client IP detection. For
/// any other policy, `RejectedPolicy::read` returns `None` and the targets stay open.
fn disable_targets(index: &mut Index<'_>, loaded: &Loaded) {
    if let Some(rejected) = RejectedPolicy::read(loaded.kind, loaded.json()) {
        index.disable_targets(loaded, &rejected);
    }
}

/// Returns `None` if the policy cannot be enforced.
fn read(
    index: &Index<'_>,
    Entry { loaded, spec }: Entry<'_, ClientTrafficPolicySpec>,
    problems: &mut Vec<Problem>,
) -> Option<ClientSettings> {
    let ClientTrafficPolicySpec {
        target_ref: _,
        target_refs: _,
        target_selectors: _,
        connection,
        client_ip_detection,
        tls,
        health_check,
    } = spec;
    let path = "spec.tls.clientValidation".to_owned();
    let validation = tls.as_ref().and_then(|tls| tls.client_validation.as_ref());
    // `caCertificateRefs` outside `clientValidation` shows that client certificates were meant to be required.
    if validation.is_none() && RejectedPolicy::names_client_ca(&loaded.json()["spec"]) {
        let expected = "this field around caCertificateRefs (without it, the targets are disabled)";
        problems.push(loaded.problem(&path, "none", expected));
        return None;
    }
    let validation = match validation {
        Some(spec) => Some(Reader { index, loaded, path, problems }.read_policy(spec).ok()?),
        None => None,
    };
    let address_detection = match client_ip_detection {
        Some(spec) => Some(address_detection(loaded, spec, problems)?),
        None => None,
    };
    Some(ClientSettings {
        max_body_bytes: connection
            .as_ref()
            .and_then(|connection| max_body_bytes(loaded, connection, problems)),
        address_detection,
        health_path: health_check.as_ref().map(|check| check.path.clone()),
        early_headers: super::early_headers::compile(loaded, problems).map(Arc::new),
        validation,
    })
}

/// Compiles how the client's IP address is found. Returns `None` if a trusted range is invalid.
fn address_detection(
    loaded: &Loaded,
    ClientIpDetection { x_forwarded_for, custom_header }: &ClientIpDetection,
    problems: &mut Vec<Problem>,
) -> Option<AddressDetection> {
    if let Some(CustomHeader { name, fail_closed }) = custom_header {
        let name = name.parse().expect("the schema allows only valid header names");
        return Some(AddressDetection::Header { name, is_required: *fail_closed });
    }
    match x_forwarded_for {
        Some(ForwardedFor { trusted_cidrs: Some(ranges), .. }) => {
            let field = "spec.clientIPDetection.xForwardedFor.trustedCIDRs";
            networks::read(loaded, field, ranges, problems).map(AddressDetection::Proxies)
        }
        Some(ForwardedFor { num_trusted_hops: Some(hops), .. }) => {
            Some(AddressDetection::Hops(*hops as usize))
        }
        // With no trusted proxies, the client's address is that of the socket.
        Some(_) | None => Some(AddressDetection::Hops(0)),
    }
}

fn resolve_target(index: &Index<'_>, loaded: &Loaded, target: &PolicyTarget) -> Result<Target, TargetError> {
    if !target.is_gateway() {
        return Err((".kind", format!("a Gateway of group {GATEWAY_GROUP}").into()));
    }
    let target = Target::resolve(index, loaded, target)?;
    if let Target::Gateway(name, Some(listener)) = &target
        && !index.has_listener(name, listener)
    {
        return Err((".sectionName", format!("the name of a listener of {name}").into()));
    }
    Ok(target)
}

/// Reads `bufferLimit` as the max size of a request body. Returns `None` if it is unset or invalid.
fn max_body_bytes(
    loaded: &Loaded,
    connection: &ClientConnection,
    problems: &mut Vec<Problem>,
) -> Option<u64> {
    let ClientConnection { buffer_limit } = connection;
    let limit = buffer_limit.as_ref()?;
    let bytes = limit.bytes().filter(|bytes| *bytes > 0);
    if bytes.is_none() {
        let expected = "a size greater than 0, such as 50Mi";
        problems.push(loaded.problem("spec.connection.bufferLimit", excerpt(limit), expected));
    }
    bytes
}

/// Reports every field that is set but not supported.
fn report_unsupported(loaded: &Loaded, problems: &mut Vec<Problem>) {
    let spec = &loaded.json()["spec"];
    let expected = "only connection.bufferLimit, clientIPDetection, headers.earlyRequestHeaders, tls.clientValidation and healthCheck (other settings of this policy are not supported)";
    for (path, object, supported) in [
        ("spec", spec, &CLIENT_FIELDS[..]),
        ("spec.connection", &spec["connection"], &[CLIENT_CONNECTION_FIELD]),
        ("spec.headers", &spec["headers"], &["earlyRequestHeaders"]),
        ("spec.tls", &spec["tls"], &["clientValidation"]),
    ] {
        for (field, value) in object.as_object().into_iter().flatten() {
            if !value.is_null() && !supported.contains(&field.as_str()) {
                problems.push(loaded.ignored(&format!("{path}.{field}"), expected));
            }
        }
    }
}
