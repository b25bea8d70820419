//! Finds the policies that a change of Consumers or Teams stops applying.
//!
//! A key is followed by its hash. A new key extends the earlier keys of its Consumer, so it is compared with those.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use tollgate_config::edit::Edits;
use tollgate_crds::{Allowlist, Caller, Consumer, ConsumerTable, KeyRecord, Policy, Snapshot};
use tollgate_ratelimit::selector::Dimension;
use tollgate_runtime::clock;

use super::{Findings, Snapshots};

/// A new caller is compared with at most this many earlier ones. Leaving one out can only add warnings.
const MAX_EARLIER_CALLERS: usize = 16;

/// The `limitedTo` of a caller's Team, Consumer and key, and the aliases that they are read with.
#[derive(PartialEq, Eq, Hash)]
pub(super) struct Limits<'a> {
    /// Each list that restricts anything, after the name of its resource.
    pub(super) lists: Vec<(String, &'a Allowlist)>,
    pub(super) aliases: &'a BTreeMap<String, String>,
}

pub(super) fn find(
    edits: &Edits,
    snapshots @ Snapshots { old, new }: Snapshots<'_>,
    findings: &mut Findings,
) {
    let changed_resources = || edits.changes.iter().map(|change| &change.key);
    let mut affected: Vec<&Arc<Consumer>> = Vec::new();
    let mut created: Vec<&Arc<Consumer>> = Vec::new();
    for key in changed_resources().filter(|key| key.kind == "Consumer") {
        let name = format!("{}/{}", key.namespace, key.name);
        match old.consumers.by_name(&name) {
            Some(existing) => affected.push(existing),
            None => created.extend(new.consumers.by_name(&name)),
        }
    }
    compare_created(&created, snapshots, findings);

    if changed_resources().any(|key| key.kind == "Team") {
        let has_changed =
            |consumer: &&Arc<Consumer>| new.consumers.by_name(&consumer.full_name) != Some(*consumer);
        affected.extend(old.consumers.all().filter(has_changed));
        for (team, _) in old.teams.all() {
            let members = [old.teams.member(team), new.teams.member(team)];
            let [before, after] = members.each_ref().map(keyless);
            for policy in lost(snapshots, before, after) {
                findings.add(&policy, format!("the team {team}"));
            }
            for (resource, list) in Limits::of(before).lists {
                for model in opened_by_aliases(list, before, after) {
                    findings.add(&resource, format!("the model {model}"));
                }
            }
        }
    }
    for consumer in affected {
        compare_consumer(consumer, snapshots, findings);
    }
}

/// The distinct limits of all callers that have any.
pub(super) fn all_limits(snapshot: &Snapshot) -> HashSet<Limits<'_>> {
    let consumers = snapshot.consumers.all().map(|consumer| keyless(consumer));
    let keys = snapshot.consumers.keys().filter(|key| key.allowlist.is_some()).map(Caller::of_key);
    let teams = snapshot.teams.all().map(|(_, team)| Limits {
        lists: vec![(format!("Team {}", team.resource), &team.allowlist)],
        aliases: &team.model_aliases,
    });
    let all = consumers.chain(keys).map(Limits::of).chain(teams);
    all.filter(|limits| !limits.lists.is_empty()).collect()
}

/// A new Consumer extends the other Consumers of its user.
fn compare_created(
    created: &[&Arc<Consumer>],
    snapshots @ Snapshots { old, .. }: Snapshots<'_>,
    findings: &mut Findings,
) {
    let mut of_user: HashMap<&str, Vec<&Consumer>> =
        created.iter().filter_map(|consumer| Some((consumer.user.as_deref()?, Vec::new()))).collect();
    if !of_user.is_empty() {
        for consumer in old.consumers.all() {
            if let Some(others) = consumer.user.as_deref().and_then(|user| of_user.get_mut(user)) {
                others.push(consumer);
            }
        }
    }

    for consumer in created {
        let others = consumer.user.as_deref().map_or(&[][..], |user| &of_user[user]);
        let earlier = others.iter().map(|other| keyless(other));
        for policy in lost_by_all(snapshots, earlier, keyless(consumer)) {
            findings.add(&policy, format!("the consumer {}", consumer.full_name));
        }
        find_misspelled_team(consumer, old, findings);
    }
}

/// Finds a Team whose name differs from the consumer's team only in case.
fn find_misspelled_team(consumer: &Consumer, old: &Snapshot, findings: &mut Findings) {
    let Some(spelling) = consumer.team.as_deref().filter(|_| consumer.bound_by.is_none()) else { return };
    let is_meant = |name: &str| name != spelling && name.eq_ignore_ascii_case(spelling.trim());
    for (_, team) in old.teams.all().filter(|(name, _)| is_meant(name)) {
        let what = format!("the consumer {}, whose team is spelled `{spelling}`", consumer.full_name);
        findings.add(&format!("Team {}", team.resource), what);
    }
}

fn compare_consumer(
    consumer: &Consumer,
    snapshots @ Snapshots { old, new }: Snapshots<'_>,
    findings: &mut Findings,
) {
    let old_keys: Vec<&KeyRecord> = old.consumers.keys_of(consumer).collect();
    for key in &old_keys {
        let Some(successor) = same_key(key, &old.consumers, &new.consumers) else { continue };
        for policy in lost(snapshots, Caller::of_key(key), Caller::of_key(successor)) {
            findings.add(&policy, format!("the key {}", successor.key));
        }
        find_new_buckets(old, key, successor, findings);
    }

    let Some(successor) = new.consumers.by_name(&consumer.full_name) else { return };
    if successor.team != consumer.team {
        find_misspelled_team(successor, old, findings);
    }
    if old_keys.is_empty() {
        for policy in lost(snapshots, keyless(consumer), keyless(successor)) {
            findings.add(&policy, format!("the consumer {}", consumer.full_name));
        }
    }
    let now_s = clock::unix_ms() / 1_000;
    let is_new = |key: &&KeyRecord| same_key(key, &new.consumers, &old.consumers).is_none();
    for key in new.consumers.keys_of(successor).filter(is_new) {
        let valid = old_keys.iter().filter(|earlier| earlier.not_after_s.is_none_or(|end_s| end_s > now_s));
        for policy in
            lost_by_all(snapshots, valid.map(|earlier| Caller::of_key(earlier)), Caller::of_key(key))
        {
            // The Consumer is edited to add the key, which must not pass for an intended edit of its limits.
            let is_own = policy == resource_of(consumer);
            let policy = if is_own { format!("The limitedTo of the other keys of {policy}") } else { policy };
            findings.add(&policy, format!("the key {}", key.key));
        }
    }
}

/// Finds the budgets in which a renamed key starts afresh, because its buckets are known by name.
fn find_new_buckets(old: &Snapshot, key: &KeyRecord, renamed: &KeyRecord, findings: &mut Findings) {
    let [before, after] =
        [key, renamed].map(|record| record.consumer.key_successors.bucket_name(&record.key));
    if before == after {
        return;
    }
    let has_moved = key.consumer.name != renamed.consumer.name;
    let is_per_name = |policy: &Policy<'_>| {
        policy.is_per(&Dimension::ApiKey) || (has_moved && policy.is_per(&Dimension::Consumer))
    };
    for policy in
        old.policies().filter(|policy| is_per_name(policy) && policy.applies_to(Caller::of_key(key)))
    {
        findings.add(
            &policy.resource(),
            format!("the key {} with the bucket and override of {}", renamed.key, key.key),
        );
    }
}

/// The key of `to` that has the same value as `key` of `from`.
fn same_key<'a>(key: &KeyRecord, from: &ConsumerTable, to: &'a ConsumerTable) -> Option<&'a KeyRecord> {
    to.by_hash(&from.hash_of(&key.key)?)
}

/// The policies that a new caller lacks although all `earlier` ones have them. Their holder could avoid any other.
fn lost_by_all<'a>(
    snapshots: Snapshots<'_>,
    earlier: impl Iterator<Item = Caller<'a>>,
    new: Caller<'_>,
) -> BTreeSet<String> {
    let each = earlier.take(MAX_EARLIER_CALLERS).map(|earlier| lost(snapshots, earlier, new));
    each.reduce(|common, next| &common & &next).unwrap_or_default()
}

/// The policies that apply to `before` in the old configuration, and not to `after` in the new one.
fn lost(Snapshots { old, new }: Snapshots<'_>, before: Caller<'_>, after: Caller<'_>) -> BTreeSet<String> {
    let mut lost = BTreeSet::new();
    if before == after {
        return lost;
    }
    // A resource may have a budget for each key, so any of its budgets counts as the same policy.
    let kept: HashSet<String> = new.policies_of(after).into_iter().map(Policy::resource).collect();
    let has_own_limit = kept.contains(&resource_of(after.consumer));
    for policy in old.policies_of(before) {
        // A `requestsAtOnce` that was copied to another Consumer is a budget of that Consumer.
        if has_own_limit && policy.resource() == resource_of(before.consumer) {
            continue;
        }
        if !policy.successor(new).is_some_and(|next| next.applies_to(after))
            && !kept.contains(&policy.resource())
        {
            lost.insert(policy.resource());
        }
    }

    let old_limits = Limits::of(before);
    let new_limits = Limits::of(after);
    let new_lists: Vec<&Allowlist> = new_limits.lists.iter().map(|(_, list)| *list).collect();
    for (resource, list) in old_limits.lists {
        if !list.is_implied_by(&new_lists) || opened_by_aliases(list, before, after).next().is_some() {
            lost.insert(resource);
        }
    }
    lost
}

/// The models that `list` keeps from `before`, and that the aliases of `after` or their absence let through.
fn opened_by_aliases<'a>(
    list: &'a Allowlist,
    before: Caller<'a>,
    after: Caller<'a>,
) -> impl Iterator<Item = &'a String> {
    let reaches = |caller: Caller<'_>, model: &String| {
        let aliases = &caller.consumer.model_aliases;
        // An alias hides the model of its own name.
        let is_direct = list.allows_model(model) && !aliases.contains_key(model);
        let is_allowed = |alias: &String| list.allows_model(alias) || list.allows_model(model);
        is_direct || aliases.iter().any(|(alias, target)| target == model && is_allowed(alias))
    };
    let models = after.consumer.model_aliases.values().chain(before.consumer.model_aliases.keys());
    models.filter(move |model| list.limits_models() && reaches(after, model) && !reaches(before, model))
}

impl<'a> Limits<'a> {
    fn of(Caller { consumer, key }: Caller<'a>) -> Self {
        let restricts = |list: &&Allowlist| **list != Allowlist::default();
        let mut lists = Vec::new();
        if let Some(team) = consumer.bound_by.as_ref().filter(|team| restricts(&&team.allowlist)) {
            lists.push((format!("Team {}", team.resource), &team.allowlist));
        }
        let of_key = key.and_then(|key| key.allowlist.as_deref());
        let own = of_key.into_iter().chain([&consumer.allowlist]).filter(restricts);
        lists.extend(own.map(|list| (resource_of(consumer), list)));
        Self { lists, aliases: &consumer.model_aliases }
    }
}

const fn keyless(consumer: &Consumer) -> Caller<'_> {
    Caller { consumer, key: None }
}

fn resource_of(consumer: &Consumer) -> String {
    format!("Consumer {}", consumer.full_name)
}
