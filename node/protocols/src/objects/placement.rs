//! Chooses the rule and the account for a new object.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use tollgate_api::endpoint::Dialect;
use tollgate_crds::{ObjectIds, ObjectPolicy};
use tollgate_identity::consumer::Consumer;

use tollgate_pipeline::RuleApi;
use tollgate_pipeline::call::{Call, Ingress, MAX_MODEL_BYTES};
use tollgate_pipeline::driver::{Authorized, ExternalCheck, named_model};
use tollgate_pipeline::objects::scope::Scope;
use tollgate_pipeline::refusal::Refusal;
use tollgate_pipeline::{in_rule, objects};

/// If the request names a model, keeps only that model's rule, and returns the model. Envoy AI Gateway's clients send a
/// form field or a query parameter.
pub(super) fn keep_rule_of_model(
    Ingress { config, listener, .. }: Ingress<'_>,
    call: &Call,
    in_form: Option<&str>,
    grants: &mut [Authorized],
) -> Option<String> {
    let model = in_form.map(Cow::Borrowed).or_else(|| named_model(call))?;
    let model: String = model.chars().take(MAX_MODEL_BYTES).collect();
    for grant in grants {
        let caller = grant.caller();
        let headers = &grant.call().headers;
        let target = caller.resolve(&model);
        let found = config.snapshot.routes.find_including_protected(listener?, &call.host, target, headers);
        let allowed = found.filter(|rule| caller.may_call(rule, &model));
        grant.retain_granted(|rule| allowed.is_some_and(|allowed| Arc::ptr_eq(allowed, rule)));
    }
    Some(model)
}

/// Where an object is, or will be.
#[derive(Clone, Copy)]
pub(super) struct Place {
    /// Indexes into the grants, that grant's rules, and that rule's candidates.
    pub(super) grant: usize,
    pub(super) rule: usize,
    pub(super) candidate: usize,
    pub(super) key: u32,
}

/// The place for the object that `body` describes.
pub(super) fn of_new(
    Ingress { gateway, config, .. }: Ingress<'_>,
    dialect: Dialect,
    body: &Bytes,
    grants: &[Authorized],
) -> Option<Place> {
    let mut scopes: Vec<(usize, Scope)> = Vec::new();
    for (at, grant) in grants.iter().enumerate() {
        let mut scope =
            Scope::new(gateway.cipher(), &grant.caller().consumer, tollgate_crds::ObjectPolicy::default());
        let _refused_later = scope.resolve(body);
        scopes.push((at, scope));
    }
    let rules = scopes
        .iter()
        .flat_map(|(at, scope)| grants[*at].granted().iter().enumerate().map(move |rule| (*at, scope, rule)));
    let places = rules.filter(|(.., (_, rule))| rule.objects.ids != ObjectIds::Provider).filter_map(
        |(grant, scope, (index, rule))| {
            let (rank, candidate, key) =
                in_rule(gateway, config, RuleApi { rule, dialect, caller: grants[grant].caller() }, scope)?;
            Some((rank, Place { grant, rule: index, candidate, key }))
        },
    );
    places.min_by_key(|(rank, _)| *rank).map(|(_, place)| place)
}

/// The error for a client's own object if no rule has its backend. A 404 would make the client give the object up, although
/// the cause may be a mistake in the configuration.
pub(crate) async fn missing_backend(
    ingress @ Ingress { gateway, config, .. }: Ingress<'_>,
    call: &Call,
    id: Option<&str>,
) -> Option<Refusal> {
    let identity = ingress.authenticate(call, ExternalCheck::Skipped).await.ok()?;
    let consumer = identity.map_or(Consumer::Anonymous, |record| Consumer::Authenticated(record.consumer));
    let (origin, _) =
        Scope::new(gateway.cipher(), &consumer, ObjectPolicy::default()).open(id?, None).ok()?;
    let is_routed = config
        .snapshot
        .routes
        .rules()
        .iter()
        .any(|rule| objects::candidate_of(gateway.cipher(), rule, origin.account).is_some());
    let reason = "no route has it any more; contact the gateway operator";
    (!is_routed).then(|| Refusal::Unreachable { backend: "of this object".to_owned(), reason })
}
