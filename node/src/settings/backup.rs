//! Arguments of `tollgate backup` and `tollgate restore`.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::PathBuf;

use clap::Args;

use super::AdminArgs;
use super::run::data_directory;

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
}

/// Where the passphrase comes from. It is not an argument, because other users can see those.
#[derive(Debug, Args)]
pub(crate) struct PassphraseArgs {
    /// File that contains the backup's passphrase [default: the value of TOLLGATE_BACKUP_PASSPHRASE].
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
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
        let text = match &self.passphrase_file {
            Some(path) => File::open(path)
                .and_then(|file| io::read_to_string(file.take(MAX_PASSPHRASE_BYTES as u64 + 1)))
                .map_err(|error| format!("--passphrase-file {}: {error}", path.display()))?,
            None => std::env::var(PASSPHRASE_VARIABLE).map_err(|_| {
                format!("expected a passphrase: set {PASSPHRASE_VARIABLE} or pass --passphrase-file")
            })?,
        };
        if text.len() > MAX_PASSPHRASE_BYTES {
            return Err(format!("the passphrase must have at most {MAX_PASSPHRASE_BYTES} bytes"));
        }
        Ok(text.trim().to_owned())
    }
}
