//! The openraft settings that differ from the defaults. The simulator uses the same settings.
//!
//! openraft's timeouts are fixed at startup, so they are only upper bounds for the slowest supported link. The `timing`
//! module triggers heartbeats and elections, and `compaction` triggers snapshots.

use openraft::{Config, ConfigError, SnapshotPolicy};

/// The leader lease, which is unrelated to budget leases. After a message from the leader, a follower votes for no
/// other node for this long. A leader without a response from a quorum for this long accepts no writes. The value
/// covers one heartbeat interval (100 ms) and two network round trips of up to 600 ms each.
pub const LEASE_MS: u64 = 1_300;

/// Returns the validated openraft configuration.
pub fn config() -> Result<Config, ConfigError> {
    let config = Config {
        cluster_name: "tollgate".to_owned(),
        // The `timing` module triggers both instead.
        enable_heartbeat: false,
        enable_elect: false,
        // Used as the response timeout for heartbeats and votes.
        heartbeat_interval: 1_000,
        election_timeout_min: LEASE_MS - 1,
        election_timeout_max: LEASE_MS,
        // A restarted leader has stale state in memory, so it must be elected again.
        enable_leader_restore: Some(false),
        // A leader that loses its quorum lets others hold an election, even if its heartbeats still reach them
        // (openraft#2080).
        quorum_loss_probe_interval: Some(2 * LEASE_MS),
        // Replicate lost entries again to a follower whose log was truncated. It does not vote until it has them.
        allow_log_reversion: Some(true),
        // For followers of older versions, which receive a snapshot in a single stream.
        install_snapshot_timeout: 600_000,
        // The `compaction` module triggers snapshots and purges the log instead.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        // Limits the queued writes, so that overload is reported early.
        api_channel_size: Some(4_096),
        ..Config::default()
    };
    config.validate()
}
