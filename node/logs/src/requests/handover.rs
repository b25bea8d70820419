//! Lists the request log's files for a node that leaves the cluster, and places those that this node inherits.
//! [`crate::handover`] does the transfer, and [`crate::bundle`] defines its terms.

use std::path::Path;

use super::sealed::{Inherited, Name};
use super::{RequestLog, files};
use crate::bundle::{Bundle, Destination, Log, Origin};

impl RequestLog {
    /// All sealed files, newest first. `own` is this node.
    pub(crate) fn bundles(&self, own: &Origin) -> Vec<Bundle> {
        let retention_ms = self.limits.retention_ms;
        let bundle_of = |(mut name, _): (Name, u64)| {
            let path = name.within(&self.directory);
            name.inherited.get_or_insert_with(|| Inherited { origin: own.clone(), retention_ms });
            Bundle::of_file(Log::Requests, name.file_name(), path)
        };
        files::sealed_files(&self.directory).into_iter().map(bundle_of).collect()
    }

    /// Where an inherited file belongs. Returns `None` if `file_name` is not the name of one.
    pub(crate) fn destination(&self, file_name: &str) -> Option<Destination> {
        let name = Name::parse(file_name)?;
        // Reject a name without the suffix of an inherited file.
        name.inherited.as_ref()?;
        Some(Destination {
            paths: vec![name.within(&self.directory)],
            end_ms: name.end_ms(),
            headroom_bytes: 0,
        })
    }

    pub(crate) fn directory(&self) -> &Path {
        &self.directory
    }
}
