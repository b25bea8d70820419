//! Checks that a team admin or member only replaces a key of a Consumer that an admin has created.
//!
//! An additional key would escape the restrictions that the admin put on the existing ones. So a new key must name a
//! valid key that it replaces, and that old key must end soon.

use jiff::{SignedDuration, Timestamp};
use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::keys::KeyChange;
use tollgate_config::created_keys::ConsumerManifest;
use tollgate_crds::{CompiledBudget, KeyRecord, ResourceName, Snapshot};
use tollgate_ratelimit::selector::Dimension;
use tollgate_runtime::clock;

use crate::bucket_values::only_value;

/// How long the old key may stay valid: 7 days, and 5 minutes for a client whose clock is ahead.
const MAX_GRACE: SignedDuration = SignedDuration::from_mins(7 * 24 * 60 + 5);

/// The Consumer in which a key is to be replaced.
pub(super) struct Replacement<'a> {
    pub(super) consumer: &'a ResourceName,
    pub(super) manifest: &'a ConsumerManifest,
    pub(super) snapshot: &'a Snapshot,
}

impl Replacement<'_> {
    /// Checks that the key named `old` may be replaced. Returns its expiry, if it has one, which the replacement must
    /// not outlive.
    pub(super) fn check(
        &self,
        old: Option<&str>,
        request: &KeyChange,
    ) -> Result<Option<Timestamp>, ApiError> {
        let refuse = |reason: &str| {
            Err(ApiError::forbidden(format!("an admin manages {}, so {reason}", self.consumer)))
        };
        let Some(old) = old.filter(|old| self.is_valid(old)) else {
            return refuse("you can only delete its keys, or replace those that are still valid");
        };

        let is_removed = request.remove.as_deref() == Some(old);
        if !is_removed && !ends_within_grace(request, old) {
            return refuse("the key that you replace must end within 7 days");
        }

        // While a key and its replacement are both valid, neither can be replaced again. Otherwise keys could multiply.
        let mut pairs = self
            .manifest
            .origins
            .iter()
            .filter_map(|(name, origin)| Some([name.as_str(), origin.replaces.as_deref()?]));
        if let Some([successor, predecessor]) =
            pairs.find(|pair| pair.contains(&old) && pair.iter().all(|name| self.is_valid(name)))
        {
            return refuse(&format!("you must first delete {predecessor}, which {successor} has replaced"));
        }

        if let Some(budget) = self.snapshot.quota.budgets.all().find(|budget| self.has_override(budget, old))
        {
            return refuse(&format!("ask them to replace {old}: {} has an override for it", budget.resource));
        }
        Ok(self.enabled_key(old).and_then(expiry))
    }

    /// The Consumer's key with this name, unless it is revoked.
    fn enabled_key(&self, name: &str) -> Option<&KeyRecord> {
        let consumers = &self.snapshot.consumers;
        let hash = consumers.hash_of(&format!("{}/{name}", self.consumer))?;
        if consumers.is_enabled(&hash) { consumers.by_hash(&hash) } else { None }
    }

    /// Whether the key exists, and is neither revoked nor expired.
    fn is_valid(&self, name: &str) -> bool {
        self.enabled_key(name).is_some_and(|key| expiry(key).is_none_or(|end| end > clock::now()))
    }

    /// Whether the budget has an override for the key's bucket. A node of an earlier release would not apply it to the
    /// replacement.
    fn has_override(&self, budget: &CompiledBudget, name: &str) -> bool {
        let key = format!("{}/{}", self.consumer, self.manifest.successors.bucket_name(name));
        let mut buckets = budget.overrides.keys().chain(budget.temporary_overrides.keys());
        buckets.any(|bucket| only_value(&budget.budget, bucket, &Dimension::ApiKey).as_ref() == Some(&key))
    }
}

/// Whether the request makes the key `name` expire within `MAX_GRACE`.
fn ends_within_grace(request: &KeyChange, name: &str) -> bool {
    let Some(end) = &request.end else { return false };
    let Ok(not_after) = end.not_after.parse::<Timestamp>() else { return false };
    end.name == name && not_after.duration_since(clock::now()) <= MAX_GRACE
}

fn expiry(key: &KeyRecord) -> Option<Timestamp> {
    Timestamp::from_second(key.not_after_s?.cast_signed()).ok()
}
