//! `tollgate backup` and `tollgate restore`.

use std::process::ExitCode;

use http::{Method, StatusCode};
use tollgate_admin_types::backup::{BackupRequest, PATH};
use tollgate_admin_types::budgets::BudgetList;
use tollgate_cluster::backup::{BackupKey, RestoreDirectory};
use tollgate_cluster::identity::wrapping::Wrapping;
use tollgate_cluster::state::archive::Digest;
use tollgate_config::revived;
use tollgate_ledger::backup::{
    self, BackupOptions, BackupSource, Comparison, OnMissing, Report, RestoreOptions,
};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

use super::admin_client::{RequestBody, operator_name, send_request};
use super::output::{fetch, print_result, warn_of_missing_regions};
use crate::settings::{BackupArgs, RestoreArgs};

pub(crate) fn backup(args: &BackupArgs) -> ExitCode {
    show_store_warnings();
    print_result(create(args))
}

pub(crate) fn restore(args: &RestoreArgs) -> ExitCode {
    show_store_warnings();
    print_result(prepare_data(args))
}

/// Prints the S3 client's warnings. It warns if it signs requests with another identity than the configured one.
fn show_store_warnings() {
    let lines = tracing_subscriber::fmt::layer().with_writer(std::io::stderr).with_ansi(false);
    let warnings = Targets::new().with_target("tollgate_upstream", tracing::Level::WARN);
    tracing_subscriber::registry().with(lines.without_time().with_target(false)).with(warnings).init();
}

fn create(args: &BackupArgs) -> Result<String, String> {
    let BackupArgs { destination, passphrase, verify, partial, target } = args;
    // `backup::create` calls these two to download the cluster's state, and the parts of each ledger segment.
    let state = |key: &BackupKey| {
        let body = RequestBody::json(&BackupRequest { key: key.to_hex() });
        send_request(target, Method::POST, PATH, Some(body))?.into_bytes(target)
    };
    let part = |digest: Digest, index: usize| {
        let response = send_request(target, Method::GET, &format!("{PATH}/volumes/{digest}/{index}"), None)?;
        if response.status == StatusCode::NOT_FOUND {
            Ok(None)
        } else {
            response.into_bytes(target).map(Some)
        }
    };
    let passphrase = passphrase.read()?;
    let on_missing = if *partial { OnMissing::Skip } else { OnMissing::Fail };
    let options = BackupOptions { destination, passphrase: &passphrase, verify: *verify, on_missing };
    let report = backup::create(&BackupSource { state: &state, part: &part }, &options)?;
    // The backup is complete even if this request fails.
    if let Ok(budgets) = fetch::<BudgetList>(target, "/v1/budgets") {
        warn_of_missing_regions(&budgets.missing_regions);
    }
    Ok(format!("wrote {}\n", summarize(&report)))
}

/// Restores a backup into a data directory, and returns the instructions for starting the new cluster.
fn prepare_data(args: &RestoreArgs) -> Result<String, String> {
    let data = args.data()?;
    let current = args.wrapping.load(&data).map_err(|error| error.to_string())?;
    let (with_key, token) = match current {
        Some(_) => (" and the same wrapping key", "that `tollgate rotate join-token` prints".to_owned()),
        None => ("", format!("in {}", data.join("join-token").display())),
    };
    let target = RestoreDirectory::begin(&data)?.with_wrapping(Wrapping { current, previous: None });
    let passphrase = args.passphrase.read()?;
    let operator = operator_name().unwrap_or_else(|| "somebody".to_owned());
    let options = RestoreOptions {
        source: &args.source,
        id: args.backup.as_deref(),
        passphrase: &passphrase,
        operator: &operator,
        on_missing: if args.partial { OnMissing::Skip } else { OnMissing::Fail },
    };
    let report = backup::restore(target, &options)?;
    warn_of_revived_credentials(&options, &report);
    Ok(format!(
        "restored {}\nStart the new cluster with: tollgate run --data {}{with_key}\nOther nodes join it with the token {token}\n",
        summarize(&report),
        data.display()
    ))
}

/// Warns that a restore undoes revocations, and names those that a newer backup has.
fn warn_of_revived_credentials(options: &RestoreOptions<'_>, restored: &Report) {
    let warn = |text: &str| super::report(&format!("tollgate: warning: {text}"));
    let mut known_until = restored.id.clone();
    let compared = backup::compare_with_newest(options, restored).and_then(|comparison| {
        let Some(Comparison { restored, newest, newest_id }) = comparison else { return Ok(Vec::new()) };
        let names = revived::credentials(&restored, &newest).map_err(|error| error.to_string())?;
        known_until = newest_id;
        Ok(names)
    });
    match compared {
        Ok(names) => {
            for name in names {
                warn(&format!("revoked after this backup, and valid again: {name}"));
            }
        }
        Err(error) => warn(&format!("cannot compare with the newest backup: {error}")),
    }
    warn(&format!(
        "keys and tokens that were revoked after the backup {known_until} are valid again; revoke them anew"
    ));
}

/// Also prints a warning for each skipped segment.
fn summarize(Report { id, cluster, segments, copied, skipped }: &Report) -> String {
    for cause in skipped {
        eprintln!("tollgate: warning: {cause}");
    }
    format!(
        "backup {id} of cluster {cluster}: {segments} segments, {copied} copied, {} skipped",
        skipped.len()
    )
}
