//! Who has been offboarded, and when the identity provider last confirmed each user. Every credential is checked here.
//!
//! Each sign-in *confirms* its user. If the SignIn has `confirmWithin`, a user's keys *lapse* when that time has passed
//! since their last confirmation, and work again after the next one.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use serde_json::json;
use tollgate_crds::{Person, ResourceSource, SignIn};

use super::entry::{ResourceMap, StoredResource};
use super::plan::Change;
use super::records::{self, Record};
use super::resource_map::{Difference, differences};

/// The action that [`describe`] names for an offboarding.
pub(crate) const OFFBOARDED: &str = "offboarded";

/// A confirmation is stored again after this fraction of `confirmWithin`, so that most sign-ins write nothing.
const CONFIRMATIONS_PER_PERIOD: u64 = 20;

/// The records of all users. Case is ignored, because manifests and providers spell addresses differently.
#[derive(Clone, Debug, Default)]
pub struct People {
    offboarded: imbl::HashMap<String, Event>,
    confirmed: imbl::HashMap<String, Event>,
}

/// The content of a record: when a user was offboarded or confirmed.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Event {
    user: String,
    at_ms: u64,
    /// The user was admitted again. Their earlier sessions stay invalid.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    undone: bool,
}

/// Why a credential is refused, although it is genuine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Inactive {
    #[error("the user was offboarded")]
    Offboarded,
    #[error("this credential was issued before the user was offboarded; sign in again")]
    Ended,
    #[error(
        "the identity provider has not confirmed the owner of this credential lately; it works again after \
         `tollgate login`"
    )]
    Lapsed,
    #[error("the API key is suspended")]
    Suspended,
}

impl People {
    /// Returns a copy that reflects the changes of the store from `before` to `after`. The store keeps each event as a
    /// `Record`, which is a Secret whose name is derived from the user.
    pub(crate) fn update(&self, before: &ResourceMap, after: &ResourceMap) -> Self {
        let mut next = self.clone();
        for Difference { key, before, after } in differences(before, after) {
            let (kind, events) = match Record::of(key) {
                Some(kind @ Record::Offboarded) => (kind, &mut next.offboarded),
                Some(kind @ Record::Confirmed) => (kind, &mut next.confirmed),
                Some(Record::DeletedKey | Record::DisabledBackend) | None => continue,
            };
            let read = |stored: &StoredResource| {
                let event: Event = serde_json::from_value(records::content(stored)?).ok()?;
                // Ignore a record that is stored under the name of another user.
                (kind.key(&event.user) == *key).then_some(event)
            };
            if let Some(old) = before.and_then(|stored| read(stored)) {
                events.remove(&old.user);
            }
            if let Some(new) = after.and_then(|stored| read(stored)) {
                events.insert(new.user.clone(), new);
            }
        }
        next
    }

    /// Whether nobody was ever offboarded.
    pub fn has_no_leavers(&self) -> bool {
        self.offboarded.is_empty()
    }

    /// Whether a sign-in of the user is on record.
    pub fn has_signed_in(&self, user: &str) -> bool {
        find(&self.confirmed, user).is_some()
    }

    /// Checks the user of any credential.
    pub fn check_user(&self, user: &str) -> Result<(), Inactive> {
        // The latest possible time of issue leaves only the check whether the user is offboarded now.
        self.check_issued(user, u64::MAX)
    }

    /// Checks a sign-in session, or a token that was created in one. It counts as issued when the identity provider
    /// confirmed the person.
    pub fn check_session(&self, person: &Person) -> Result<(), Inactive> {
        self.check_issued(&person.user, person.confirmed_ms)
    }

    /// Checks a credential that was issued at a time in Unix milliseconds.
    pub fn check_issued(&self, user: &str, issued_ms: u64) -> Result<(), Inactive> {
        match find(&self.offboarded, user) {
            Some(event) if !event.undone => Err(Inactive::Offboarded),
            Some(event) if issued_ms <= event.at_ms => Err(Inactive::Ended),
            Some(_) | None => Ok(()),
        }
    }

    /// Applies `confirmWithin`. A user who has never been confirmed passes, unless the credential `is_personal`.
    pub fn check_confirmed(
        &self,
        sign_in: &SignIn,
        user: &str,
        now_ms: u64,
        is_personal: impl FnOnce() -> bool,
    ) -> Result<(), Inactive> {
        let Some(period) = sign_in.confirm_within else { return Ok(()) };
        // No key lapses before this time.
        if now_ms / 1_000 < sign_in.confirm_from_s {
            return Ok(());
        }
        let has_lapsed = match find(&self.confirmed, user) {
            Some(event) => now_ms.saturating_sub(event.at_ms) > period.as_secs() * 1_000,
            None => is_personal(),
        };
        if has_lapsed { Err(Inactive::Lapsed) } else { Ok(()) }
    }

    /// The change that records a sign-in, if one is due.
    pub fn confirmation(&self, sign_in: &SignIn, user: &str, now_ms: u64) -> Option<Change> {
        let interval_ms = sign_in.confirm_within?.as_secs() * 1_000 / CONFIRMATIONS_PER_PERIOD;
        let event = Event { user: user.to_lowercase(), at_ms: now_ms, undone: false };
        let is_due =
            find(&self.confirmed, user).is_none_or(|last| now_ms.saturating_sub(last.at_ms) >= interval_ms);
        is_due.then(|| Record::Confirmed.change(&event.user, &json!(event), now_ms / 1_000))
    }

    /// The manifest that offboards a user. It stays the same if they are offboarded already.
    pub fn offboarding(&self, user: &str, now_ms: u64) -> ResourceSource {
        let current = find(&self.offboarded, user).filter(|event| !event.undone).cloned();
        let event =
            current.unwrap_or_else(|| Event { user: user.to_lowercase(), at_ms: now_ms, undone: false });
        Record::Offboarded.manifest(&event.user, &json!(event))
    }

    /// The manifest that admits an offboarded user again.
    pub fn readmission(&self, user: &str) -> Option<ResourceSource> {
        let event = Event { undone: true, ..find(&self.offboarded, user)?.clone() };
        Some(Record::Offboarded.manifest(&event.user, &json!(event)))
    }
}

/// The action and the user of an offboarding record, for the audit log.
pub(crate) fn describe(manifest: &ResourceSource) -> Option<(&'static str, String)> {
    let (loaded, _problems) = manifest.load();
    let event: Event = serde_json::from_value(records::content_of(&loaded?)?).ok()?;
    Some((if event.undone { "readmitted" } else { OFFBOARDED }, format!("user {}", event.user)))
}

fn find<'e>(events: &'e imbl::HashMap<String, Event>, user: &str) -> Option<&'e Event> {
    if events.is_empty() {
        return None;
    }
    let user = if user.chars().any(char::is_uppercase) {
        Cow::Owned(user.to_lowercase())
    } else {
        Cow::Borrowed(user)
    };
    events.get(&*user)
}
