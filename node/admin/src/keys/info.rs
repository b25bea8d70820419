//! Describes a key: its state, its limits and its spend.

use jiff::Timestamp;
use serde_json::Value;
use tollgate_admin_types::key_lifecycle::KeyInfo;
use tollgate_admin_types::limits::Limits;
use tollgate_cluster::member::Member;
use tollgate_config::ActiveConfig;
use tollgate_config::people::Inactive;
use tollgate_crds::KeyRecord;
use tollgate_identity::person;
use tollgate_pipeline::quota::budget_status_of_key;
use tollgate_ratelimit::money::format_dollars;
use tollgate_runtime::clock;

use crate::limit_budgets::{Current, LimitHolder};

pub(crate) fn describe(key: &KeyRecord, config: &ActiveConfig, member: &Member) -> KeyInfo {
    let budget = holder(key).cost_budget(Current::of(config));
    // The quota state does not have a new budget yet, and nothing is spent then.
    let status = budget.map(|budget| budget_status_of_key(member, budget, "").unwrap_or_default());
    let metadata = key.details.as_ref().and_then(|details| details.metadata.as_deref());
    KeyInfo {
        name: key.key.to_string(),
        id: key.id().map(ToString::to_string),
        consumer: key.consumer.full_name.clone(),
        team: key.consumer.team.clone(),
        user: key.consumer.user.clone(),
        state: state(key, config).to_owned(),
        created_at: key.created_s().and_then(rfc_3339),
        expires_at: key.not_after_s.and_then(rfc_3339),
        metadata: metadata.and_then(|json| serde_json::from_str::<Value>(json).ok()?.as_object().cloned()),
        limits: limits(key, config),
        spent_usd: status.map(|status| format_dollars(status.spent)),
        resets_at: status.and_then(|status| status.resets_at(clock::unix_ms())),
    }
}

/// The holder of the key's Budgets.
pub(crate) fn holder(key: &KeyRecord) -> LimitHolder {
    let bucket = key.bucket_name();
    LimitHolder::key(&key.consumer.name, bucket.rsplit_once('/').map_or(bucket, |(_, name)| name))
}

pub(super) fn limits(key: &KeyRecord, config: &ActiveConfig) -> Limits {
    let concurrency = config.snapshot.quota.budgets.get(&format!("Consumer/{}/at-once", key.key));
    Limits {
        concurrent_requests: concurrency.and_then(|compiled| compiled.budget.limit.try_into().ok()),
        models: key.allowlist.iter().flat_map(|allowlist| allowlist.model_patterns()).cloned().collect(),
        ..holder(key).limits(Current::of(config))
    }
}

fn state(key: &KeyRecord, config: &ActiveConfig) -> &'static str {
    let consumers = &config.snapshot.consumers;
    if !consumers.hash_of(&key.key).is_some_and(|hash| consumers.is_enabled(&hash)) {
        return "revoked";
    }
    if key.not_after_s.is_some_and(|end_s| end_s <= clock::unix_ms() / 1_000) {
        return "expired";
    }
    match config.check_active(key, person::is_own_consumer) {
        Ok(()) => "active",
        Err(Inactive::Suspended) => "suspended",
        Err(Inactive::Lapsed) => "lapsed",
        Err(Inactive::Offboarded | Inactive::Ended) => "revoked",
    }
}

fn rfc_3339(unix_s: u64) -> Option<String> {
    Some(Timestamp::from_second(unix_s.try_into().ok()?).ok()?.to_string())
}
