//! One quota state of a scenario, with its log and the names that the output uses for its sessions and leases.

use std::collections::BTreeMap;

use tollgate_ratelimit::QuotaState;
use tollgate_ratelimit::quota_state::command::{Command, LeaseId, SessionId};
use tollgate_ratelimit::quota_state::outcome::LeaseNotification;
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::wire::snapshot;

/// The global quota state, or that of a regional group.
pub(crate) struct Replica {
    pub(crate) quota_state: QuotaState,
    /// All applied commands. Replaying them must produce the same bytes.
    pub(crate) log: Vec<(Command, Timestamp)>,
    pub(crate) nudges: Vec<LeaseNotification>,
    pub(crate) lease_names: BTreeMap<LeaseId, String>,
    pub(crate) session_names: BTreeMap<SessionId, String>,
}

impl Replica {
    pub(crate) fn new() -> Self {
        Self {
            quota_state: QuotaState::new(1),
            log: Vec::new(),
            nudges: Vec::new(),
            lease_names: BTreeMap::new(),
            session_names: BTreeMap::new(),
        }
    }

    /// Checks that a member that applies the same commands has the same bytes, and so does a restored snapshot.
    pub(crate) fn check_bytes(&self) -> Result<(), String> {
        let bytes = written(&self.quota_state)?;
        let mut other = QuotaState::new(2);
        for (command, stamp) in &self.log {
            other.apply(command, *stamp);
        }
        let restored = restored(&bytes)?;
        let same = written(&other)? == bytes && written(&restored)? == bytes;
        same.then_some(()).ok_or("another member, or a snapshot, has other bytes".to_owned())
    }
}

/// A quota state's snapshot.
pub(crate) fn written(quota_state: &QuotaState) -> Result<Vec<u8>, String> {
    let mut writer = snapshot::Writer::begin([7; 16], Vec::new()).map_err(|error| format!("{error:?}"))?;
    quota_state.write(&mut writer).map_err(|error| format!("{error:?}"))?;
    writer.finish().map_err(|error| format!("{error:?}"))
}

/// The quota state of a snapshot.
pub(crate) fn restored(bytes: &[u8]) -> Result<QuotaState, String> {
    let mut reader = snapshot::Reader::begin(bytes).map_err(|error| format!("{error:?}"))?;
    QuotaState::read(&mut reader, 3).map_err(|error| format!("{error:?}"))
}
