//! The checks of `tollgate doctor` that look at the configured resources, such as routes without authentication, and
//! consumers without a budget.
//!
//! They read the `Snapshot`, which is the compiled configuration. In it, each route has *rules*, and each rule has
//! *candidates*: the backends that may serve its requests.

use std::collections::BTreeSet;
use std::sync::Arc;

use http::{HeaderMap, Method};
use tollgate_admin_types::doctor::Check;
use tollgate_cluster::wallet::clock;
use tollgate_config::{ActiveConfig, expiry};
use tollgate_crds::{
    BudgetRequest, Candidate, Consumer, KeyRecord, Listener, ListenerId, ObjectIds, RequestScope,
    ReservationMode, Rule, Snapshot,
};

use super::Finding;

/// A model that a client can request, and a backend that serves it.
#[derive(Clone, Copy)]
struct Target<'s> {
    rule: &'s Rule,
    candidate: &'s Candidate,
    /// Empty if the rule serves any model.
    model: &'s str,
}

/// Runs all checks. Each `Finding::listing` has a problem, the names that it applies to, and the advice. It yields no
/// finding if there are no names.
pub(super) fn findings(ActiveConfig { snapshot, problems, .. }: &ActiveConfig) -> Vec<Finding> {
    let plain_sign_in =
        snapshot.sign_in.iter().map(|sign_in| sign_in.url.clone()).filter(|url| !url.starts_with("https:"));
    let findings = [
        Finding::listing(
            Check::OpenRoutes,
            "clients need no credential for the routes",
            open_routes(snapshot),
            "Create a key with `tollgate key create`, or attach a SecurityPolicy that authenticates.",
        ),
        Finding::listing(
            Check::AdminTls,
            "people sign in without TLS at",
            plain_sign_in,
            "Give the SignIn an https:// URL.",
        ),
        Finding::listing(
            Check::Certificates,
            "a certificate or a CA for clients expires within 14 days, or has expired, on the listeners",
            snapshot
                .listeners
                .iter()
                .filter(|listener| expires_soon(listener))
                .map(|one| format!("{}/{}", one.gateway, one.name)),
            "Renew it in its Secret or ConfigMap. No restart is needed.",
        ),
        Finding::listing(
            Check::Configuration,
            "these resources are rejected, or have fields without effect",
            problems.iter().map(|problem| problem.resource.clone()),
            "`tollgate status` says what to correct.",
        ),
        Finding::listing(
            Check::Budgets,
            "no budget limits the consumers",
            unlimited_consumers(snapshot),
            "Define a Budget with `per: [consumer]`, which also covers future consumers.",
        ),
        Finding::listing(
            Check::Prices,
            "the ledger records no cost for the models",
            unpriced_models(snapshot),
            "Give them a price in a PriceList, which may be 0.",
        ),
        Finding::listing(
            Check::ProviderIds,
            "whoever knows the provider's ID of another consumer's file can use it on the routes",
            model_rules(snapshot)
                .filter(|rule| rule.objects.ids != ObjectIds::GatewayOnly)
                .map(|rule| rule.route.to_string()),
            "Annotate them with `tollgate.dev/object-ids: gateway-only`, once no client has such IDs left.",
        ),
    ];
    findings.into_iter().flatten().collect()
}

/// The routes that a client can use without a key, a token or a certificate.
fn open_routes(snapshot: &Snapshot) -> impl Iterator<Item = String> {
    open_rules(snapshot).map(|rule| rule.route.to_string())
}

/// The open routes that lead to a backend with a credential, so that anybody who reaches them spends the operator's
/// money.
pub fn open_routes_with_credentials(snapshot: &Snapshot) -> BTreeSet<String> {
    let has_credential = |rule: &&Rule| {
        rule.candidates.iter().any(|one| one.backend.credential.is_some() || one.backend.google.is_some())
    };
    open_rules(snapshot).filter(has_credential).map(|rule| rule.route.to_string()).collect()
}

/// The rules that need no credential on some listener. A rule appears once for each such listener.
fn open_rules(snapshot: &Snapshot) -> impl Iterator<Item = &Rule> {
    // Pair each rule with each listener of its Gateway. `attachments` has such pairs for HTTPRoutes and MCPRoutes.
    let for_models = model_rules(snapshot).flat_map(|rule| {
        let listeners = snapshot.listeners.iter().enumerate();
        listeners.filter(|(_, listener)| listener.gateway == rule.gateway).map(|(id, _)| (id, &**rule))
    });

    let all = for_models.chain(snapshot.http.attachments());
    all.filter(move |(listener, rule)| !needs_credential(snapshot, *listener, rule)).map(|(_, rule)| rule)
}

/// Whether a client must authenticate to use `rule` through this listener.
fn needs_credential(snapshot: &Snapshot, listener: ListenerId, rule: &Rule) -> bool {
    let has_policy = rule.access.as_ref().is_some_and(|access| {
        access.api_keys.is_some()
            || access.external.is_some()
            || access.jwt.as_ref().is_some_and(|jwt| !jwt.optional)
    });
    let validation = snapshot.listeners[listener].client_validation.as_ref();
    let needs_certificate =
        validation.is_some_and(|validation| validation.is_mandatory && !validation.accepts_invalid);
    has_policy
        || needs_certificate
        || snapshot.requires_auth(RequestScope { listener: Some(listener), route: Some(&rule.route) })
}

/// Whether one of a listener's own certificates, or a CA that it trusts for clients, expires soon or has expired.
fn expires_soon(listener: &Listener) -> bool {
    let authorities = listener.client_validation.iter().flat_map(|validation| &validation.authorities);
    let all = listener.certificates.iter().filter_map(|key| key.cert.first()).chain(authorities);
    all.filter_map(|der| expiry::not_after(der)).any(expiry::is_soon)
}

/// The rules that serve models, without those of HTTPRoutes and MCPRoutes.
fn model_rules(snapshot: &Snapshot) -> impl Iterator<Item = &Arc<Rule>> {
    let others: BTreeSet<usize> =
        snapshot.http.attachments().into_iter().map(|(_, rule)| rule.index).collect();
    snapshot.routes.rules().iter().filter(move |rule| !others.contains(&rule.index))
}

/// Every pair of a requestable model and one of its backends.
fn targets(snapshot: &Snapshot) -> impl Iterator<Item = Target<'_>> {
    model_rules(snapshot).flat_map(|rule| {
        let models = rule.models.iter().map(String::as_str).chain(rule.any_model.then_some(""));
        models.flat_map(move |model| {
            rule.candidates.iter().map(move |candidate| Target { rule, candidate, model })
        })
    })
}

/// The models that have no price today, each as "MODEL at BACKEND".
fn unpriced_models(snapshot: &Snapshot) -> impl Iterator<Item = String> {
    let day = clock::stamp().day();
    // A price can be looked up only if the rule or the backend names the model.
    let known = targets(snapshot)
        .filter(|target| !target.model.is_empty() || target.candidate.fixed_model().is_some());
    known.filter_map(move |Target { candidate, model: requested, .. }| {
        let backend = &candidate.backend;
        let model = candidate.model(requested);
        let price = snapshot.quota.prices.find(backend, &model, day);
        if price.is_some() { None } else { Some(format!("{model} at {}", backend.name)) }
    })
}

/// The consumers that can spend without a limit: no budget counts the requests of one of their credentials, whichever
/// model it asks for.
fn unlimited_consumers(snapshot: &Snapshot) -> impl Iterator<Item = String> {
    let mut search = BudgetSearch { snapshot, targets: targets(snapshot).collect() };
    let unlimited = snapshot.consumers.all().filter(move |consumer| search.is_unlimited(consumer));
    unlimited.map(|consumer| consumer.full_name.clone())
}

/// Searches all targets for one at which a budget counts a consumer's requests.
struct BudgetSearch<'s> {
    snapshot: &'s Snapshot,
    /// The targets in the order in which they are tried. The order affects only the speed.
    targets: Vec<Target<'s>>,
}

impl BudgetSearch<'_> {
    /// Whether the consumer has a credential that no budget counts.
    fn is_unlimited(&mut self, consumer: &Arc<Consumer>) -> bool {
        // Without a model to call, nobody can spend anything.
        if self.targets.is_empty() {
            return false;
        }
        let snapshot = self.snapshot;
        let mut keys = snapshot.consumers.keys_of(consumer).peekable();
        let has_keys = keys.peek().is_some();
        if has_keys {
            return keys.any(|key| !self.finds_budget(consumer, Some(key)));
        }
        // A consumer without keys can send requests only if it has a subject, which a token or a certificate can prove.
        !self.finds_budget(consumer, None) && snapshot.consumers.has_subject(consumer)
    }

    /// Whether a budget counts the consumer's requests with this key at any target.
    fn finds_budget(&mut self, consumer: &Arc<Consumer>, key: Option<&KeyRecord>) -> bool {
        let found =
            self.targets.iter().position(|target| meets_budget(self.snapshot, consumer, key, *target));
        let Some(index) = found else { return false };
        // The next consumer most likely has a budget at the same target, so that target is tried first.
        self.targets.swap(0, index);
        true
    }
}

/// Whether a budget, other than a concurrency limit, would count a request of this consumer to this target.
fn meets_budget(
    snapshot: &Snapshot,
    consumer: &Arc<Consumer>,
    key: Option<&KeyRecord>,
    Target { rule, candidate, model }: Target<'_>,
) -> bool {
    // A typical chat request. The method, path and address are only examples.
    let request = BudgetRequest {
        session: None,
        consumer: Some(consumer),
        api_key: key.map(|record| &*record.key),
        model,
        rule,
        candidate,
        headers: &HeaderMap::new(),
        method: &Method::POST,
        path: "/v1/chat/completions",
        source: Some([127, 0, 0, 1].into()),
    };

    let mut has_budget = false;
    // The closure gets each budget that applies, and its bucket key. The string is a buffer for that key.
    snapshot.quota.budgets.for_request(&request, &mut String::new(), |budget, _| {
        has_budget |= budget.reservation_mode != ReservationMode::Concurrency;
    });
    has_budget
}
