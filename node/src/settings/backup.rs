//! Arguments of `tollgate backup` and `tollgate restore`, and those of `tollgate run` that schedule backups.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use tollgate_ledger::backup::Schedule;

use super::run::data_directory;
use super::{AdminArgs, values};

const PASSPHRASE_VARIABLE: &str = "TOLLGATE_BACKUP_PASSPHRASE";
const MAX_PASSPHRASE_BYTES: usize = 4_096;

/// Arguments of `tollgate backup`.
#[derive(Debug, Args)]
pub(crate) struct BackupArgs {
    /// A directory or s3://BUCKET/PREFIX. S3 is configured by the AWS_* variables. Earlier backups there are kept.
    pub(crate) destination: String,
    #[command(flatten)]
    pub(crate) passphrase: PassphraseArgs,
    /// Read the segments that are already at the destination, and replace damaged ones.
    #[arg(long)]
    pub(crate) verify: bool,
    /// Skip segments that no node has instead of failing.
    #[arg(long)]
    pub(crate) partial: bool,
    #[command(flatten)]
    pub(crate) target: AdminArgs,
}

/// Arguments of `tollgate restore`.
#[derive(Debug, Args)]
pub(crate) struct RestoreArgs {
    /// The directory or s3://BUCKET/PREFIX that was passed to `tollgate backup`.
    pub(crate) source: String,
    /// ID of the backup, as in the file names under manifests/ [default: the newest backup].
    #[arg(long, value_name = "ID")]
    pub(crate) backup: Option<String>,
    /// New or empty data directory for the first node [default: the same as for `tollgate run`].
    #[arg(long, env = "TOLLGATE_DATA", value_name = "DIR")]
    data: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) passphrase: PassphraseArgs,
    /// Skip missing and damaged segments instead of failing.
    #[arg(long)]
    pub(crate) partial: bool,
    #[command(flatten)]
    pub(crate) wrapping: super::wrapping::WrappingArgs,
}

/// Where the passphrase comes from. It is not an argument, because other users can see those.
#[derive(Debug, Args)]
pub(crate) struct PassphraseArgs {
    /// File that contains the backup's passphrase [default: the value of TOLLGATE_BACKUP_PASSPHRASE].
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
}

/// The arguments of `tollgate run` that schedule backups.
#[derive(Debug, Args)]
#[expect(clippy::struct_field_names, reason = "the fields name the flags")]
pub(crate) struct ScheduledBackupArgs {
    /// While this node is the leader, write backups to this directory or to s3://BUCKET/PREFIX. S3 is configured by the
    /// AWS_* variables. Use the same destination on all voters.
    #[arg(long, value_name = "DESTINATION", env = "TOLLGATE_BACKUP_TO")]
    backup_to: Option<String>,
    /// Time between two scheduled backups, such as 6h or 7d.
    #[arg(long, value_name = "DURATION", default_value = "1d", requires = "backup_to", value_parser = values::retention)]
    backup_interval: Duration,
    /// Number of scheduled backups to keep. Backups of `tollgate backup` and of other clusters are never deleted.
    #[arg(long, value_name = "N", default_value_t = 7, requires = "backup_to", value_parser = clap::value_parser!(u16).range(1..))]
    backup_keep: u16,
    /// File that contains the passphrase of scheduled backups [default: the value of TOLLGATE_BACKUP_PASSPHRASE].
    #[arg(long, value_name = "FILE", requires = "backup_to")]
    backup_passphrase_file: Option<PathBuf>,
}

impl ScheduledBackupArgs {
    /// The schedule, or `None` without `--backup-to`.
    pub(crate) fn schedule(&self) -> Result<Option<Schedule>, String> {
        let Some(destination) = self.backup_to.clone() else { return Ok(None) };
        let passphrase = read_passphrase("--backup-passphrase-file", self.backup_passphrase_file.as_deref())?;
        Ok(Some(Schedule {
            destination,
            passphrase,
            interval: self.backup_interval,
            keep: self.backup_keep.into(),
        }))
    }
}

impl RestoreArgs {
    /// The data directory.
    pub(crate) fn data(&self) -> Result<PathBuf, String> {
        data_directory(self.data.clone())
    }
}

impl PassphraseArgs {
    /// The passphrase, without surrounding whitespace.
    pub(crate) fn read(&self) -> Result<String, String> {
        read_passphrase("--passphrase-file", self.passphrase_file.as_deref())
    }
}

/// Reads the passphrase from the file that `flag` names, or else from the environment.
fn read_passphrase(flag: &str, file: Option<&Path>) -> Result<String, String> {
    let text = match file {
        Some(path) => File::open(path)
            .and_then(|file| io::read_to_string(file.take(MAX_PASSPHRASE_BYTES as u64 + 1)))
            .map_err(|error| format!("{flag} {}: {error}", path.display()))?,
        None => std::env::var(PASSPHRASE_VARIABLE)
            .map_err(|_| format!("expected a passphrase: set {PASSPHRASE_VARIABLE} or pass {flag}"))?,
    };
    if text.len() > MAX_PASSPHRASE_BYTES {
        return Err(format!("the passphrase must have at most {MAX_PASSPHRASE_BYTES} bytes"));
    }
    Ok(text.trim().to_owned())
}
