//! Serializes the state as the sections of one snapshot, and restores it. Nodes that applied the same entries write the
//! same bytes. A restored state is returned only after all of it was read and verified.
//!
//! ```text
//! header (cluster ID) · metadata (format, log position) · cluster · nodes · resources · history · quota state · end
//! ```
//!
//! A *section* has a number and holds items of one type. It is read back in one or more *chunks*.

use std::io::{Read, Write};

use serde::{Deserialize, Serialize};
use tollgate_ratelimit::quota_state::{QuotaStateRestorer, SECTIONS, Violation};
use tollgate_ratelimit::wire::snapshot::{Chunk, Reader, SnapshotError, SnapshotErrorKind, Writer};

use super::cluster::{self, Cluster, FORMAT};
use super::file_versions::FileVersions;
use super::keys::Holder;
use super::mcp_grants::{GrantKey, StoredGrant};
use super::nodes::{Forgotten, Node};
use super::presence::Presence;
use super::resources::{Resource, ResourceKey};
use super::{State, UnsupportedFormat, revisions};

/// Section numbers in write order, which must never change. Lower numbers belong to the quota state.
const METADATA: u8 = SECTIONS;
const CLUSTER: u8 = 101;
const NODES: u8 = 102;
const FORGOTTEN: u8 = 103;
const RESOURCES: u8 = 104;
const REVISION: u8 = 105;
/// Only in backups and in restored clusters. The history has the sections from 106 to 123.
const OBJECT_KEY: u8 = 150;
/// Since data format 9. Both are omitted if they are empty.
const EXPIRED: u8 = 151;
const PRESENCE: u8 = 152;
/// Since data format 9, and omitted if it is empty. The revisions have the sections 153, 154 and 156.
const FILE_VERSIONS: u8 = 155;
/// Since data format 9. Each is omitted if it is empty.
const KEY_HOLDERS: u8 = 160;
const KEY_ROTATION: u8 = 161;
const CA_LINEAGE: u8 = 162;
/// Since data format 10, and omitted if it is empty.
const MCP_GRANTS: u8 = 163;

/// The first section, so that a newer format is detected before the rest is parsed.
#[derive(Serialize, Deserialize)]
struct Metadata {
    format: u32,
    position: Vec<u8>,
}

/// A state restored from a snapshot.
pub struct Restored {
    /// The state.
    pub state: State,
    /// The log position that was passed to `State::write`.
    pub position: Vec<u8>,
}

/// An error from restoring a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RestoreError {
    /// The data cannot be read, is not a snapshot, or is corrupt.
    #[error("{0}")]
    Unreadable(SnapshotError),
    /// The snapshot has a newer data format.
    #[error("{0}")]
    UnsupportedFormat(UnsupportedFormat),
    /// The metadata section is missing or has more than one item.
    #[error("the snapshot does not start with exactly one metadata item")]
    MissingMetadata,
    /// The header and the contents name different clusters.
    #[error("the snapshot's header and contents name different clusters")]
    ClusterMismatch,
    /// The snapshot is intact, but its quota state violates an invariant.
    #[error("the snapshot's ledger is inconsistent: {}", .0.0)]
    Inconsistent(Violation),
}

impl RestoreError {
    /// Whether a newer version or a working disk might read the snapshot. If so, the node should stop instead of using
    /// an older one.
    pub const fn may_be_intact(&self) -> bool {
        match self {
            Self::UnsupportedFormat(_) => true,
            Self::Unreadable(error) => {
                matches!(error.kind, SnapshotErrorKind::Io(_) | SnapshotErrorKind::Version { .. })
            }
            Self::MissingMetadata | Self::ClusterMismatch | Self::Inconsistent(_) => false,
        }
    }
}

impl State {
    /// Writes the whole state. `position` is the caller's encoding of the log position.
    pub fn write<W: Write>(&self, position: Vec<u8>, output: W) -> Result<W, SnapshotError> {
        let Self {
            cluster,
            keys,
            nodes,
            quota,
            resources,
            revisions,
            file_versions,
            history,
            mcp_grants,
            object_key,
        } = self;
        let mut out = Writer::begin(self.cluster_id(), output)?;
        let format = cluster.as_ref().map_or(FORMAT, |cluster| cluster.format);
        out.item(METADATA, &Metadata { format, position })?;
        if let Some(cluster) = cluster {
            out.item(CLUSTER, cluster)?;
        }
        nodes.all().try_for_each(|node| out.item(NODES, &node))?;
        nodes.forgotten().try_for_each(|node| out.item(FORGOTTEN, &node))?;
        nodes.expired.iter().try_for_each(|node| out.item(EXPIRED, &node))?;
        if nodes.presence != Presence::default() {
            out.item(PRESENCE, &nodes.presence)?;
        }
        resources.all().try_for_each(|(key, resource)| out.item(RESOURCES, &(key, resource.as_ref())))?;
        out.item(REVISION, &resources.revision())?;
        revisions.write(&mut out)?;
        if *file_versions != FileVersions::default() {
            out.item(FILE_VERSIONS, file_versions)?;
        }
        keys.holders.iter().try_for_each(|holder| out.item(KEY_HOLDERS, &holder))?;
        if let Some(rotation) = &keys.latest {
            out.item(KEY_ROTATION, rotation)?;
        }
        if let Some(lineage) = &keys.lineage {
            out.item(CA_LINEAGE, lineage)?;
        }
        mcp_grants.all().try_for_each(|(key, grant)| out.item(MCP_GRANTS, &(key, grant.as_ref())))?;
        history.write(&mut out)?;
        if let Some(key) = object_key {
            out.item(OBJECT_KEY, key)?;
        }
        quota.write(&mut out)?;
        out.finish()
    }

    /// Restores a state completely, or fails. For `seed`, see [`State::new`].
    pub fn read<R: Read>(input: R, seed: u64) -> Result<Restored, RestoreError> {
        let mut reader = Reader::begin(input)?;
        let mut state = Self::new(seed);
        let mut quota = QuotaStateRestorer::new(seed);

        let metadata =
            reader.chunk()?.filter(|chunk| chunk.section == METADATA).ok_or(RestoreError::MissingMetadata)?;
        let [Metadata { format, position }] =
            <[Metadata; 1]>::try_from(metadata.items()?).map_err(|_| RestoreError::MissingMetadata)?;
        cluster::check_supported(format).map_err(RestoreError::UnsupportedFormat)?;

        while let Some(chunk) = reader.chunk()? {
            // The section numbers below `SECTIONS` (100) belong to the quota state.
            if chunk.section < SECTIONS { quota.restore(&chunk)? } else { state.restore_chunk(&chunk)? }
        }
        state.quota = quota.finish().map_err(RestoreError::Inconsistent)?;
        state.configure_quota_state();

        if reader.cluster() != state.cluster_id() {
            return Err(RestoreError::ClusterMismatch);
        }
        Ok(Restored { state, position })
    }

    fn restore_chunk(&mut self, chunk: &Chunk) -> Result<(), SnapshotError> {
        match chunk.section {
            CLUSTER => self.cluster = chunk.items::<Cluster>()?.pop(),
            NODES => self.nodes.known.extend(chunk.items::<(u64, Node)>()?),
            FORGOTTEN => self.nodes.forgotten.extend(chunk.items::<(u64, Forgotten)>()?),
            EXPIRED => self.nodes.expired.extend(chunk.items::<(u64, Node)>()?),
            PRESENCE => self.nodes.presence = chunk.items()?.pop().unwrap_or_default(),
            RESOURCES => {
                for (key, resource) in chunk.items::<(ResourceKey, Resource)>()? {
                    self.resources.restore(key, resource);
                }
            }
            REVISION => self.resources.revision = chunk.items::<u64>()?.pop().unwrap_or_default(),
            revisions::HEADERS | revisions::CHANGES | revisions::RESULTS => {
                self.revisions.restore_chunk(chunk)?;
            }
            FILE_VERSIONS => self.file_versions = chunk.items()?.pop().unwrap_or_default(),
            KEY_HOLDERS => self.keys.holders.extend(chunk.items::<(u64, Holder)>()?),
            KEY_ROTATION => self.keys.latest = chunk.items()?.pop(),
            CA_LINEAGE => self.keys.lineage = chunk.items()?.pop(),
            MCP_GRANTS => {
                for (key, grant) in chunk.items::<(GrantKey, StoredGrant)>()? {
                    self.mcp_grants.insert(key, grant);
                }
            }
            OBJECT_KEY => self.object_key = chunk.items()?.pop(),
            _ => self.history.restore_chunk(chunk)?,
        }
        Ok(())
    }

    /// The cluster ID, or zeros before bootstrap.
    pub fn cluster_id(&self) -> [u8; 16] {
        self.cluster.as_ref().map_or([0; 16], |cluster| cluster.id)
    }
}

impl From<SnapshotError> for RestoreError {
    fn from(error: SnapshotError) -> Self {
        Self::Unreadable(error)
    }
}
