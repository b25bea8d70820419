//! Notices that a wrong clock has moved cluster time ahead, and sets it back at an operator's request.
//!
//! *Cluster time* is the quota state's clock. It follows the leader's timestamps and does not go back by itself, so it
//! stays ahead even after the wrong clock was corrected.

use std::time::Duration;

use tollgate_ratelimit::Outcome;

use super::{Node, WRITE_TIMEOUT};
use crate::clock;
use crate::formats;
use crate::state::{Applied, Proposal};

impl Node {
    /// How far cluster time is ahead of this node's clock.
    pub fn time_ahead(&self) -> Duration {
        self.replica().with_state(clock::lead)
    }

    /// Whether cluster time is so far ahead that it should be set back.
    pub fn needs_time_repair(&self) -> bool {
        self.replica().with_state(clock::is_far_ahead)
    }

    /// Sets cluster time back to the leader's clock.
    pub fn repair_time(&self) -> impl Future<Output = Result<(), String>> + use<> {
        let forward = self.forward().clone();
        let now = clock::stamp();
        let command = self.replica().with_state(|state| {
            if !state.has_format(formats::REWIND) {
                return Err(format!("this needs data format {}: finish upgrading all nodes first", formats::REWIND));
            }
            if let Some(group) = state.quota().groups().values().next() {
                return Err(format!(
                    "region {} still has a regional group. Groups close while cluster time is ahead, so try again in a minute. If the region is lost, run `tollgate region release` first",
                    group.region
                ));
            }
            Ok(state.quota().rewind_command(now))
        });
        async move {
            let proposal = Proposal::Quota { at: now, commands: vec![command?] };
            let written =
                forward.write_idempotent(proposal, WRITE_TIMEOUT).await.map_err(|error| error.to_string())?;
            let Applied::Quota(outcomes) = written.applied else {
                return Err(format!("cannot set the time back: {:?}", written.applied));
            };
            if let Some(Outcome::Rejected(rejected)) = outcomes.first() {
                return Err(format!("cannot set the time back: {rejected}"));
            }
            forward.catch_up(WRITE_TIMEOUT).await.map_err(|error| error.to_string())
        }
    }
}
