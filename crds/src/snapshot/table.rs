//! The routing table for model requests: an index of the matches of all rules.
//!
//! ```text
//! host ─▶ exact host ──▶ longest wildcard … shortest ─▶ any host
//!            │
//!            └─ model ─▶ entries that match exactly this model ┐ merged by rank
//!                        entries without an exact model        ┘
//! ```
//!
//! A lookup reads only the tables that match the host and, in each, the entries for the requested model and those
//! without an exact model.
//!
//! An *entry* is one match of one rule, and its *rank* is its position in Gateway API's precedence order. The first
//! matching entry normally wins. The exception is *specificity*: if a rule is written with `models`, a more specific
//! name wins whatever its rank, so `gpt-4*` beats `gpt-*`.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use foldhash::fast::RandomState;
use http::HeaderMap;
use tollgate_api_types::models::{ListedModel, ModelDetails};

use super::host::HostMap;
use super::listener_table::ListenerIds;
use super::specificity::{MatchSyntax, Specificity};
use super::{Access, HeaderMatch, HostPattern, ListenerId, Rule, ValueMatch};

/// The default for `modelsOwnedBy`.
pub(crate) const DEFAULT_MODEL_OWNER: &str = "tollgate";

/// The compiled routes, indexed so that a lookup does not scan all of them.
#[derive(Debug, Default)]
pub struct RouteTable {
    hosts: HostMap<HostTable>,
    /// The distinct authentication requirements of each listener's rules. `None` stands for rules without any.
    auth_requirements: HashMap<ListenerId, Vec<Option<Arc<Access>>>, RandomState>,
    rules: Vec<Arc<Rule>>,
    /// By index, the rules that are not excluded from the model list.
    listings: HashMap<usize, Listing, RandomState>,
    /// The model patterns of invalid routes. Their requests are refused, and do not fall through to a less specific
    /// rule.
    blocked_models: Vec<(Specificity, ValueMatch)>,
    #[cfg(test)]
    pub(crate) checked_count: std::sync::atomic::AtomicUsize,
}

/// The entries of one host pattern. Each list is sorted by rank.
#[derive(Debug, Default)]
struct HostTable {
    by_model: HashMap<String, Vec<Entry>, RandomState>,
    /// The entries without an exact model.
    other: Vec<Entry>,
    /// The models that `/v1/models` lists for this host.
    listed: Vec<ModelListEntry>,
}

/// One match of one rule. An exact model is the index key, and is not repeated in `headers`.
#[derive(Clone, Debug)]
struct Entry {
    /// The position in precedence order. Lower ranks are tried first.
    rank: usize,
    /// How specific the condition on the model is. `None` unless that is the entry's only condition.
    specificity: Option<Specificity>,
    listener_ids: Arc<[ListenerId]>,
    headers: Arc<[HeaderMatch]>,
    rule: Arc<Rule>,
}

/// An entry of the model list, and the listeners that serve it.
#[derive(Clone, Debug)]
struct ModelListEntry {
    model: ListedModel,
    listener_ids: Arc<[ListenerId]>,
}

/// A listener that a route is attached to, and the hosts that both serve.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Attachment {
    pub(crate) host: Option<HostPattern>,
    pub(crate) listener_id: ListenerId,
}

/// The attributes of a rule's models in the model list.
#[derive(Clone, Debug)]
pub(crate) struct Listing {
    pub(crate) owned_by: String,
    pub(crate) created_at_s: u64,
}

/// A match to insert into the table. Entries are ordered by route, rule and match.
#[derive(Debug)]
pub(crate) struct NewEntry {
    pub(crate) rule: Arc<Rule>,
    pub(crate) headers: Vec<HeaderMatch>,
    pub(crate) syntax: MatchSyntax,
    pub(crate) attachments: Arc<[Attachment]>,
    /// If `None`, the rule's models are omitted from the model list.
    pub(crate) listing: Option<Listing>,
}

/// Collects entries, then ranks them.
#[derive(Debug, Default)]
pub(crate) struct TableBuilder {
    pub(crate) entries: Vec<NewEntry>,
    blocked_models: Vec<(Specificity, ValueMatch)>,
    rules: Vec<Arc<Rule>>,
}

impl RouteTable {
    /// Returns the matching rule on a listener. `host` is lowercase and has no port. `model` is from the request body.
    ///
    /// Also returns `None` if the rule requires authentication. Callers that authenticate use
    /// `find_including_protected`.
    ///
    /// More specific hosts are tried first. Within a host, Gateway API's precedence applies: most header matches,
    /// oldest route, route name, rule order. If a rule uses `models`, a more specific model name overrides that order.
    pub fn find(
        &self,
        listener_id: ListenerId,
        host: &str,
        model: &str,
        headers: &HeaderMap,
    ) -> Option<&Arc<Rule>> {
        self.find_including_protected(listener_id, host, model, headers).filter(|rule| rule.access.is_none())
    }

    /// Like [`Self::find`], but includes rules that require authentication. The caller must enforce the rule's
    /// `access`.
    pub fn find_including_protected(
        &self,
        listener_id: ListenerId,
        host: &str,
        model: &str,
        headers: &HeaderMap,
    ) -> Option<&Arc<Rule>> {
        for (_, table) in self.hosts.matching(host) {
            let with_model = table.by_model.get(model).map_or(&[][..], Vec::as_slice);
            let mut best: Option<&Entry> = None;
            for entry in merge(with_model, &table.other) {
                #[cfg(test)]
                self.checked_count.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
                let is_better = best.is_none_or(|best| entry.overrides(best));
                if is_better && entry.listener_ids.contains(&listener_id) && entry.matches(model, headers) {
                    best = Some(entry);
                    // Only a wildcard or regex match on the model can be overridden by a later entry.
                    if entry.specificity.is_none_or(Specificity::is_exact) {
                        break;
                    }
                }
            }
            if let Some(best) = best {
                return if self.is_blocked(best, model) { None } else { Some(&best.rule) };
            }
        }
        None
    }

    /// Whether a rejected route names `model` more specifically than the entry that would serve it.
    fn is_blocked(&self, entry: &Entry, model: &str) -> bool {
        let Some(served) = entry.specificity else { return false };
        self.blocked_models
            .iter()
            .any(|(blocked, pattern)| blocked.overrides(served) && pattern.matches(model.as_bytes()))
    }

    /// Returns the rules that serve some model for a host, in order of precedence. If `headers` is given, a rule's
    /// other conditions must match them. Scans all rules of the host.
    pub fn rules_of_host(
        &self,
        listener_id: ListenerId,
        host: &str,
        headers: Option<&HeaderMap>,
    ) -> Vec<Arc<Rule>> {
        let is_match = |entry: &&Entry| {
            // The conditions on the model are left out, so the empty model name below is never compared.
            let mut conditions = entry.headers.iter().filter(|header| header.name != super::MODEL_HEADER);
            entry.listener_ids.contains(&listener_id)
                && headers.is_none_or(|headers| conditions.all(|header| header.matches("", headers)))
        };
        let mut rules = Vec::new();
        let mut seen = HashSet::new();
        for (_, table) in self.hosts.matching(host) {
            let mut entries: Vec<_> =
                table.by_model.values().flatten().chain(&table.other).filter(is_match).collect();
            entries.sort_by_key(|entry| entry.rank);
            let distinct = entries.into_iter().filter(|entry| seen.insert(entry.rule.index));
            rules.extend(distinct.map(|entry| Arc::clone(&entry.rule)));
        }
        rules
    }

    /// Returns the distinct models of this host for the model list, in order of precedence.
    pub fn models(&self, listener_id: ListenerId, host: &str) -> Vec<ListedModel> {
        let mut models = Vec::new();
        let mut seen = HashSet::new();
        for listed in self.hosts.matching(host).flat_map(|(_, table)| &table.listed) {
            if listed.listener_ids.contains(&listener_id) && seen.insert(listed.model.id.as_str()) {
                models.push(listed.model.clone());
            }
        }
        models
    }

    /// Whether the rule's models belong in the model list.
    pub fn is_listed(&self, rule: &Rule) -> bool {
        self.listings.contains_key(&rule.index)
    }

    /// Builds the model list's entry for the model `id` of `rule`. Its `details` are left empty.
    pub fn model(&self, rule: &Rule, id: String) -> ListedModel {
        let listing = self.listings.get(&rule.index);
        ListedModel {
            id,
            owned_by: listing.map_or(DEFAULT_MODEL_OWNER, |listing| &listing.owned_by).to_owned(),
            created_at_s: listing.map_or(0, |listing| listing.created_at_s),
            details: ModelDetails::default(),
        }
    }

    /// Returns the specificity of the best hostname under which a route serves `host`, or `None` if no route does. An
    /// exact name ranks above any wildcard, and a wildcard ranks above no hostname.
    pub fn host_specificity(&self, listener_id: ListenerId, host: &str) -> Option<usize> {
        let serves =
            |entries: &[Entry]| entries.iter().any(|entry| entry.listener_ids.contains(&listener_id));
        let is_served =
            |table: &HostTable| serves(&table.other) || table.by_model.values().any(|all| serves(all));
        self.hosts.matching(host).find(|(_, table)| is_served(table)).map(|(specificity, _)| specificity)
    }

    /// Returns the distinct authentication requirements of a listener's rules. `None` stands for rules without any.
    pub fn auth_requirements(&self, listener_id: ListenerId) -> &[Option<Arc<Access>>] {
        self.auth_requirements.get(&listener_id).map_or(&[], Vec::as_slice)
    }

    /// Returns a test of whether the rule's wildcards accept a model, on any host and with any headers.
    pub fn wildcard_test(&self, rule: &Rule) -> impl Fn(&str) -> bool {
        let entries = self.hosts.patterns().into_values().flat_map(|table| &table.other);
        let own: Vec<&Entry> = entries.filter(|entry| entry.rule.index == rule.index).collect();
        move |model| {
            own.iter().any(|entry| {
                let mut conditions = entry.headers.iter().filter(|header| header.name == super::MODEL_HEADER);
                conditions.all(|header| header.value.matches(model.as_bytes()))
            })
        }
    }

    /// Returns all rules, by index.
    pub fn rules(&self) -> &[Arc<Rule>] {
        &self.rules
    }

    /// Calls `visit` with each match: its host pattern, its listeners, its exact model and its other conditions.
    pub(super) fn for_each_match(
        &self,
        mut visit: impl FnMut(&str, &[ListenerId], Option<&str>, &[HeaderMatch]),
    ) {
        for (host, table) in self.hosts.patterns() {
            for (model, entries) in &table.by_model {
                for entry in entries {
                    visit(&host, &entry.listener_ids, Some(model), &entry.headers);
                }
            }
            for entry in &table.other {
                visit(&host, &entry.listener_ids, None, &entry.headers);
            }
        }
    }

    /// Formats the entries of each host pattern in order, for [`super::describe`].
    pub(super) fn patterns(&self) -> BTreeMap<String, Vec<String>> {
        self.hosts.patterns().into_iter().map(|(host, table)| (host, table.lines())).collect()
    }
}

impl HostTable {
    fn lines(&self) -> Vec<String> {
        let with_model = self
            .by_model
            .iter()
            .flat_map(|(model, entries)| entries.iter().map(move |entry| (format!("model {model}"), entry)));
        let other = self.other.iter().map(|entry| ("any model".to_owned(), entry));
        let mut all: Vec<_> = with_model.chain(other).collect();
        all.sort_by_key(|(_, entry)| entry.rank);
        let line = |(label, Entry { listener_ids, headers, rule, .. }): (String, &Entry)| {
            let headers: Vec<String> = headers.iter().map(|header| format!(" {header}")).collect();
            format!("{label}{} at {} -> rule {}", headers.concat(), ListenerIds(listener_ids), rule.index)
        };
        all.into_iter().map(line).collect()
    }
}

impl Entry {
    /// Whether this entry wins over `earlier`, which has the better rank. It does if its condition on the model is
    /// narrower, and one of the two rules is written with `models`.
    fn overrides(&self, earlier: &Self) -> bool {
        self.specificity.zip(earlier.specificity).is_some_and(|(own, earlier)| own.overrides(earlier))
    }

    fn matches(&self, model: &str, headers: &HeaderMap) -> bool {
        self.headers.iter().all(|header| header.matches(model, headers))
    }
}

/// Merges two lists that are sorted by rank.
fn merge<'a>(mut a: &'a [Entry], mut b: &'a [Entry]) -> impl Iterator<Item = &'a Entry> {
    std::iter::from_fn(move || {
        let from = match (a.first(), b.first()) {
            (Some(left), Some(right)) if right.rank < left.rank => &mut b,
            (Some(_), _) => &mut a,
            (None, _) => &mut b,
        };
        let (first, rest) = from.split_first()?;
        *from = rest;
        Some(first)
    })
}

impl TableBuilder {
    /// Returns the index that the next rule must have.
    pub(crate) fn next_index(&self) -> usize {
        self.rules.len()
    }

    /// Adds a rule. Add its matches with [`Self::add`].
    pub(crate) fn add_rule(&mut self, rule: &Arc<Rule>) {
        self.rules.push(Arc::clone(rule));
    }

    /// Adds one match of a rule.
    pub(crate) fn add(&mut self, entry: NewEntry) {
        self.entries.push(entry);
    }

    /// Stops broader rules from serving the models of rejected routes: a typo must not send private prompts to a public
    /// provider.
    pub(crate) fn block_models(&mut self, models: impl Iterator<Item = HeaderMatch>) {
        for model in models {
            let specificity = Specificity::of(std::slice::from_ref(&model), MatchSyntax::Models);
            if let Some(specificity) = specificity {
                self.blocked_models.push((specificity, model.value));
            }
        }
    }

    /// Ranks and indexes the entries. The sort is stable, so ties keep their insertion order.
    pub(crate) fn build(mut self) -> RouteTable {
        self.entries.sort_by_cached_key(|entry| {
            // `models: ["*"]` matches every request, so it ranks below any real condition.
            let is_any = Specificity::of(&entry.headers, entry.syntax).is_some_and(Specificity::is_any_model);
            // Entries with more conditions come first.
            (std::cmp::Reverse(entry.headers.len()), is_any)
        });
        let mut table =
            RouteTable { rules: self.rules, blocked_models: self.blocked_models, ..RouteTable::default() };
        for (rank, entry) in self.entries.into_iter().enumerate() {
            insert(&mut table, rank, entry);
        }
        table
    }
}

/// Indexes one match under each of its hosts, and records its listed model and its authentication requirement.
fn insert(table: &mut RouteTable, rank: usize, entry: NewEntry) {
    let specificity = Specificity::of(&entry.headers, entry.syntax);
    let model = entry.headers.iter().find_map(HeaderMatch::exact_model).map(str::to_owned);
    let headers: Arc<[HeaderMatch]> =
        entry.headers.into_iter().filter(|header| header.exact_model().is_none()).collect();
    if let Some(listing) = &entry.listing {
        table.listings.insert(entry.rule.index, listing.clone());
    }

    let access = &entry.rule.access;
    for Attachment { listener_id, .. } in entry.attachments.iter() {
        let requirements = table.auth_requirements.entry(*listener_id).or_default();
        // Rules with the same policy share one `Arc`, so duplicates are found by address.
        let address = access.as_ref().map(Arc::as_ptr);
        if !requirements.iter().any(|other| other.as_ref().map(Arc::as_ptr) == address) {
            requirements.push(access.clone());
        }
    }
    for (host, listener_ids) in by_host(&entry.attachments) {
        let host_table = table.hosts.entry(host);
        if let Some(id) = model.clone()
            && let Some(Listing { owned_by, created_at_s }) = entry.listing.clone()
        {
            let model = ListedModel { id, owned_by, created_at_s, details: ModelDetails::default() };
            host_table.listed.push(ModelListEntry { model, listener_ids: Arc::clone(&listener_ids) });
        }
        let entries = match &model {
            Some(model) => host_table.by_model.entry(model.clone()).or_default(),
            None => &mut host_table.other,
        };
        entries.push(Entry {
            rank,
            specificity,
            listener_ids,
            headers: Arc::clone(&headers),
            rule: Arc::clone(&entry.rule),
        });
    }
}

/// Groups a route's listeners by host.
pub(super) fn by_host(attachments: &[Attachment]) -> BTreeMap<Option<&HostPattern>, Arc<[ListenerId]>> {
    let mut listener_ids: BTreeMap<Option<&HostPattern>, Vec<ListenerId>> = BTreeMap::new();
    for Attachment { host, listener_id } in attachments {
        listener_ids.entry(host.as_ref()).or_default().push(*listener_id);
    }
    listener_ids.into_iter().map(|(host, listener_ids)| (host, listener_ids.into())).collect()
}

#[cfg(test)]
#[path = "table_test.rs"]
mod tests;
