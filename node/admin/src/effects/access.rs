//! Predicts which keys, models and routes callers would lose through a configuration change.
//!
//! Each affected Consumer is compared between the old and the new configuration. A loss is a phrase such as "the model
//! gpt-4o", which completes the summary's sentence "The caller X would lose ...".

use std::collections::BTreeSet;
use std::sync::Arc;

use tollgate_admin_types::effects::LostAccess;
use tollgate_config::edit::Edits;
use tollgate_crds::{Allowlist, Consumer, Forbidden, KeyRecord};
use tollgate_identity::consumer::ANONYMOUS;
use tollgate_runtime::clock;

use super::{Configs, models};

/// Lists the losses, ordered by caller.
pub(super) fn losses(edits: &Edits, configs: Configs<'_>) -> Vec<LostAccess> {
    let old = &configs.old.snapshot.consumers;
    let mut found = Vec::new();
    if old.allows_anonymous() && !configs.new.snapshot.consumers.allows_anonymous() {
        let loses = "all access, because requests would need an API key".to_owned();
        found.push(LostAccess { caller: ANONYMOUS.to_owned(), loses });
    }

    let changed_resources = || edits.changes.iter().map(|change| &change.key);
    // Any Consumer may have a key in a Secret, or belong to a Team.
    let may_affect_all = changed_resources().any(|key| key.kind == "Secret" || key.kind == "Team");
    let affected: Vec<&Arc<Consumer>> = if may_affect_all {
        old.all().collect()
    } else {
        let consumers = changed_resources().filter(|key| key.kind == "Consumer");
        consumers.filter_map(|key| old.by_name(&format!("{}/{}", key.namespace, key.name))).collect()
    };
    let known_models = models::declared(configs.new);
    for consumer in affected {
        for loses in consumer_losses(consumer, configs, &known_models) {
            found.push(LostAccess { caller: consumer.full_name.clone(), loses });
        }
    }
    found.sort_by(|one, other| one.caller.cmp(&other.caller));
    found
}

/// What one Consumer would lose: first through each of its unexpired keys, then through its own allowlists.
fn consumer_losses(
    consumer: &Consumer,
    configs: Configs<'_>,
    known_models: &BTreeSet<String>,
) -> Vec<String> {
    let old = &configs.old.snapshot.consumers;
    let new = &configs.new.snapshot.consumers;
    let now_s = clock::unix_ms() / 1_000;
    let is_current = |key: &&KeyRecord| key.not_after_s.is_none_or(|end_s| end_s > now_s);
    let mut lost = Vec::new();
    for key in old.keys_of(consumer).filter(is_current) {
        let name = key.key.rsplit('/').next().unwrap_or_default();
        // The key is followed by its hash, because it may get another name or move to another Consumer.
        let successor = old.hash_of(&key.key).and_then(|hash| new.by_hash(&hash)).filter(is_current);
        let Some(successor) = successor else {
            lost.push(format!("the key {name}"));
            continue;
        };
        let before: Vec<_> = key.allowlist.as_deref().into_iter().collect();
        let after: Vec<_> = successor.allowlist.as_deref().into_iter().collect();
        let of_key = narrowing(&before, &after, configs, known_models);
        lost.extend(of_key.into_iter().map(|what| format!("{what} with the key {name}")));
    }

    match new.by_name(&consumer.full_name) {
        Some(successor) => {
            let before: Vec<_> = consumer.allowlists().collect();
            let after: Vec<_> = successor.allowlists().collect();
            lost.extend(narrowing(&before, &after, configs, known_models));
        }
        None if lost.is_empty() && old.has_subject(consumer) => {
            lost.push("its token or certificate".to_owned());
        }
        None => {}
    }
    lost
}

/// The models and routes that all lists of `before` allow, and one of `after` does not.
fn narrowing(
    before: &[&Allowlist],
    after: &[&Allowlist],
    configs: Configs<'_>,
    known_models: &BTreeSet<String>,
) -> BTreeSet<String> {
    let mut lost = BTreeSet::new();
    if before == after {
        return lost;
    }
    for model in known_models.iter().chain(before.iter().flat_map(|list| list.model_patterns())) {
        let allows = |list: &&Allowlist| list.allows_model(model);
        if before.iter().all(allows) && !after.iter().all(allows) {
            lost.insert(format!("the model {model}"));
        }
    }
    for rule in configs.new.snapshot.routes.rules() {
        // `check` tests the model last, so `Forbidden::Model` means that the list allows the rule itself.
        let allows = |list: &&Allowlist| matches!(list.check(rule, ""), Ok(()) | Err(Forbidden::Model));
        if before.iter().all(allows) && !after.iter().all(allows) {
            lost.insert(format!("the route {}", rule.route));
        }
    }
    lost
}
