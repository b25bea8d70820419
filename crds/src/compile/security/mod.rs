//! Compiles SecurityPolicies into authentication and CORS settings. It fails closed: a policy that cannot be fully
//! enforced disables its targets.
//!
//! An `Access` is a compiled policy. An attachment is a listener that a route is attached to, with the hosts that both
//! serve.

mod api_keys;
mod authorization;
pub(super) mod ext_auth;
pub(super) mod oauth;
mod tokens;

use std::cell::{LazyCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use http::HeaderValue;

use super::attach::AttachedParent;
use super::endpoints::UpstreamResolver;
use super::index::{Entry, Index};
use super::targets::{Target, TargetError, Targets};
use crate::load::Loaded;
use crate::problem::{Expected, Problem, excerpt};
use crate::resources::{CorsSpec, PolicyTarget, RejectedPolicy, SECURITY_FIELDS, SecurityPolicySpec};
use crate::snapshot::{Access, Attachment, Cors, Csrf, ExtAuth, Issuer, JwtAccess, ResourceName};

/// An access policy, if any, and the attachments that it applies to.
pub(super) type AccessGroup = (Option<Arc<Access>>, Arc<[Attachment]>);

/// The compiled SecurityPolicies, by target.
#[derive(Debug, Default)]
pub(super) struct AccessPolicies {
    by_target: BTreeMap<Target, Arc<Access>>,
    /// The names of the policies that have a `mergeType`.
    merging: BTreeSet<String>,
    /// A cache of merged policies, by the names of the own and the parent policy. Policies are compared by address, so
    /// all rules with the same pair must get the same `Arc`.
    merged: RefCell<BTreeMap<[String; 2], Arc<Access>>>,
    /// The JWT providers of all enforced policies.
    pub(super) issuers: Vec<Arc<Issuer>>,
}

/// Compiles every SecurityPolicy, oldest first. Marks the targets of unenforceable policies as disabled in the index.
pub(super) fn compile(index: &mut Index<'_>, problems: &mut Vec<Problem>) -> AccessPolicies {
    let mut compiled = AccessPolicies::default();
    let mut unenforced = Vec::new();
    let index_ref = &*index;
    // Only `extAuth` needs the resolver, so it is built lazily. Its problems are dropped, because the resolver for
    // routes reports the same ones.
    let upstreams = LazyCell::new(|| UpstreamResolver::new(index_ref, &mut Vec::new()));
    for policy in index.access_policies.oldest_first() {
        let external = policy.spec.ext_auth.as_ref().and_then(|spec| {
            ext_auth::compile(index, &upstreams, policy.loaded, "spec.extAuth", spec, problems)
        });
        let is_ext_auth_invalid = policy.spec.ext_auth.is_some() && external.is_none();
        // The other settings are compiled even if `extAuth` is invalid, so that their problems are reported too.
        let is_enforced = match access(index, policy, external, problems) {
            // If one target is invalid, all targets are disabled, so that the mistake is noticed at once.
            Some(access) if !is_ext_auth_invalid => compiled.apply(index, policy, &access, problems),
            Some(_) | None => false,
        };
        if !is_enforced {
            unenforced.push(policy.loaded);
        }
    }
    // The resolver borrows the index, which is changed below.
    drop(upstreams);
    for loaded in unenforced {
        if let Some(rejected) = RejectedPolicy::read(loaded.kind, loaded.json()) {
            index.disable_targets(loaded, &rejected);
        }
    }
    compiled
}

impl AccessPolicies {
    /// Groups a rule's attachments to a Gateway by the policy that applies. The order of precedence is rule, route,
    /// listener, Gateway. With a `mergeType`, a rule's or route's policy is merged with the listener's or Gateway's.
    pub(super) fn group_by_policy(
        &self,
        route: &ResourceName,
        rule: Option<&str>,
        AttachedParent { gateway, attachments }: &AttachedParent<'_>,
    ) -> Vec<AccessGroup> {
        let [rule_target, route_target, whole_gateway] = Target::covering(route, rule, &gateway.name);
        let own = self.by_target.get(&rule_target).or_else(|| self.by_target.get(&route_target));
        // The rule's or route's own policy applies alone on all listeners, unless it asks to be merged.
        if let Some(access) = own.filter(|own| !self.merging.contains(&own.policy)) {
            return vec![(Some(Arc::clone(access)), attachments.as_slice().into())];
        }
        let gateway_access = self.by_target.get(&whole_gateway);
        let listener_access = |id| {
            let entry = gateway.entries.iter().find(|entry| entry.id == id)?;
            self.by_target.get(&Target::Gateway(gateway.name.clone(), Some(entry.listener.name.clone())))
        };
        // Each group is a listener's or Gateway's policy, if any, and the attachments that inherit it.
        let mut groups: Vec<(Option<&Arc<Access>>, Vec<Attachment>)> = Vec::new();
        for attachment in attachments {
            let access = listener_access(attachment.listener_id).or(gateway_access);
            match groups.iter_mut().find(|(other, _)| other.map(Arc::as_ptr) == access.map(Arc::as_ptr)) {
                Some((_, group)) => group.push(attachment.clone()),
                None => groups.push((access, vec![attachment.clone()])),
            }
        }
        groups.into_iter().map(|(access, group)| (self.merge(own, access), group.into())).collect()
    }

    /// Merges a rule's or route's policy with that of its listener or Gateway. If only one exists, it applies as it is.
    fn merge(&self, own: Option<&Arc<Access>>, parent: Option<&Arc<Access>>) -> Option<Arc<Access>> {
        let Some((own, parent)) = own.zip(parent) else { return own.or(parent).cloned() };
        let mut merged = self.merged.borrow_mut();
        let access = merged
            .entry([own.policy.clone(), parent.policy.clone()])
            .or_insert_with(|| Arc::new(Access::clone(own).merged_with(Access::clone(parent))));
        Some(Arc::clone(access))
    }

    /// Applies a policy to its targets, and records its `mergeType` and its JWT providers. Returns false if a target
    /// cannot be resolved.
    fn apply(
        &mut self,
        index: &Index<'_>,
        policy: Entry<'_, SecurityPolicySpec>,
        access: &Arc<Access>,
        problems: &mut Vec<Problem>,
    ) -> bool {
        let Entry { loaded, spec } = policy;
        let merge_type = &loaded.json()["spec"]["mergeType"];
        if !merge_type.is_null() && merge_type != "Replace" {
            self.merging.insert(access.policy.clone());
        }
        let mut all_resolved = true;
        for (field, target) in targets(spec).all(index, loaded) {
            match resolve_target(index, loaded, &target) {
                Ok(target) if self.by_target.contains_key(&target) => {
                    let expected = Expected::without_another("SecurityPolicy");
                    problems.push(loaded.problem(&field, "", expected));
                }
                Ok(target) => {
                    self.by_target.insert(target, Arc::clone(access));
                }
                Err((part, expected)) => {
                    // `part` is the invalid field within the reference, such as `.sectionName`.
                    problems.push(loaded.problem(&format!("{field}{part}"), excerpt(&target.name), expected));
                    all_resolved = false;
                }
            }
        }
        if all_resolved && let Some(JwtAccess { issuers, .. }) = &access.jwt {
            self.issuers.extend(issuers.iter().cloned());
        }
        all_resolved
    }
}

/// Resolves a target, and checks that the listener or rule in its `sectionName` exists.
pub(super) fn resolve_target(
    index: &Index<'_>,
    loaded: &Loaded,
    target: &PolicyTarget,
) -> Result<Target, TargetError> {
    let target = Target::resolve(index, loaded, target)?;
    let has_rule = |route: &ResourceName, rule: &str| {
        index.rule_names(route).into_iter().flatten().any(|name| name == rule)
    };
    let expected = match &target {
        Target::Gateway(name, Some(listener)) if !index.has_listener(name, listener) => {
            format!("the name of a listener of {name} (the Gateway is not opened)")
        }
        Target::Route(name, Some(rule)) if !has_rule(name, rule) => {
            format!("the name of a rule of {name} (the route is not served)")
        }
        Target::Gateway(..) | Target::Route(..) => return Ok(target),
    };
    Err((".sectionName", expected.into()))
}

fn targets(spec: &SecurityPolicySpec) -> Targets<'_> {
    let SecurityPolicySpec { target_ref, target_refs, target_selectors, .. } = spec;
    Targets { target_ref: target_ref.as_ref(), target_refs, selectors: target_selectors }
}

fn read_cors(spec: &CorsSpec) -> Cors {
    let CorsSpec { allow_origins, allow_methods, allow_headers, expose_headers, max_age, allow_credentials } =
        spec;
    let list = |texts: &[String]| {
        HeaderValue::from_bytes(texts.join(", ").as_bytes()).ok().filter(|value| !value.is_empty())
    };
    Cors {
        origins: allow_origins.clone(),
        methods: list(allow_methods),
        headers: list(allow_headers),
        exposed: list(expose_headers),
        max_age: max_age.as_ref().map(|age| HeaderValue::from(age.to_duration().as_secs())),
        credentials: *allow_credentials,
    }
}

/// Compiles a policy's settings. Returns `None` if they cannot be fully enforced. `external` is its compiled `extAuth`.
fn access(
    index: &Index<'_>,
    policy: Entry<'_, SecurityPolicySpec>,
    external: Option<Arc<ExtAuth>>,
    problems: &mut Vec<Problem>,
) -> Option<Arc<Access>> {
    let Entry { loaded, spec } = policy;
    let SecurityPolicySpec { jwt, api_key_auth, ext_auth, cors, authorization, .. } = spec;
    let mut enforceable = check_supported_fields(loaded, problems);
    if targets(spec).is_empty() {
        let expected = "targetRef or targetRefs (without a target, all Gateways and routes in the namespace are disabled)";
        problems.push(loaded.problem("spec.targetRefs", "none", expected));
        enforceable = false;
    }
    // `csrf` is not a field of the typed spec, so it is read from the raw JSON.
    let csrf = &loaded.json()["spec"]["csrf"];
    let csrf = (!csrf.is_null()).then(|| Arc::new(Csrf::read(csrf)));
    let has_settings = jwt.is_some()
        || csrf.is_some()
        || api_key_auth.is_some()
        || ext_auth.is_some()
        || cors.is_some()
        || authorization.is_some();
    if enforceable && !has_settings {
        problems.push(loaded.problem("spec", "", "jwt, apiKeyAuth, authorization, extAuth or cors"));
    }
    let authorization = match authorization {
        Some(rules) => Some(Arc::new(authorization::compile(policy, rules, problems)?)),
        None => None,
    };
    // Both are compiled before giving up, so that the problems of both are reported.
    let jwt_access = jwt.as_ref().and_then(|jwt| tokens::compile(index, loaded, jwt, problems));
    let api_keys = api_key_auth.as_ref().and_then(|auth| api_keys::compile(index, loaded, auth, problems));
    let is_jwt_invalid = jwt.is_some() && jwt_access.is_none();
    let is_api_key_auth_invalid = api_key_auth.is_some() && api_keys.is_none();
    if is_jwt_invalid || is_api_key_auth_invalid {
        return None;
    }

    let cors = cors.as_ref().map(|cors| Arc::new(read_cors(cors)));
    (enforceable && has_settings).then(|| {
        Arc::new(Access {
            policy: loaded.name.to_string(),
            resources: vec![format!("{} {}", loaded.kind, loaded.name)],
            jwt: jwt_access,
            api_keys,
            external,
            cors,
            authorization,
            csrf,
        })
    })
}

/// Reports every unsupported field. Returns false if there is one, because it may be an access check.
fn check_supported_fields(loaded: &Loaded, problems: &mut Vec<Problem>) -> bool {
    let present = loaded.json()["spec"].as_object();
    let present = present.into_iter().flat_map(|fields| fields.iter().filter(|(_, value)| !value.is_null()));
    let mut enforceable = true;
    for (field, _) in present.filter(|(field, _)| !SECURITY_FIELDS.contains(&field.as_str())) {
        let expected = "only jwt, apiKeyAuth, authorization, extAuth, cors and csrf (other checks are not supported, so the targets are disabled)";
        problems.push(loaded.problem(&format!("spec.{field}"), "", expected));
        enforceable = false;
    }
    enforceable
}
