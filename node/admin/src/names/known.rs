//! Collects the names that a configuration knows, against which typed names are resolved.

use std::borrow::Cow;
use std::collections::HashMap;

use tollgate_crds::{CompiledBudget, Snapshot, Spellings, folded};

use super::resolve::{Kind, Resolved, resolve};
use crate::bucket_values::only_value;

/// An index of the known names of one kind, for resolving the many names of a file.
pub(crate) struct KnownNames<'a> {
    kind: Kind,
    snapshot: &'a Snapshot,
    /// The spellings of each name.
    by_folded: HashMap<String, Vec<String>>,
}

/// Resolves one name against all that the configuration knows.
pub(crate) fn resolve_in(snapshot: &Snapshot, kind: Kind, typed: &str) -> Resolved {
    let tidy = kind.tidy(typed);
    // Tidying makes another name out of `Ann <ann@example.com>`.
    let other_name = Some(typed).filter(|typed| folded(typed).ne(folded(&tidy)));
    let names = other_name.into_iter().chain([tidy.as_str()]);
    let candidates = names.flat_map(|name| known(snapshot, kind, Spellings::Of(name)));
    resolve(kind, typed, sign_in_spelling(snapshot, kind, typed).into_iter().chain(candidates))
}

/// The teams that have a Team or a Consumer.
pub(crate) fn declared_teams(snapshot: &Snapshot) -> impl Iterator<Item = &str> {
    let of_consumers = snapshot.consumers.names(Kind::Team.dimension(), Spellings::All);
    snapshot.teams.all().map(|(name, _)| name.as_str()).chain(of_consumers)
}

impl<'a> KnownNames<'a> {
    pub(crate) fn new(snapshot: &'a Snapshot, kind: Kind) -> Self {
        let mut names = Self { kind, snapshot, by_folded: HashMap::new() };
        for name in known(snapshot, kind, Spellings::All) {
            names.add(&name);
        }
        names
    }

    /// Like [`resolve_in`]. A new name is known from then on, so that its later spellings mean the same.
    pub(crate) fn resolve(&mut self, typed: &str) -> Resolved {
        let key: String = folded(&self.kind.tidy(typed)).collect();
        let spellings = self.by_folded.get(&key).into_iter().flatten().map(Cow::from);
        let of_sign_in = sign_in_spelling(self.snapshot, self.kind, typed);
        let resolved = resolve(self.kind, typed, of_sign_in.into_iter().chain(spellings));
        self.add(&resolved.name);
        resolved
    }

    fn add(&mut self, name: &str) {
        let spellings = self.by_folded.entry(folded(name).collect()).or_default();
        if !spellings.iter().any(|listed| listed == name) {
            spellings.push(name.to_owned());
        }
    }
}

/// The known names, with repetitions. It has at least the `wanted` ones. Those of policies come first, so that a name
/// with several spellings resolves to one that has limits.
fn known<'a>(
    snapshot: &'a Snapshot,
    kind: Kind,
    wanted: Spellings<'a>,
) -> impl Iterator<Item = Cow<'a, str>> {
    let of_policies = snapshot.names_in_policies(kind.dimension(), wanted).map(Cow::from);
    let budgets = snapshot.quota.budgets.with_overrides();
    let of_overrides = budgets.flat_map(move |budget| overridden(budget, kind)).map(Cow::from);

    let of_consumers = snapshot.consumers.names(kind.dimension(), wanted);
    let of_tokens = snapshot.admin_tokens.all().filter_map(move |token| match kind {
        Kind::Organization => token.grant.organization.as_deref(),
        Kind::Team => token.grant.team.as_deref(),
        Kind::User => token.grant.user.as_deref(),
    });
    of_policies.chain(of_overrides).chain(of_consumers.chain(of_tokens).map(Cow::from))
}

/// The names for which a budget has an override.
fn overridden(budget: &CompiledBudget, kind: Kind) -> impl Iterator<Item = String> {
    let buckets = budget.overrides.keys().chain(budget.temporary_overrides.keys());
    buckets.filter_map(move |bucket| only_value(&budget.budget, bucket, &kind.dimension()))
}

/// The name that the owner of a typed e-mail address has after signing in. It is in use even if no resource has it.
fn sign_in_spelling<'a>(snapshot: &Snapshot, kind: Kind, typed: &str) -> Option<Cow<'a, str>> {
    let is_address = kind == Kind::User && typed.contains('@');
    let is_lowercased = snapshot.sign_in.as_ref().is_some_and(|sign_in| sign_in.lowercases_users());
    (is_address && is_lowercased).then(|| kind.tidy(typed).into())
}
