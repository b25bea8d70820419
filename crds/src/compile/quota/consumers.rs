//! Compiles Consumers into the table that authenticates clients.

use std::sync::Arc;

use tollgate_ratelimit::budget::{Budget, Enforcement, OnExhausted};
use tollgate_ratelimit::selector::{BudgetSelector, Dimension, Matcher};
use tollgate_ratelimit::unit::{Amount, Unit};
use tollgate_ratelimit::window::{Rolling, Window};

use super::super::{key_values, tenants};
use super::budgets::{self, Context};
use super::covers;
use crate::compile::index::{Entry, Index};
use crate::load::Loaded;
use crate::problem::{Problem, excerpt};
use crate::resources::{ApiKey, ConsumerSpec, JwtSubject, LimitedTo, NameText, Pattern};
use crate::schema::parse_unix_seconds;
use crate::snapshot::{
    Allowlist, BudgetBuilder, CompiledBudget, Consumer, ConsumerBuilder, ConsumerTable, DuplicateCredential,
    IssuerTable, KeyRecord, ReservationMode,
};

/// The time over which the concurrency slots of a crashed node become available again.
const SLOT_RECOVERY_MS: u64 = 60_000;

/// Compiles every Consumer. A Consumer without a valid API key is kept, because it may still use a JWT. A rejected
/// Consumer has no keys, but still makes authentication mandatory.
pub(super) fn compile(
    index: &Index<'_>,
    issuers: &IssuerTable,
    problems: &mut Vec<Problem>,
) -> ConsumerTable {
    let mut table = ConsumerBuilder::default();
    if index.all().any(|loaded| ["Consumer", "SignIn"].contains(&loaded.kind) && !index.is_tenant(loaded)) {
        table.require_auth();
    }
    let mut all = Vec::new();
    for Entry { loaded, spec } in index.consumers.iter() {
        let ConsumerSpec {
            organization,
            team,
            user,
            labels,
            trusted_for_end_users,
            api_keys: _,
            jwt: _,
            limited_to,
        } = spec;
        let qualify = |name: &str| tenants::qualify(index, loaded, name);
        let text = |name: &Option<NameText>| name.as_deref().map(qualify);
        let consumer = Arc::new(Consumer {
            name: loaded.name.clone(),
            full_name: loaded.name.to_string(),
            organization: text(organization),
            team: text(team),
            user: text(user),
            labels: labels.iter().map(|(name, value)| (name.clone(), qualify(value))).collect(),
            trusted_for_end_users: *trusted_for_end_users,
            allowlist: allowed(loaded, limited_to),
            end_user: None,
            is_tenant: index.is_tenant(loaded),
        });
        table.add(&consumer);
        all.push((loaded, spec, consumer));
    }
    // The first Consumer with a key or subject keeps it.
    all.sort_by_key(|(loaded, _, consumer)| (consumer.is_tenant, loaded.created_at_s()));
    for (loaded, ConsumerSpec { api_keys, jwt, .. }, consumer) in all {
        for (i, key) in api_keys.iter().enumerate() {
            let field = format!("spec.apiKeys[{i}]");
            let ApiKey { name: _, secret_ref, hash, not_after: _, limited_to: _ } = key;
            let value = (hash.as_deref(), secret_ref.as_ref());
            let Some(digest) = key_values::digest(index, (loaded, &field), value, problems) else { continue };
            let record = KeyRecord {
                consumer: Arc::clone(&consumer),
                key: format!("{}/{}", loaded.name, key.name).into(),
                not_after_s: key.not_after.as_deref().and_then(parse_unix_seconds),
                allowlist: Some(allowed(loaded, &key.limited_to))
                    .filter(|limits| *limits != Allowlist::default())
                    .map(Arc::new),
            };
            if let Err(DuplicateCredential { owner }) = table.add_key(digest, record) {
                let expected = format!("a unique key (this key already belongs to {owner})");
                problems.push(loaded.problem(&field, excerpt(&key.name), expected));
            }
        }
        let Some(JwtSubject { issuer, subject }) = jwt else { continue };
        if issuers.find(issuer).is_empty() {
            let expected =
                "the issuer of a JWT provider in a SecurityPolicy (no route accepts tokens from this issuer)";
            problems.push(loaded.problem("spec.jwt.issuer", excerpt(issuer), expected));
        }
        if let Err(DuplicateCredential { owner }) = table.add_subject((issuer, subject), &consumer) {
            let expected = format!("a unique subject (this subject already belongs to {owner})");
            problems.push(loaded.problem("spec.jwt.subject", excerpt(subject), expected));
        }
    }
    table.build()
}

fn allowed(
    loaded: &Loaded,
    LimitedTo { models, routes, gateways, requests_at_once: _ }: &LimitedTo,
) -> Allowlist {
    let qualify = |names: &[Pattern]| {
        names.iter().map(|name| covers::qualified(&loaded.name.namespace, name)).collect()
    };
    Allowlist {
        models: models.iter().map(|model| model.to_string()).collect(),
        routes: qualify(routes),
        gateways: qualify(gateways),
    }
}

/// Compiles `requestsAtOnce` into cluster-wide budgets. Each request reserves one slot and releases it when it ends.
pub(super) fn concurrency_limits(
    context: &Context<'_, '_>,
    budgets: &mut BudgetBuilder,
    problems: &mut Vec<Problem>,
) {
    for Entry { loaded, spec } in context.index.consumers.iter() {
        let consumer = (Dimension::Consumer, loaded.name.to_string(), &spec.limited_to);
        let keys = spec.api_keys.iter();
        let keys =
            keys.map(|key| (Dimension::ApiKey, format!("{}/{}", loaded.name, key.name), &key.limited_to));
        for (dimension, name, limited_to) in [consumer].into_iter().chain(keys) {
            let Some(max) = limited_to.requests_at_once.map(Amount::from) else { continue };
            let budget = Budget {
                name: format!("Consumer/{name}/at-once"),
                covers: BudgetSelector { matchers: vec![Matcher { dimension, patterns: vec![name] }] },
                per: Vec::new(),
                unit: Unit::Requests,
                limit: max,
                window: concurrency_window(max),
                enforcement: Enforcement::Strict,
                on_exhausted: OnExhausted::Refuse,
            };
            let compiled = CompiledBudget {
                reservation_mode: ReservationMode::Concurrency,
                ..budgets::with_defaults(loaded, budget, None)
            };
            budgets::add(context, (loaded, "spec.limitedTo"), compiled, (budgets, problems));
        }
    }
}

/// The window of a concurrency budget. It only serves to recover the slots of a crashed node.
pub(super) fn concurrency_window(max: Amount) -> Window {
    Window::Rolling(Rolling { period_ms: SLOT_RECOVERY_MS, burst: max })
}
