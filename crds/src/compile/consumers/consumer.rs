//! Compiles one Consumer: its identity, its credentials and its concurrency limits.
//!
//! `ConsumerSet` does this in two steps. [`prepare`] reads the resource and its Secrets. [`Prepared::register`] then
//! adds the credentials to the shared table, where another Consumer may already own one of them. A Team resource
//! *binds* the Consumers of its team, which means that its settings apply to them too.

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
use crate::problem::{Problem, ProblemKind, excerpt};
use crate::resources::{
    ApiKey, CertificateSubject, ConsumerSpec, JwtSubject, LimitedTo, NameText, Pattern, Untyped,
};
use crate::schema::parse_unix_seconds;
use crate::snapshot::{
    Allowlist, BudgetBuilder, CompiledBudget, Consumer, ConsumerTable, Digest, DuplicateCredential,
    IssuerTable, KeyDetails, KeyRecord, KeySuccessors, ReservationMode, TeamTable,
};

/// The time over which the concurrency slots of a crashed node become available again.
const SLOT_RECOVERY_MS: u64 = 60_000;

/// A valid Consumer whose credentials are not registered yet.
pub(in crate::compile) struct Prepared {
    pub(in crate::compile) consumer: Arc<Consumer>,
    /// The API keys, without those whose Secret cannot be read.
    keys: Vec<PreparedKey>,
    /// The issuer and the name of the Consumer's client certificate.
    certificate: Option<Subject>,
}

/// An API key that is not registered yet.
struct PreparedKey {
    /// The key's position in `spec.apiKeys`.
    position: usize,
    digest: Digest,
    record: KeyRecord,
}

/// A name that an issuer vouches for: the subject of a token, or a name in a client certificate.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Subject {
    pub(super) issuer: String,
    pub(super) name: String,
}

/// Something that identifies at most one Consumer.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) enum Credential {
    Key(Digest),
    Subject(Box<Subject>),
}

/// Compiles a Consumer and reads its keys. A Consumer without a valid API key is kept, because it may still use a JWT.
pub(in crate::compile) fn prepare(
    index: &Index<'_>,
    teams: &TeamTable,
    Entry { loaded, spec }: Entry<'_, ConsumerSpec>,
    problems: &mut Vec<Problem>,
) -> Prepared {
    // `jwt` is read by `Prepared::register`, and `identity` by `loaded.identity()`.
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
    // A tenant is a namespace that is not one of the platform's. Its values get the namespace as a prefix, so that it
    // cannot spend from the buckets of others.
    let qualify = |name: &str| tenants::qualify(index, loaded, name);
    let text = |name: &Option<NameText>| name.as_deref().map(qualify);
    let unbound = Consumer {
        name: loaded.name.clone(),
        full_name: String::from(&loaded.name),
        // This number tells the Consumer apart from a deleted one with the same name.
        identity: loaded.identity(),
        organization: text(organization),
        team: text(team),
        user: text(user),
        labels: labels.iter().map(|(name, value)| (name.clone(), qualify(value))).collect(),
        trusted_for_end_users: *trusted_for_end_users,
        allowlist: allowed(loaded, "spec", limited_to, problems),
        model_aliases: aliases(loaded, model_aliases, problems),
        bound_by: None,
        key_successors: KeySuccessors::with_full_names(loaded),
        end_user: None,
        is_tenant: index.is_tenant(loaded),
    };
    // An alias is useless if the Consumer's Team does not allow its model.
    if let Some(team) = teams.binding(unbound.team.as_deref()) {
        for (alias, _) in unbound.model_aliases.iter().filter(|(_, model)| !team.reaches(model)) {
            let field = format!("spec.modelAliases[{}]", excerpt(alias));
            problems.push(loaded.ignored(&field, format!("a model that Team {} allows", team.resource)));
        }
    }
    let consumer = Arc::new(teams.bind(unbound));

    let mut keys = Vec::new();
    for (position, key) in api_keys.iter().enumerate() {
        let ApiKey { name, secret_ref, hash, not_after, limited_to, suspended, id, metadata, created_at } =
            key;

        let field = format!("spec.apiKeys[{position}]");
        let digest =
            key_values::digest(index, loaded, &field, hash.as_deref(), secret_ref.as_ref(), problems);
        // Only the key's hash is kept. A key that cannot be read has been reported, and is skipped.
        let Some(digest) = digest else { continue };

        let allowlist = allowed(loaded, &field, limited_to, problems);
        let details = KeyDetails {
            id: id.as_deref().map(Arc::from),
            metadata: metadata.as_ref().map(|Untyped(metadata)| metadata.to_string().into()),
            created_s: created_at.as_deref().and_then(parse_unix_seconds),
        };
        let record = KeyRecord {
            consumer: Arc::clone(&consumer),
            key: format!("{}/{name}", loaded.name).into(),
            not_after_s: not_after.as_deref().and_then(parse_unix_seconds),
            allowlist: if allowlist == Allowlist::default() { None } else { Some(Arc::new(allowlist)) },
            is_suspended: *suspended,
            details: if details == KeyDetails::default() { None } else { Some(Arc::new(details)) },
        };
        keys.push(PreparedKey { position, digest, record });
    }

    let certificate =
        certificate.as_ref().and_then(|spec| certificate_subject(&consumer, loaded, spec, problems));
    Prepared { consumer, keys, certificate }
}

/// Returns the valid entries of `modelAliases`, and reports the others.
pub(super) fn aliases(
    loaded: &Loaded,
    written: &BTreeMap<String, Pattern>,
    problems: &mut Vec<Problem>,
) -> BTreeMap<String, String> {
    let is_name =
        |name: &str| !name.is_empty() && !name.contains(|letter: char| letter == '*' || letter.is_control());

    let mut valid = BTreeMap::new();
    for (alias, model) in written {
        if is_name(alias) && is_name(model) {
            valid.insert(alias.clone(), model.to_string());
        } else {
            let field = format!("spec.modelAliases[{}]", excerpt(alias));
            problems.push(loaded.problem(&field, excerpt(model), "an alias and a model without wildcards"));
        }
    }
    valid
}

/// Returns the subject under which a client certificate identifies the Consumer.
fn certificate_subject(
    consumer: &Consumer,
    loaded: &Loaded,
    CertificateSubject { gateway, name }: &CertificateSubject,
    problems: &mut Vec<Problem>,
) -> Option<Subject> {
    let gateway = covers::qualified(&loaded.name.namespace, gateway);
    if consumer.is_tenant && gateway.split('/').next() != Some(&loaded.name.namespace) {
        let expected = "a Gateway in the Consumer's namespace";
        problems.push(loaded.problem("spec.certificate.gateway", excerpt(&gateway), expected));
        return None;
    }
    // Certificates are registered like tokens, under an issuer name that stands for the Gateway.
    Some(Subject { issuer: ConsumerTable::certificate_issuer(&gateway), name: name.clone() })
}

impl Prepared {
    /// Returns all credentials that the Consumer claims.
    pub(super) fn credentials(&self, spec: &ConsumerSpec) -> Box<[Credential]> {
        let keys = self.keys.iter().map(|key| Credential::Key(key.digest));
        let token =
            spec.jwt.as_ref().map(|jwt| Subject { issuer: jwt.issuer.clone(), name: jwt.subject.clone() });
        let subjects = token.into_iter().chain(self.certificate.clone());
        keys.chain(subjects.map(|subject| Credential::Subject(Box::new(subject)))).collect()
    }

    /// Adds the Consumer to `table`, with its credentials. Returns the credentials that another Consumer already owns.
    pub(super) fn register(
        self,
        Entry { loaded, spec }: Entry<'_, ConsumerSpec>,
        issuers: &IssuerTable,
        table: &mut ConsumerTable,
        problems: &mut Vec<Problem>,
    ) -> Vec<Credential> {
        let mut taken = Vec::new();
        table.add(&self.consumer);

        for PreparedKey { position, digest, record } in self.keys {
            if let Err(DuplicateCredential { owner }) = table.add_key(digest, record) {
                let expected = format!("a unique key (this key already belongs to {owner})");
                let expected = ProblemKind::TakenBy(resource_of(&owner)).expecting(expected);
                problems.push(loaded.problem(
                    &format!("spec.apiKeys[{position}]"),
                    excerpt(&spec.api_keys[position].name),
                    expected,
                ));
                taken.push(Credential::Key(digest));
            }
        }

        if let Some(Subject { issuer, name }) = self.certificate
            && let Err(DuplicateCredential { owner }) = table.add_subject(&issuer, &name, &self.consumer)
        {
            let expected = format!("a unique name (this certificate already belongs to {owner})");
            let expected = ProblemKind::TakenBy(resource_of(&owner)).expecting(expected);
            problems.push(loaded.problem("spec.certificate.name", excerpt(&name), expected));
            taken.push(Credential::Subject(Box::new(Subject { issuer, name })));
        }

        let Some(JwtSubject { issuer, subject }) = &spec.jwt else { return taken };
        if issuers.find(issuer).is_empty() {
            let expected =
                "the issuer of a JWT provider in a SecurityPolicy (no route accepts tokens from this issuer)";
            problems.push(loaded.problem("spec.jwt.issuer", excerpt(issuer), expected));
        }
        if let Err(DuplicateCredential { owner }) = table.add_subject(issuer, subject, &self.consumer) {
            let expected = format!("a unique subject (this subject already belongs to {owner})");
            let expected = ProblemKind::TakenBy(resource_of(&owner)).expecting(expected);
            problems.push(loaded.problem("spec.jwt.subject", excerpt(subject), expected));
            taken.push(Credential::Subject(Box::new(Subject {
                issuer: issuer.clone(),
                name: subject.clone(),
            })));
        }
        taken
    }
}

/// Compiles the `limitedTo` below `field`. Its `requestsAtOnce` is left to `concurrency_limits`.
pub(super) fn allowed(
    loaded: &Loaded,
    field: &str,
    limited_to: &LimitedTo,
    problems: &mut Vec<Problem>,
) -> Allowlist {
    let LimitedTo { models, routes, gateways, backends, backend_labels, addresses, requests_at_once: _ } =
        limited_to;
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
        // If a range is invalid, the list is empty and allows no address. `None` would allow all.
        addresses: (!addresses.is_empty()).then(|| {
            networks::read(loaded, &format!("{field}.limitedTo.addresses"), addresses, problems)
                .unwrap_or_default()
        }),
    }
}

/// Compiles `requestsAtOnce` into cluster-wide budgets. Each request reserves one slot and releases it when it ends.
pub(super) fn concurrency_limits(
    Entry { loaded, spec }: Entry<'_, ConsumerSpec>,
    successors: &KeySuccessors,
    problems: &mut Vec<Problem>,
) -> BudgetBuilder {
    let mut budgets = BudgetBuilder::default();
    if let Some(max) = spec.limited_to.requests_at_once {
        let name = loaded.name.to_string();
        add_concurrency_limit(
            loaded,
            &name,
            (Dimension::Consumer, name.clone()),
            max,
            &mut budgets,
            problems,
        );
    }

    // A key and its successors share their slots: the budget of each covers them all, with the newest one's limit.
    let mut limits = Vec::new();
    for key in &spec.api_keys {
        limits.extend(
            key.limited_to.requests_at_once.map(|max| (format!("{}/{}", loaded.name, key.name), max)),
        );
    }
    for (name, own_max) in &limits {
        let bucket = successors.bucket_name(name);
        let sharing = limits.iter().filter(|(other, _)| successors.bucket_name(other) == bucket);
        let newest = sharing.max_by_key(|(other, _)| successors.generation(other));
        let max = newest.map_or(*own_max, |(_, max)| *max);
        add_concurrency_limit(
            loaded,
            name,
            (Dimension::ApiKey, bucket.to_owned()),
            max,
            &mut budgets,
            problems,
        );
    }
    budgets
}

/// Adds a budget that lets at most `max` requests run at once. It matches the requests whose `dimension`, such as the
/// team, has the value `covered`. `owner` makes the budget's name unique.
pub(super) fn add_concurrency_limit(
    loaded: &Loaded,
    owner: &str,
    (dimension, covered): (Dimension, String),
    max: u32,
    budgets: &mut BudgetBuilder,
    problems: &mut Vec<Problem>,
) {
    let max = Amount::from(max);
    let budget = Budget {
        // The quota state recognizes a concurrency limit by this form of name.
        name: format!("Consumer/{owner}/at-once"),
        covers: BudgetSelector { matchers: vec![Matcher { dimension, patterns: vec![covered] }] },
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
    budgets::add(loaded, "spec.limitedTo", compiled, budgets, problems);
}

/// The window of a concurrency budget. Requests release their slots themselves, but a crashed node never does. The
/// rolling window refills the bucket over time, which recovers those slots.
pub(in crate::compile) fn concurrency_window(max: Amount) -> Window {
    Window::Rolling(Rolling { period_ms: SLOT_RECOVERY_MS, burst: max })
}

/// The Consumer that a credential belongs to. A key is named `namespace/consumer/key`.
fn resource_of(credential: &str) -> String {
    credential.split('/').take(2).collect::<Vec<_>>().join("/")
}
