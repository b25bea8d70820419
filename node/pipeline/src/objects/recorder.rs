//! Stores the output items of a translated response, so that a client can refer to them by ID.

use std::sync::Arc;

use bytes::Bytes;
use tollgate_api::objects::items;

use super::ids::Owner;
use super::scope::Scope;
use crate::call::plan::Plan;
use crate::gateway::Gateway;

/// Stores the items of one response as they pass.
pub(crate) struct Recorder {
    gateway: Arc<Gateway>,
    owner: Owner,
}

impl Recorder {
    /// Returns `None` if the client does not want its output stored.
    pub(crate) fn new(gateway: &Arc<Gateway>, (plan, scope): (&Plan, &Scope), body: &Bytes) -> Option<Self> {
        let owner = scope.owner_with(plan.rule.objects.sharing);
        items::may_store(body).then(|| Self { gateway: Arc::clone(gateway), owner })
    }

    /// Reads a whole response or one event.
    pub(crate) fn record(&self, text: &[u8]) {
        for (id, item) in items::finished(text) {
            self.gateway.items.insert(self.owner, id, Bytes::from(item.to_owned()));
        }
    }
}
