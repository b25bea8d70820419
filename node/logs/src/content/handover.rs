//! Lists the content store's files for a node that leaves the cluster, and places those that this node inherits.
//! [`crate::handover`] does the transfer, and [`crate::bundle`] defines its terms.

use std::path::Path;

use super::ContentStore;
use super::log_file::{Locator, LogFile};
use crate::bundle::{Bundle, Destination, Log, Origin};

impl ContentStore {
    /// Whether an inherited file has entries of this request. Other nodes may then have inherited more of them.
    pub fn has_inherited(&self, request_id: &str) -> bool {
        let hash = Locator::hash_of(request_id);
        LogFile::list(&self.setup.directory).iter().any(|(log_file, _)| {
            log_file.origin.is_some()
                && log_file.locators(0).is_ok_and(|mut locators| locators.any(|locator| locator.hash == hash))
        })
    }

    /// All log files, newest first. `own` is this node.
    pub(crate) fn bundles(&self, own: &Origin) -> Vec<Bundle> {
        let bundle_of = |(mut log_file, _): (LogFile, u64)| {
            let paths = log_file.paths();
            let is_required = self.setup.is_required(&log_file);
            let needs_export = self.has_export() && log_file.awaits_export();
            log_file.origin.get_or_insert_with(|| own.clone());
            Bundle { log: Log::Content, name: log_file.relative_name(), paths, is_required, needs_export }
        };
        LogFile::list(&self.setup.directory).into_iter().rev().map(bundle_of).collect()
    }

    /// Where an inherited file of this size belongs. Returns `None` if `name` is not the name of one.
    pub(crate) fn destination(&self, name: &str, bytes: u64) -> Option<Destination> {
        let log_file = LogFile::from_relative_name(&self.setup.directory, name)?;
        // Only the name of an inherited file has an origin.
        log_file.origin.as_ref()?;

        // Content with `onFull: Refuse` is never deleted to make room, so inherited content of that kind must not fill
        // the disk. As much space must stay free as all of it takes, up to the store's size limit.
        let mut headroom_bytes = 0;
        if self.setup.is_required(&log_file) {
            let mut inherited = LogFile::list(&self.setup.directory);
            inherited.retain(|(other, _)| other.origin.is_some() && self.setup.is_required(other));
            let inherited_bytes: u64 = inherited.iter().map(|(_, size)| size).sum();
            headroom_bytes = inherited_bytes.saturating_add(bytes).min(self.setup.max_bytes);
        }
        Some(Destination { paths: log_file.paths(), end_ms: log_file.end_ms(), headroom_bytes })
    }

    pub(crate) const fn has_export(&self) -> bool {
        self.setup.export.is_some()
    }

    pub(crate) fn directory(&self) -> &Path {
        &self.setup.directory
    }
}
