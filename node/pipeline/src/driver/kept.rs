//! Stores and deletes a caller's Responses API conversations, for backends that do not store responses themselves.
//!
//! The gateway keeps it in memory (`tollgate_history::kept`), so that the client can continue the conversation with
//! `previous_response_id`.

use tollgate_api::objects::turns;
use tollgate_history::kept::recorder::{NewTurn, Recorder};

use super::{Authorized, State};
use crate::refusal::Refusal;
use crate::state::gateway::Gateway;
use crate::state::objects::scope::Scope;

/// Begins to keep a call's turn, unless the client wants nothing stored.
pub(super) fn keep_turn(gateway: &Gateway, turn: NewTurn, request_id: &str) -> Option<Recorder> {
    let id = turns::id(gateway.member.node.id(), request_id);
    Recorder::start(&gateway.history.kept, id, turn)
}

impl Authorized {
    /// Deletes one of the caller's turns on all nodes. Returns whether there was such a turn.
    pub async fn delete_turn(&self, id: &str) -> Result<bool, Refusal> {
        let State { gateway, plan, .. } = &*self.0;
        let owners: Vec<_> =
            Scope::new(gateway.cipher(), &plan.caller.consumer, plan.rule.objects).owners().collect();
        gateway.history.kept.delete_everywhere(&owners, id).await.ok_or_else(|| Refusal::Unreachable {
            backend: "of this response".to_owned(),
            reason: "a node that may keep a copy did not respond; try again",
        })
    }
}
