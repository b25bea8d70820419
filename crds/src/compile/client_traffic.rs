//! Compiles ClientTrafficPolicies into request body limits. Client certificate validation is not supported, so a policy
//! that requires it disables its targets.

use std::collections::BTreeMap;

use super::index::{Entry, Index};
use super::targets::{Target, TargetError, Targets};
use crate::load::Loaded;
use crate::problem::{Problem, excerpt};
use crate::resources::{
    CLIENT_CONNECTION_FIELD, CLIENT_FIELDS, ClientConnection, ClientTrafficPolicySpec, GATEWAY_GROUP,
    PolicyTarget, RejectedPolicy,
};
use crate::snapshot::ResourceName;

/// Maximum request body sizes, by Gateway and optional listener name.
#[derive(Debug, Default)]
pub(super) struct BodyLimits {
    by_target: BTreeMap<Target, Option<u64>>,
}

/// Compiles every ClientTrafficPolicy, oldest first. Marks Gateways that require client certificates as disabled in the
/// index.
pub(super) fn compile(index: &mut Index<'_>, problems: &mut Vec<Problem>) -> BodyLimits {
    let mut limits = BodyLimits::default();
    for Entry { loaded, spec } in index.client_policies.oldest_first() {
        if let Some(rejected) = RejectedPolicy::read(loaded.kind, loaded.json()) {
            let expected = "no clientValidation (client certificate validation is not supported, so the Gateway is not opened)";
            problems.push(loaded.problem("spec.tls.clientValidation", "", expected));
            index.disable_targets(&loaded.name.namespace, &rejected);
        }
        let ClientTrafficPolicySpec { target_ref, target_refs, target_selectors, connection } = spec;
        let targets = Targets { target_ref: target_ref.as_ref(), target_refs, selectors: target_selectors };
        report_unsupported(loaded, problems);
        let bytes = connection.as_ref().and_then(|connection| max_body_bytes(loaded, connection, problems));
        for (field, target) in targets.all(index, loaded) {
            match resolve_target(index, loaded, &target) {
                Ok(target) if limits.by_target.contains_key(&target) => {
                    let expected = "a target without another ClientTrafficPolicy (the older policy applies)";
                    problems.push(loaded.problem(&field, "", expected));
                }
                Ok(target) => _ = limits.by_target.insert(target, bytes),
                Err((part, expected)) => {
                    problems.push(loaded.problem(&format!("{field}{part}"), excerpt(&target.name), expected));
                }
            }
        }
        if targets.is_empty() {
            problems.push(loaded.problem("spec.targetRefs", "none", "at least one target"));
        }
    }
    limits
}

impl BodyLimits {
    /// The limit from the listener's policy, or else from its Gateway's policy.
    pub(super) fn for_listener(&self, gateway: &ResourceName, listener: &str) -> Option<u64> {
        let own = self.by_target.get(&Target::Gateway(gateway.clone(), Some(listener.to_owned())));
        own.or_else(|| self.by_target.get(&Target::Gateway(gateway.clone(), None))).copied().flatten()
    }
}

fn resolve_target(index: &Index<'_>, loaded: &Loaded, target: &PolicyTarget) -> Result<Target, TargetError> {
    if !target.is_gateway() {
        return Err((".kind", format!("a Gateway of group {GATEWAY_GROUP}")));
    }
    let target = Target::resolve(index, loaded, target)?;
    if let Target::Gateway(name, Some(listener)) = &target
        && !index.has_listener(name, listener)
    {
        return Err((".sectionName", format!("the name of a listener of {name}")));
    }
    Ok(target)
}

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
    let expected = "only connection.bufferLimit (other settings of this policy are not supported)";
    for (path, object, supported) in [
        ("spec", spec, &CLIENT_FIELDS[..]),
        ("spec.connection", &spec["connection"], &[CLIENT_CONNECTION_FIELD]),
    ] {
        let fields = object.as_object().into_iter().flatten();
        for (field, _) in
            fields.filter(|(field, value)| !value.is_null() && !supported.contains(&field.as_str()))
        {
            problems.push(loaded.not_honoured(&format!("{path}.{field}"), expected));
        }
    }
}
