//! Stores the output items of a translated response, so that a client can refer to them by ID.

use std::sync::Arc;

use bytes::Bytes;
use tollgate_api::objects::items;

use super::ids::Owner;
use super::item_store::ItemStore;

/// Stores the items of one response as they pass.
pub(crate) struct Recorder {
    store: Arc<ItemStore>,
    owner: Owner,
}

impl Recorder {
    /// Returns `None` if the client does not want its output stored.
    pub(crate) fn new(store: &Arc<ItemStore>, owner: Owner, body: &Bytes) -> Option<Self> {
        items::may_store(body).then(|| Self { store: Arc::clone(store), owner })
    }

    /// Reads a whole response or one event.
    pub(crate) fn record(&self, text: &[u8]) {
        for (id, item) in items::finished(text) {
            self.store.insert(self.owner, id, Bytes::from(item.to_owned()));
        }
    }
}
