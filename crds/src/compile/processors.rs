//! Compiles EnvoyExtensionPolicies into external processors. An extension may be a security check, so a policy that
//! cannot be fully applied disables its targets.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use http::StatusCode;
use serde_json::Value;

use super::endpoints::UpstreamResolver;
use super::index::{Entry, Index};
use super::security::{self, ext_auth};
use super::targets::{Target, Targets};
use crate::load::Loaded;
use crate::problem::{Expected, FieldError, Problem, excerpt};
use crate::resources::{
    DirectionSpec, ExtensionPolicySpec, GENERATED_POLICY_PREFIX, GatewayDuration, ProcessingModeSpec,
    ProcessorSpec, Protection, RejectedPolicy,
};
use crate::snapshot::{
    Access, Backend, BodyMode, DirectionMode, Listener, ProcessingMode, Processor, ProcessorPolicy,
    ProcessorTable, Rule,
};

/// Envoy's default.
const DEFAULT_MESSAGE_TIMEOUT: Duration = Duration::from_millis(200);

const POLICY_FIELDS: [&str; 4] = ["targetRef", "targetRefs", "targetSelectors", "extProc"];
const PROCESSOR_FIELDS: [&str; 7] = [
    "backendRef",
    "backendRefs",
    "backendSettings",
    "messageTimeout",
    "failOpen",
    "statusOnError",
    "processingMode",
];
const MODE_FIELDS: [&str; 3] = ["request", "response", "allowModeOverride"];

/// The valid policies, by target.
#[derive(Default)]
pub(super) struct ProcessorPolicies(BTreeMap<Target, Arc<ProcessorPolicy>>);

/// Compiles every policy, oldest first. Marks the targets of the invalid ones as disabled in the index.
pub(super) fn compile(index: &mut Index<'_>, problems: &mut Vec<Problem>) -> ProcessorPolicies {
    let mut compiled = ProcessorPolicies::default();
    let mut invalid = Vec::new();
    let index_ref = &*index;
    // The resolver's problems are dropped, because the resolver for routes reports the same ones.
    let upstreams = LazyCell::new(|| UpstreamResolver::new(index_ref, &mut Vec::new()));
    for entry in index.extension_policies.oldest_first() {
        if entry.loaded.name.name.starts_with(GENERATED_POLICY_PREFIX) {
            continue;
        }
        let applied = read_policy(index, &upstreams, entry, problems)
            .and_then(|policy| compiled.apply(index, entry, &Arc::new(policy), problems));
        if let Err(FieldError { field, value, expected }) = applied {
            let expected = expected.followed_by("; the targets of this policy are disabled");
            problems.push(entry.loaded.problem(&field, value, expected));
            invalid.push(entry);
        }
    }
    // The resolver borrows the index, which is changed below.
    drop(upstreams);
    for entry in invalid {
        disable_targets(index, entry);
    }
    compiled
}

impl ProcessorPolicies {
    /// The backends of all processors.
    pub(super) fn backends(&self) -> impl Iterator<Item = Arc<Backend>> {
        let processors = self.0.values().flat_map(|policy| &policy.processors);
        let backends = processors.flat_map(|processor| &processor.backends);
        let by_name: BTreeMap<_, _> = backends.map(|backend| (&backend.name, backend)).collect();
        by_name.into_values().cloned()
    }

    /// Assigns the policies to `listeners` and `rules`, which are all of the snapshot's, as are `backends`.
    pub(super) fn table(
        &self,
        listeners: &[Listener],
        rules: &[Arc<Rule>],
        backends: &[Arc<Backend>],
    ) -> ProcessorTable {
        if self.0.values().all(|policy| policy.processors.is_empty()) {
            return ProcessorTable::default();
        }
        let first_of = |targets: [Target; 2]| targets.iter().find_map(|target| self.0.get(target)).cloned();
        let of_rule = |rule: &Arc<Rule>| {
            first_of([rule.name.clone(), None].map(|section| Target::Route(rule.route.clone(), section)))
        };
        let of_listener = |listener: &Listener| {
            let sections = [Some(listener.name.clone()), None];
            first_of(sections.map(|section| Target::Gateway(listener.gateway.clone(), section)))
        };
        let overridable = backends.iter().filter(|backend| backend.credential_override.is_some());
        let mut table = ProcessorTable {
            by_rule: rules.iter().map(of_rule).collect(),
            by_listener: listeners.iter().map(of_listener).collect(),
            overridable_backends: overridable.cloned().collect(),
            ..ProcessorTable::default()
        };
        for access in rules.iter().filter_map(|rule| rule.access.as_ref()) {
            add_authentication(&mut table, access);
        }
        table
    }

    /// Applies a policy to its targets. Of two policies for one target, the older one applies.
    fn apply(
        &mut self,
        index: &Index<'_>,
        Entry { loaded, spec }: Entry<'_, ExtensionPolicySpec>,
        policy: &Arc<ProcessorPolicy>,
        problems: &mut Vec<Problem>,
    ) -> Result<(), FieldError> {
        if targets(spec).is_empty() {
            let expected =
                "a target (without one, all Gateways and routes in the namespace count as targets)";
            return Err(FieldError::new("spec.targetRefs", "none", expected));
        }
        for (field, reference) in targets(spec).all(index, loaded) {
            let target =
                security::resolve_target(index, loaded, &reference).map_err(|(part, expected)| {
                    FieldError::new(format!("{field}{part}"), excerpt(&reference.name), expected)
                })?;
            let applied = self.0.entry(target).or_insert_with(|| Arc::clone(policy));
            if !Arc::ptr_eq(applied, policy) {
                problems.push(loaded.problem(&field, "", Expected::without_another(loaded.kind)));
            }
        }
        Ok(())
    }
}

/// Records where `access` finds credentials, and in which headers it names the client.
fn add_authentication(table: &mut ProcessorTable, access: &Access) {
    let issuers = access.jwt.iter().flat_map(|jwt| &jwt.issuers);
    let key_sources = access.api_keys.iter().flat_map(|keys| &keys.sources);
    for source in key_sources.chain(issuers.clone().flat_map(|issuer| &issuer.sources)) {
        if !table.key_sources.contains(source) {
            table.key_sources.push(source.clone());
        }
    }
    let claim_headers = issuers.flat_map(|issuer| &issuer.claims).map(|claim| &claim.header);
    for name in claim_headers.chain(access.api_keys.iter().flat_map(|keys| &keys.client_header)) {
        if !table.identity_headers.contains(name) {
            table.identity_headers.push(name.clone());
        }
    }
}

fn targets(spec: &ExtensionPolicySpec) -> Targets<'_> {
    let ExtensionPolicySpec { target_ref, target_refs, target_selectors, ext_proc: _ } = spec;
    Targets { target_ref: target_ref.as_ref(), target_refs, selectors: target_selectors }
}

fn disable_targets(index: &mut Index<'_>, Entry { loaded, spec }: Entry<'_, ExtensionPolicySpec>) {
    let found = targets(spec).all(index, loaded);
    // An empty list of targets disables the whole namespace. That is right for a policy that names no target, but not
    // for one whose selectors currently match nothing.
    if !found.is_empty() || targets(spec).is_empty() {
        let named = found.iter().map(|(_, target)| (target.kind.to_string(), target.name.to_string()));
        index.disable_targets(loaded, &RejectedPolicy { kind: Protection::Access, targets: named.collect() });
    }
}

fn read_policy(
    index: &Index<'_>,
    upstreams: &UpstreamResolver<'_, '_>,
    Entry { loaded, spec }: Entry<'_, ExtensionPolicySpec>,
    problems: &mut Vec<Problem>,
) -> Result<ProcessorPolicy, FieldError> {
    check_supported_fields(&loaded.json()["spec"])?;
    let mut processors = Vec::new();
    for (number, spec) in spec.ext_proc.iter().enumerate() {
        let path = format!("spec.extProc[{number}]");
        if spec.backend_settings.is_some() {
            problems
                .push(loaded.ignored(&path, "no backendSettings (the default connection settings apply)"));
        }
        let processor = read_processor(index, upstreams, loaded, number, spec)
            .map_err(|error| FieldError { field: format!("{path}{}", error.field), ..error })?;
        // Such a processor would be sent nothing, as with Envoy. Its author expects a check that would never run.
        if processor.mode == ProcessingMode::default() {
            let expected = "request or response (without them, the processor is sent nothing)";
            return Err(FieldError::new(format!("{path}.processingMode"), "none", expected));
        }
        processors.push(Arc::new(processor));
    }
    Ok(ProcessorPolicy { name: loaded.name.clone(), is_tenant: index.is_tenant(loaded), processors })
}

/// Fails at the first field of `spec` that asks for something unsupported.
fn check_supported_fields(spec: &Value) -> Result<(), FieldError> {
    check_fields(spec, "spec", &POLICY_FIELDS)?;
    for (number, processor) in spec["extProc"].as_array().into_iter().flatten().enumerate() {
        let path = format!("spec.extProc[{number}]");
        check_fields(processor, &path, &PROCESSOR_FIELDS)?;
        let mode = &processor["processingMode"];
        check_fields(mode, &format!("{path}.processingMode"), &MODE_FIELDS)?;
        for direction in ["request", "response"] {
            check_fields(&mode[direction], &format!("{path}.processingMode.{direction}"), &["body"])?;
        }
    }
    Ok(())
}

fn check_fields(object: &Value, path: &str, supported: &[&str]) -> Result<(), FieldError> {
    for (field, value) in object.as_object().into_iter().flatten() {
        // The API server fills in defaults, such as `shadowMode: false`.
        let is_unset = value.is_null() || *value == false || value.as_array().is_some_and(Vec::is_empty);
        if !is_unset && !supported.contains(&field.as_str()) {
            let expected = format!("only {} ({} is not supported)", supported.join(", "), excerpt(field));
            return Err(FieldError::new(format!("{path}.{field}"), "", expected));
        }
    }
    Ok(())
}

/// Compiles item `number` of `extProc`. An error's field is relative to that item.
fn read_processor(
    index: &Index<'_>,
    upstreams: &UpstreamResolver<'_, '_>,
    loaded: &Loaded,
    number: usize,
    spec: &ProcessorSpec,
) -> Result<Processor, FieldError> {
    let ProcessorSpec {
        backend_ref,
        backend_refs,
        backend_settings: _,
        message_timeout,
        fail_open,
        status_on_error,
        processing_mode,
    } = spec;
    let ProcessingModeSpec { request, response, allow_mode_override } =
        processing_mode.clone().unwrap_or_default();
    let mode = ProcessingMode {
        request: read_direction("request", request)?,
        response: read_direction("response", response)?,
    };

    let mut backends = Vec::new();
    // A reference with the weight 0 gets no traffic.
    for reference in backend_ref.iter().chain(backend_refs).filter(|reference| reference.weight > 0) {
        let name = format!("extproc/{}/{number}/{}", loaded.name.name, backends.len());
        let mut backend = ext_auth::backend(index, upstreams, loaded, reference, name)
            .map_err(|expected| FieldError::new(".backendRefs", excerpt(&reference.name), expected))?;
        // gRPC requires HTTP/2.
        backend.h2 = true;
        backend.tls.iter_mut().for_each(|tls| tls.offers_h2 = true);
        backends.push(Arc::new(backend));
    }
    if backends.is_empty() {
        return Err(FieldError::new(".backendRefs", "none", "a Service or Backend"));
    }

    let message_timeout =
        message_timeout.as_ref().map_or(DEFAULT_MESSAGE_TIMEOUT, GatewayDuration::to_duration);
    if message_timeout.is_zero() {
        return Err(FieldError::new(".messageTimeout", "0s", "a timeout in which the processor can reply"));
    }
    let error_status = status_on_error.and_then(|code| StatusCode::from_u16(code).ok());
    Ok(Processor {
        name: format!("{}/{number}", loaded.name),
        backends,
        mode,
        allows_mode_override: allow_mode_override,
        message_timeout,
        fails_open: *fail_open,
        error_status: error_status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR),
    })
}

fn read_direction(field: &str, spec: Option<DirectionSpec>) -> Result<DirectionMode, FieldError> {
    let Some(DirectionSpec { body }) = spec else { return Ok(DirectionMode::default()) };
    let body = match body.as_deref() {
        None => BodyMode::None,
        Some("Buffered") => BodyMode::Buffered,
        Some(other) => {
            let expected = "Buffered (the other modes are not supported)";
            return Err(FieldError::new(format!(".processingMode.{field}.body"), excerpt(other), expected));
        }
    };
    Ok(DirectionMode { sends_headers: true, body })
}

#[cfg(test)]
#[path = "processors_test.rs"]
mod tests;
