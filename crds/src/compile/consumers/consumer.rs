//! Compiles one Consumer: its identity, its credentials and its concurrency limits.

use std::collections::BTreeMap;
use std::sync::Arc;

use tollgate_ratelimit::budget::{Budget, Enforcement, OnExhausted};
use tollgate_ratelimit::selector::{BudgetSelector, Dimension, Matcher};
use tollgate_ratelimit::unit::{Amount, Unit};
use tollgate_ratelimit::window::{Rolling, Window};

use crate::compile::index::{Entry, Index};
use crate::compile::quota::{budgets, covers};
use crate::compile::{key_values, networks, tenants};
use crate::load::Loaded;
use crate::problem::{Problem, excerpt};
use crate::resources::{ApiKey, CertificateSubject, ConsumerSpec, JwtSubject, LimitedTo, NameText, Pattern};
use crate::schema::parse_unix_seconds;
use crate::snapshot::{
    Allowlist, BudgetBuilder, CompiledBudget, Consumer, ConsumerTable, Digest, DuplicateCredential,
    IssuerTable, KeyRecord, ReservationMode,
};

/// The time over which the concurrency slots of a crashed node become available again.
const SLOT_RECOVERY_MS: u64 = 60_000;

/// A valid Consumer whose credentials are not registered yet.
pub(in crate::compile) struct Prepared {
    pub(in crate::compile) consumer: Arc<Consumer>,
    /// Each with its position in `apiKeys`. A key whose Secret cannot be read is missing.
    keys: Vec<(usize, Digest, KeyRecord)>,
    /// The issuer and the name of its client certificate.
    certificate: Option<(String, String)>,
}

/// Something that identifies at most one Consumer.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) enum Credential {
    Key(Digest),
    /// The issuer and the subject of a token.
    Subject(Box<(String, String)>),
}

/// A Consumer without a valid API key is kept, because it may still use a JWT.
pub(in crate::compile) fn prepare(
    index: &Index<'_>,
    Entry { loaded, spec }: Entry<'_, ConsumerSpec>,
    problems: &mut Vec<Problem>,
) -> Prepared {
    let ConsumerSpec {
        organization,
        team,
        user,
        labels,
        trusted_for_end_users,
        api_keys,
        jwt: _,
        identity: _,
        certificate,
        model_aliases,
        limited_to,
    } = spec;
    let qualify = |name: &str| tenants::qualify(index, loaded, name);
    let text = |name: &Option<NameText>| name.as_deref().map(qualify);
    let consumer = Arc::new(Consumer {
        name: loaded.name.clone(),
        full_name: String::from(&loaded.name),
        identity: loaded.identity(),
        organization: text(organization),
        team: text(team),
        user: text(user),
        labels: labels.iter().map(|(name, value)| (name.clone(), qualify(value))).collect(),
        trusted_for_end_users: *trusted_for_end_users,
        allowlist: allowed(loaded, "spec", limited_to, problems),
        model_aliases: aliases(loaded, model_aliases, problems),
        end_user: None,
        is_tenant: index.is_tenant(loaded),
    });
    let keys = api_keys.iter().enumerate().filter_map(|(i, key)| {
        let ApiKey { name, secret_ref, hash, not_after, limited_to } = key;
        let value = (hash.as_deref(), secret_ref.as_ref());
        let field = format!("spec.apiKeys[{i}]");
        let digest = key_values::digest(index, (loaded, &field), value, problems)?;
        let record = KeyRecord {
            consumer: Arc::clone(&consumer),
            key: format!("{}/{name}", loaded.name).into(),
            not_after_s: not_after.as_deref().and_then(parse_unix_seconds),
            allowlist: Some(allowed(loaded, &field, limited_to, problems))
                .filter(|limits| *limits != Allowlist::default())
                .map(Arc::new),
        };
        Some((i, digest, record))
    });
    let keys = keys.collect();
    let certificate =
        certificate.as_ref().and_then(|spec| certificate_subject(&consumer, loaded, spec, problems));
    Prepared { consumer, keys, certificate }
}

fn aliases(
    loaded: &Loaded,
    written: &BTreeMap<String, Pattern>,
    problems: &mut Vec<Problem>,
) -> BTreeMap<String, String> {
    let is_name =
        |name: &str| !name.is_empty() && !name.contains(|letter: char| letter == '*' || letter.is_control());
    let valid = written.iter().filter(|(alias, model)| {
        let is_valid = is_name(alias) && is_name(model);
        if !is_valid {
            let field = format!("spec.modelAliases[{}]", excerpt(alias));
            problems.push(loaded.problem(&field, excerpt(model), "an alias and a model without wildcards"));
        }
        is_valid
    });
    valid.map(|(alias, model)| (alias.clone(), model.to_string())).collect()
}

fn certificate_subject(
    consumer: &Consumer,
    loaded: &Loaded,
    CertificateSubject { gateway, name }: &CertificateSubject,
    problems: &mut Vec<Problem>,
) -> Option<(String, String)> {
    let gateway = covers::qualified(&loaded.name.namespace, gateway);
    if consumer.is_tenant && gateway.split('/').next() != Some(&loaded.name.namespace) {
        let expected = "a Gateway in the Consumer's namespace";
        problems.push(loaded.problem("spec.certificate.gateway", excerpt(&gateway), expected));
        return None;
    }
    Some((ConsumerTable::certificate_issuer(&gateway), name.clone()))
}

impl Prepared {
    pub(super) fn credentials(&self, spec: &ConsumerSpec) -> Box<[Credential]> {
        let subject = spec.jwt.iter().map(|JwtSubject { issuer, subject }| {
            Credential::Subject(Box::new((issuer.clone(), subject.clone())))
        });
        let certificate = self.certificate.clone().map(|subject| Credential::Subject(Box::new(subject)));
        self.keys
            .iter()
            .map(|(_, digest, _)| Credential::Key(*digest))
            .chain(subject)
            .chain(certificate)
            .collect()
    }

    /// Adds the Consumer, and those of its credentials that have no owner. Returns the others.
    pub(super) fn register(
        self,
        Entry { loaded, spec }: Entry<'_, ConsumerSpec>,
        issuers: &IssuerTable,
        table: &mut ConsumerTable,
        problems: &mut Vec<Problem>,
    ) -> Vec<Credential> {
        let mut taken = Vec::new();
        table.add(&self.consumer);
        for (i, digest, record) in self.keys {
            if let Err(DuplicateCredential { owner }) = table.add_key(digest, record) {
                let expected = format!("a unique key (this key already belongs to {owner})");
                problems.push(loaded.problem(
                    &format!("spec.apiKeys[{i}]"),
                    excerpt(&spec.api_keys[i].name),
                    expected,
                ));
                taken.push(Credential::Key(digest));
            }
        }
        if let Some((issuer, name)) = self.certificate
            && let Err(DuplicateCredential { owner }) = table.add_subject((&issuer, &name), &self.consumer)
        {
            let expected = format!("a unique name (this certificate already belongs to {owner})");
            problems.push(loaded.problem("spec.certificate.name", excerpt(&name), expected));
            taken.push(Credential::Subject(Box::new((issuer, name))));
        }
        let Some(JwtSubject { issuer, subject }) = &spec.jwt else { return taken };
        if issuers.find(issuer).is_empty() {
            let expected =
                "the issuer of a JWT provider in a SecurityPolicy (no route accepts tokens from this issuer)";
            problems.push(loaded.problem("spec.jwt.issuer", excerpt(issuer), expected));
        }
        if let Err(DuplicateCredential { owner }) = table.add_subject((issuer, subject), &self.consumer) {
            let expected = format!("a unique subject (this subject already belongs to {owner})");
            problems.push(loaded.problem("spec.jwt.subject", excerpt(subject), expected));
            taken.push(Credential::Subject(Box::new((issuer.clone(), subject.clone()))));
        }
        taken
    }
}

fn allowed(
    loaded: &Loaded,
    field: &str,
    LimitedTo { models, routes, gateways, backends, backend_labels, addresses, requests_at_once: _ }: &LimitedTo,
    problems: &mut Vec<Problem>,
) -> Allowlist {
    let qualify = |names: &[Pattern]| {
        names.iter().map(|name| covers::qualified(&loaded.name.namespace, name)).collect()
    };
    Allowlist {
        models: models.iter().map(|model| model.to_string()).collect(),
        routes: qualify(routes),
        gateways: qualify(gateways),
        backends: qualify(backends),
        backend_labels: backend_labels
            .iter()
            .map(|(name, value)| (name.clone(), value.to_string()))
            .collect(),
        addresses: (!addresses.is_empty()).then(|| {
            networks::read(loaded, &format!("{field}.limitedTo.addresses"), addresses, problems)
                .unwrap_or_default()
        }),
    }
}

/// Compiles `requestsAtOnce` into cluster-wide budgets. Each request reserves one slot and releases it when it ends.
pub(super) fn concurrency_limits(
    Entry { loaded, spec }: Entry<'_, ConsumerSpec>,
    problems: &mut Vec<Problem>,
) -> BudgetBuilder {
    let mut budgets = BudgetBuilder::default();
    let consumer = (Dimension::Consumer, loaded.name.to_string(), &spec.limited_to);
    let keys = spec.api_keys.iter();
    let keys = keys.map(|key| (Dimension::ApiKey, format!("{}/{}", loaded.name, key.name), &key.limited_to));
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
        budgets::add((loaded, "spec.limitedTo"), compiled, (&mut budgets, problems));
    }
    budgets
}

/// The window of a concurrency budget. It only serves to recover the slots of a crashed node.
pub(in crate::compile) fn concurrency_window(max: Amount) -> Window {
    Window::Rolling(Rolling { period_ms: SLOT_RECOVERY_MS, burst: max })
}
