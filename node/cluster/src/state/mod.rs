//! The replicated state machine, with one module per part, and the proposals that change it.
//!
//! ```text
//!  Proposal ─▶ State::apply ─▶ cluster     ID, data format and credentials
//!                         ├──▶ keys        versions of the cluster key, and the nodes' public keys
//!                         ├──▶ nodes       registered nodes
//!                         ├──▶ quota       budgets and spending (tollgate-ratelimit's `QuotaState`)
//!                         ├──▶ history     segments, audit log, warnings
//!                         ├──▶ resources   configuration written by operators
//!                         ├──▶ revisions   the latest changes to the resources
//!                         ├──▶ mcp_grants  users' OAuth tokens for MCP servers
//!                         └──▶ files       the versions of the nodes' configuration files
//! ```
//!
//! The code is pure: no clock, disk or randomness. A proposal is validated and then applied atomically, and never
//! panics. The same proposals produce the same [`snapshot`] bytes on every node.
//!
//! The cluster's *data format* is a version number that rises once all nodes support the next one. It decides which
//! proposals are allowed and how they are applied, so that nodes of different releases stay identical.

pub mod archive;
mod backup;
pub mod ciphertext;
pub mod cluster;
pub mod erasures;
pub mod file_versions;
pub mod history;
pub mod keys;
pub mod mcp_grants;
pub mod nodes;
pub mod presence;
mod proposal;
pub mod quota;
pub mod refused;
pub mod resources;
pub mod retention;
pub mod revisions;
pub mod snapshot;
pub mod warnings;

use tollgate_ratelimit::quota_state::command::NodeId;
use tollgate_ratelimit::quota_state::outcome::LeaseNotification;
use tollgate_ratelimit::{Command, QuotaState};

use self::cluster::{Bootstrap, Cluster};
use self::file_versions::FileVersions;
use self::history::History;
use self::keys::{KeyChange, Keys, NewAuthority, Rotation};
use self::mcp_grants::McpGrants;
use self::nodes::{NodeRemoval, Nodes, Registration};
use self::resources::{Capacity, Resources};
use self::revisions::{Limits, RecordedEdit, Revisions};
use crate::formats;

pub use self::proposal::{Applied, Proposal};
pub use self::refused::Refused;

/// The state that is replicated to every node.
#[derive(Clone)]
pub struct State {
    cluster: Option<Cluster>,
    keys: Keys,
    nodes: Nodes,
    quota: QuotaState,
    resources: Resources,
    revisions: Revisions,
    file_versions: FileVersions,
    history: History,
    mcp_grants: McpGrants,
    /// The encrypted key that protects the IDs which clients get for objects stored at providers, such as files. It is
    /// set only in a backup and in a restored cluster, so that those IDs stay valid.
    object_key: Option<ciphertext::Ciphertext>,
}

/// The result of applying an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Effect {
    /// The outcome to return to the proposer.
    pub applied: Applied,
    /// Notifications for sessions on any node. They are hints: losing one causes a delay, never an incorrect result.
    pub notifications: Vec<LeaseNotification>,
    /// The part that changed, not counting quotas, which change all the time.
    pub changed: Option<Section>,
}

/// A part of the state that can be watched for changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Section {
    /// The cluster settings.
    Cluster,
    /// The registered nodes.
    Nodes,
    /// The configuration resources.
    Resources,
    /// Which users are connected to which MCP servers. Refreshes do not count.
    McpGrants,
}

/// The cluster uses a data format that this version does not support. The node must stop, because rejecting an entry
/// that other nodes apply would make its state diverge.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the cluster uses data format {got}, but this version supports up to {supported}: upgrade Tollgate")]
pub struct UnsupportedFormat {
    /// The newest supported format.
    pub supported: u32,
    /// The cluster's format.
    pub got: u32,
}

impl State {
    /// Creates the empty state. The seed randomizes an in-memory index and is not replicated, so it may differ between
    /// nodes.
    pub fn new(seed: u64) -> Self {
        Self {
            cluster: None,
            keys: Keys::default(),
            nodes: Nodes::default(),
            quota: QuotaState::new(seed),
            resources: Resources::default(),
            revisions: Revisions::default(),
            file_versions: FileVersions::default(),
            history: History::default(),
            mcp_grants: McpGrants::default(),
            object_key: None,
        }
    }

    /// Applies the log entry at `index`. A refused proposal is a normal outcome, `Applied::Refused`. The only error is
    /// an entry that switches to a data format that this version does not support.
    pub fn apply(&mut self, index: u64, proposal: &Proposal) -> Result<Effect, UnsupportedFormat> {
        if let Proposal::Bootstrap(bootstrap) = proposal {
            cluster::check_supported(bootstrap.format)?;
        } else if let Proposal::Change(change) = proposal
            && let cluster::Setting::Format(format) = change.setting
        {
            cluster::check_supported(format)?;
        }
        let effect = self.try_apply(index, proposal);
        Ok(effect.unwrap_or_else(|refused| Effect::new(Applied::Refused(refused), None)))
    }

    /// Applies a proposal or refuses it.
    fn try_apply(&mut self, index: u64, proposal: &Proposal) -> Result<Effect, Refused> {
        if self.cluster.is_none() && !matches!(proposal, Proposal::Bootstrap(_)) {
            return Err(Refused::NotBootstrapped);
        }
        self.check_format(proposal)?;

        let (applied, part) = match proposal {
            // These proposals build their own effect.
            Proposal::Quota { at, commands } => {
                let (outcomes, notifications) = quota::apply(&mut self.quota, &self.nodes, *at, commands)?;
                return Ok(Effect { applied: Applied::Quota(outcomes), notifications, changed: None });
            }
            Proposal::Record(record) => {
                self.history.record(index, &mut self.quota, record);
                return Ok(Effect::new(Applied::Nothing, None));
            }
            Proposal::Forget(removal) => return self.forget(*removal),
            Proposal::Keys(change) => return self.change_keys(index, change),
            Proposal::McpGrant(key, change) => {
                return Ok(Effect::new(Applied::Nothing, self.mcp_grants.apply(index, *key, change)?));
            }

            // These change one part of the state, after which the quota state's settings are refreshed.
            Proposal::Bootstrap(bootstrap) => (self.bootstrap(index, bootstrap)?, Section::Cluster),
            Proposal::Change(change) => (self.change_setting(index, change)?, Section::Cluster),
            Proposal::Register(request) => (self.nodes.register(index, request)?, Section::Nodes),
            Proposal::RecordStart(start) => (self.nodes.record_start(start)?, Section::Nodes),
            Proposal::Presence(change) => {
                self.nodes.change_presence(change)?;
                (Applied::Nothing, Section::Nodes)
            }
            Proposal::Edit(edits) => {
                (self.resources.edit(index, edits, self.capacity())?, Section::Resources)
            }
            Proposal::AuditedEdit(edits, audit_entries) => {
                let applied = self.resources.edit(index, edits, self.capacity())?;
                for change in audit_entries {
                    self.history.audit(change);
                }
                (applied, Section::Resources)
            }
            Proposal::RecordedEdit(edit) => (self.apply_recorded_edit(index, edit)?, Section::Resources),
            Proposal::FilesLoaded(loaded) => {
                let nodes = &self.nodes;
                self.file_versions
                    .record(*loaded, |node| nodes.node(node).is_some() || nodes.is_expired(node));
                (Applied::Nothing, Section::Resources)
            }
        };
        self.configure_quota_state();
        Ok(Effect::new(applied, Some(part)))
    }

    /// Changes a cluster setting, and migrates the state if that is the data format.
    fn change_setting(&mut self, index: u64, change: &cluster::Change) -> Result<Applied, Refused> {
        let kept_top_ups = self.has_format(formats::TOP_UPS);
        let applied = self.cluster.as_mut().ok_or(Refused::NotBootstrapped)?.change(index, change)?;
        if !kept_top_ups && self.has_format(formats::TOP_UPS) {
            self.quota.recover_top_ups();
        }
        Ok(applied)
    }

    /// Fails if a proposal needs a newer data format than the cluster's.
    fn check_format(&self, proposal: &Proposal) -> Result<(), Refused> {
        let require = |format: u32, expected: &str| {
            if self.has_format(format) {
                return Ok(());
            }
            Err(Refused::invalid("format", expected, "an older one"))
        };
        match proposal {
            Proposal::Quota { commands, .. } => self.check_commands_supported(commands),
            Proposal::Record(record) => {
                require(formats::HISTORY, "a data format with a history")?;
                record.check(self.cluster.as_ref().map_or(0, |cluster| cluster.format))
            }
            Proposal::AuditedEdit(..) => require(formats::HISTORY, "a data format with a history"),
            Proposal::Presence(_) => require(formats::NODE_EXPIRY, "a data format in which nodes expire"),
            Proposal::RecordedEdit(_) => require(formats::REVISIONS, "a data format with revisions"),
            Proposal::FilesLoaded(_) => {
                require(formats::FILE_VERSIONS, "a data format with versions of files")
            }
            Proposal::Keys(_) => require(formats::KEY_ROTATION, "a data format with versions of keys"),
            Proposal::McpGrant(..) => require(formats::MCP_GRANTS, "a data format with MCP grants"),
            Proposal::Bootstrap(_)
            | Proposal::Change(_)
            | Proposal::Register(_)
            | Proposal::RecordStart(_)
            | Proposal::Forget(_)
            | Proposal::Edit(_) => Ok(()),
        }
    }

    /// Changes resources, and adds the change to the revisions and to the audit log.
    fn apply_recorded_edit(&mut self, index: u64, edit: &RecordedEdit) -> Result<Applied, Refused> {
        let revision = edit.revision(index, &self.resources);
        let applied = self.resources.edit(index, &edit.edits, self.capacity())?;
        let is_separate = self.has_format(formats::SEPARATE_REVISION_LIMITS);
        self.revisions.push(revision, if is_separate { Limits::Separate } else { Limits::Shared });
        for entry in &edit.audit {
            self.history.audit(entry);
        }
        Ok(applied)
    }

    /// Fails if a command needs a newer data format than the cluster's.
    fn check_commands_supported(&self, commands: &[Command]) -> Result<(), Refused> {
        let needs = |format| Err(Refused::invalid("format", format, "an older one"));
        if !self.supports_regions() && commands.iter().any(|command| matches!(command, Command::Region(_))) {
            return needs("a data format with regional groups");
        }
        if !self.supports_jobs() && commands.iter().any(|command| matches!(command, Command::Job(_))) {
            return needs("a data format with jobs");
        }
        // `Command::Define` sets a budget together with its overrides.
        if !self.supports_overrides() && commands.iter().any(|command| matches!(command, Command::Define(_)))
        {
            return needs("a data format with overrides");
        }
        // A regional group's log keeps the format with which it began, so the next two checks skip it. The group's
        // leader checks the cluster's format instead, before it proposes these commands.
        let is_global = self.quota.borrower().is_none();
        let undoes_forfeits =
            |command| matches!(command, &Command::WriteOff { .. } | &Command::ReturnForfeits { .. });
        if is_global && !self.has_format(formats::UNDO_FORFEITS) && commands.iter().any(undoes_forfeits) {
            return needs("a data format that can undo forfeits");
        }
        let releases_slots = |command| matches!(command, &Command::ReleaseSlots { .. });
        if is_global && !self.has_format(formats::RELEASE_SLOTS) && commands.iter().any(releases_slots) {
            return needs("a data format that can release a dead node's slots");
        }
        let rewinds = |command| matches!(command, &Command::Rewind { .. });
        if !self.has_format(formats::REWIND) && commands.iter().any(rewinds) {
            return needs("a data format that can set its time back");
        }
        Ok(())
    }

    /// Passes the node regions and the effects of the data format to the quota state, which does not persist them.
    fn configure_quota_state(&mut self) {
        let regions = self.nodes.all().map(|(id, node)| (NodeId(id), node.member.region.clone()));
        self.quota.set_node_regions(regions.collect());
        if self.keeps_history() {
            // This only sets a flag: old ledger rows go to segments instead of being rolled up.
            self.quota.archive_rows();
        }
        let format = self.cluster.as_ref().map_or(0, |cluster| cluster.format);
        self.quota.set_behavior(formats::quota_behavior(format));
    }

    /// Whether the cluster exists and uses the data format `format` or a newer one.
    pub fn has_format(&self, format: u32) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| cluster.format >= format)
    }

    fn has_large_limits(&self) -> bool {
        self.has_format(formats::LARGE_LIMITS)
    }

    /// The limits of the resource store in the cluster's data format.
    pub fn capacity(&self) -> Capacity {
        if self.has_large_limits() { resources::CAPACITY } else { resources::FORMER_CAPACITY }
    }

    /// Whether the cluster's data format has [`History`] and ledger rows with all columns.
    pub fn keeps_history(&self) -> bool {
        self.has_format(formats::HISTORY)
    }

    /// Whether the cluster's data format has regional groups and reserves.
    pub fn supports_regions(&self) -> bool {
        self.has_format(formats::REGIONS)
    }

    /// Whether the cluster's data format has jobs, such as batches.
    pub fn supports_jobs(&self) -> bool {
        self.has_format(formats::JOBS)
    }

    /// Whether the cluster's data format has overrides of budgets.
    pub fn supports_overrides(&self) -> bool {
        self.has_format(formats::OVERRIDES)
    }

    /// Whether the cluster's data format has budgets per session and the budgets of Capacity resources.
    pub fn supports_sessions(&self) -> bool {
        self.has_format(formats::AGENT_SESSIONS)
    }

    /// Whether the cluster's data format has a kind of history record.
    pub fn supports_record(&self, record: &history::Record) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| record.check(cluster.format).is_ok())
    }

    /// Segments, the audit log and warnings.
    pub const fn history(&self) -> &History {
        &self.history
    }

    /// Creates the cluster. This is idempotent, because the proposal is retried if its response is lost.
    fn bootstrap(&mut self, index: u64, bootstrap: &Bootstrap) -> Result<Applied, Refused> {
        match &self.cluster {
            Some(known) if known.id == bootstrap.cluster => return Ok(Applied::Bootstrapped),
            Some(known) => return Err(Refused::AlreadyBootstrapped { cluster: known.id }),
            None => {}
        }
        let created = Cluster::bootstrap(index, bootstrap)?;
        // A registration has the ID of its join request, by which retries are recognized. The first node has sent no
        // such request, so it uses the cluster ID.
        let first = Registration { request: bootstrap.cluster, member: bootstrap.first.clone() };
        self.nodes.register(nodes::FIRST_NODE, &first)?;
        self.cluster = Some(created);
        Ok(Applied::Bootstrapped)
    }

    /// Removes a node permanently, and closes its sessions.
    fn forget(&mut self, removal: NodeRemoval) -> Result<Effect, Refused> {
        let applied = self.nodes.forget(removal)?;
        let notifications = quota::forget(&mut self.quota, removal.node, removal.at);
        self.configure_quota_state();
        Ok(Effect { applied, notifications, changed: Some(Section::Nodes) })
    }

    fn change_keys(&mut self, index: u64, change: &KeyChange) -> Result<Effect, Refused> {
        match change {
            KeyChange::Report { node, holder } => {
                self.keys.report(*node, *holder, &self.nodes)?;
                Ok(Effect::new(Applied::Nothing, Some(Section::Nodes)))
            }
            KeyChange::Rotate { rotation, authority } => self.rotate(index, rotation, authority.as_ref()),
        }
    }

    /// Adds a version of the cluster key. The expired nodes are removed for good: their disks may be anywhere, so they
    /// must not return and get a later version.
    fn rotate(
        &mut self,
        index: u64,
        rotation: &Rotation,
        authority: Option<&NewAuthority>,
    ) -> Result<Effect, Refused> {
        // A retry of the latest rotation has no effect.
        if self.keys.latest() == Some(rotation) {
            return Ok(Effect::new(Applied::Nothing, None));
        }
        self.keys.check(rotation, &self.nodes)?;
        if let Some(authority) = authority {
            let cluster = self.cluster.as_mut().ok_or(Refused::NotBootstrapped)?;
            self.keys.replace_authority(index, cluster, rotation, authority)?;
        }
        self.keys.latest = Some(rotation.clone());

        let mut effect = Effect::new(Applied::Nothing, Some(Section::Cluster));
        let expired: Vec<u64> = self.nodes.expired.keys().copied().collect();
        for node in expired {
            effect.notifications.extend(self.forget(NodeRemoval { node, at: rotation.at })?.notifications);
        }
        Ok(effect)
    }

    /// The versions of the cluster key, and the nodes that hold them.
    pub const fn keys(&self) -> &Keys {
        &self.keys
    }

    /// The cluster settings, or `None` before bootstrap.
    pub const fn cluster(&self) -> Option<&Cluster> {
        self.cluster.as_ref()
    }

    /// The registered nodes.
    pub const fn nodes(&self) -> &Nodes {
        &self.nodes
    }

    /// The state of budgets and leases.
    pub const fn quota(&self) -> &QuotaState {
        &self.quota
    }

    /// The configuration resources.
    pub const fn resources(&self) -> &Resources {
        &self.resources
    }

    /// The latest changes to the resources.
    pub const fn revisions(&self) -> &Revisions {
        &self.revisions
    }

    /// Users' grants for MCP servers.
    pub const fn mcp_grants(&self) -> &McpGrants {
        &self.mcp_grants
    }

    /// The versions of the nodes' configuration files.
    pub const fn file_versions(&self) -> &FileVersions {
        &self.file_versions
    }
}

impl Effect {
    pub(crate) const fn new(applied: Applied, changed: Option<Section>) -> Self {
        Self { applied, notifications: Vec::new(), changed }
    }
}

#[cfg(test)]
mod state_test;
