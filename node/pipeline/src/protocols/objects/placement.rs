//! Chooses the rule and the account for a new object.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use tollgate_api::endpoint::Dialect;
use tollgate_crds::{ObjectIds, Rule};

use crate::call::{Call, Ingress, MAX_MODEL_BYTES};
use crate::driver::grants::{self, Grant};
use crate::objects::scope::Scope;
use crate::route::placement::in_rule;

/// If the request names a model, keeps only that model's rule, and returns the model. Envoy AI Gateway's clients send a
/// form field or a query parameter.
pub(super) fn keep_rule_of_model(
    Ingress { config, listener, .. }: Ingress<'_>,
    (call, in_form): (&Call, Option<&str>),
    grants: &mut [Grant],
) -> Option<String> {
    let model = in_form.map(Cow::Borrowed).or_else(|| grants::named_model(call))?;
    let model: String = model.chars().take(MAX_MODEL_BYTES).collect();
    for Grant { caller, headers, rules, .. } in grants {
        let found = config.snapshot.routes.find_including_protected(listener?, &call.host, &model, headers);
        let allowed = found.filter(|rule| caller.authorize(rule, &model).is_ok());
        rules.retain(|rule| allowed.is_some_and(|allowed| Arc::ptr_eq(allowed, rule)));
    }
    Some(model)
}

/// Returns the index of the grant, the rule, the candidate and the key for the object that `body` describes.
pub(super) fn of_new<'g>(
    Ingress { gateway, config, .. }: Ingress<'_>,
    (dialect, body): (Dialect, &Bytes),
    grants: &'g [Grant],
) -> Option<(usize, &'g Arc<Rule>, usize, u32)> {
    let mut scopes: Vec<(usize, Scope)> = Vec::new();
    for (at, grant) in grants.iter().enumerate() {
        let mut scope =
            Scope::new(gateway.cipher(), &grant.caller.consumer, tollgate_crds::ObjectPolicy::default());
        let _refused_later = scope.resolve(body);
        scopes.push((at, scope));
    }
    let rules =
        scopes.iter().flat_map(|(at, scope)| grants[*at].rules.iter().map(move |rule| (*at, scope, rule)));
    let places =
        rules.filter(|(.., rule)| rule.objects.ids != ObjectIds::Provider).filter_map(|(at, scope, rule)| {
            let (rank, candidate, key) = in_rule((gateway, config), (rule, dialect), scope)?;
            Some((rank, (at, rule, candidate, key)))
        });
    places.min_by_key(|(rank, _)| *rank).map(|(_, place)| place)
}
