//! Imports prices on a schedule while this node is the leader, and reports how old the catalog is.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};
use tollgate_admin_types::doctor::CatalogAge;
use tollgate_config::entry::{MAX_ENTRY_BYTES, ResourceMap};
use tollgate_config::resource_map::of_kind;
use tollgate_crds::Audience;
use tollgate_crds::catalog::Import;
use tollgate_crds::catalog::lists::{self, MAX_SOURCE_BYTES, StoredList, Trust, Update};
use tollgate_runtime::clock;

use super::Admin;
use super::change::{ChangeOptions, ChangeRequest, Manifests, change};

/// The time limit for downloading a source.
pub const DOWNLOAD_TIMEOUT: Duration = Duration::from_mins(2);
/// The max size of one imported list. The store escapes a list's text, which can double its size.
pub const MAX_LIST_BYTES: usize = MAX_ENTRY_BYTES / 3;
/// How often a node checks whether an import is due.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// After a failure, the retry delay starts here and doubles up to `MAX_RETRY_DELAY`.
const MIN_RETRY_DELAY: Duration = Duration::from_secs(5);
const MAX_RETRY_DELAY: Duration = Duration::from_hours(1);
/// The author of the changes in the history and the audit log.
const AUTHOR: &str = "scheduled price import";

/// Where prices are imported from, and how often.
#[derive(Clone)]
pub struct Schedule {
    /// The URL of genai-prices' or LiteLLM's JSON. It may have a credential.
    pub url: String,
    pub interval: Duration,
    /// Whether rules and shutdown dates are imported too.
    pub with_rules: bool,
}

/// Why a scheduled import has changed nothing.
#[derive(Debug, thiserror::Error)]
enum ImportError {
    #[error("the download did not finish within {DOWNLOAD_TIMEOUT:?}")]
    Timeout,
    #[error("cannot download the source: {0}")]
    Download(String),
    #[error("cannot read the source: {0}")]
    Source(String),
    #[error("cannot compare the prices: {0}")]
    Comparison(#[from] tokio::task::JoinError),
    #[error("cannot store the prices: {0}")]
    Store(String),
}

/// The current day, as the catalog writes it.
pub fn today() -> String {
    clock::now().strftime("%Y-%m-%d").to_string()
}

/// Runs the schedule. A failed import changes nothing.
pub(super) async fn run(admin: Arc<Admin>, Schedule { url, interval, with_rules }: Schedule) {
    let mut due = Instant::now();
    let mut retry_delay = MIN_RETRY_DELAY;
    loop {
        sleep(POLL_INTERVAL).await;
        if Instant::now() < due || !*admin.is_serving.borrow() || !admin.gateway.member.node.is_leader() {
            continue;
        }
        let failure = import(&admin, &url, with_rules).await.err().map(|error| error.to_string());
        admin.exposure.price_import_failure.lock().clone_from(&failure);
        if let Some(reason) = failure {
            tracing::warn!("the scheduled price import failed, so the prices stay as they are: {reason}");
            due = Instant::now() + retry_delay.min(interval);
            retry_delay = (retry_delay * 2).min(MAX_RETRY_DELAY);
        } else {
            due = Instant::now() + interval;
            retry_delay = MIN_RETRY_DELAY;
        }
    }
}

async fn import(admin: &Admin, url: &str, with_rules: bool) -> Result<(), ImportError> {
    let download = timeout(DOWNLOAD_TIMEOUT, tollgate_upstream::download(url, MAX_SOURCE_BYTES)).await;
    let bytes = download.map_err(|_elapsed| ImportError::Timeout)?.map_err(ImportError::Download)?;

    let view = admin.store.view();
    let revision = view.revision;
    let compare = move || {
        let today = today();
        let new = Import::from_bytes(&bytes, &today).map_err(ImportError::Source)?.catalog;
        let stored = stored_lists(&view.resources);
        let mut update = lists::update(new, &stored, Trust::PlausibleChanges, &today, MAX_LIST_BYTES);
        if with_rules {
            let rules = lists::update_rules(&bytes, &stored, MAX_LIST_BYTES).map_err(ImportError::Source)?;
            update.manifests =
                update.manifests.into_iter().chain(rules.manifests).reduce(|one, other| one + &other);
        }
        Ok::<_, ImportError>(update)
    };
    let Update { changes, held_back, manifests } = tokio::task::spawn_blocking(compare).await??;
    if let Some(text) = manifests {
        // The revision ensures that an operator's concurrent import is not undone.
        let request = ChangeRequest::Apply(Manifests::Text { name: "prices".to_owned(), text });
        change(admin, &request, ChangeOptions::at_revision(revision), AUTHOR)
            .await
            .map_err(|error| ImportError::Store(error.message))?;
    }
    for line in &held_back {
        tracing::warn!("held back an implausible price, which `tollgate prices import` would apply: {line}");
    }
    tracing::info!(added = changes.added.len(), changed = changes.changed.len(), "imported prices");
    Ok(())
}

/// The catalog's age, and a warning if the last import has held changes back.
pub(super) fn status(resources: &ResourceMap) -> (CatalogAge, Option<String>) {
    let stored = stored_lists(resources);
    let date = lists::date(&stored);
    let held_back = lists::held_back(&stored);
    let warning = (!held_back.is_empty()).then(|| {
        let lines = held_back.join("; ");
        format!("the scheduled import held back these prices; if they are right, run `tollgate prices import`: {lines}")
    });
    (CatalogAge { date: date.to_owned(), days: lists::age_days(date, &today()) }, warning)
}

fn stored_lists(resources: &ResourceMap) -> Vec<StoredList> {
    let lists = of_kind(resources, "PriceList").map(|(key, stored)| StoredList {
        namespace: key.namespace.clone(),
        name: key.name.clone(),
        object: stored.entry.written.redacted(Audience::Admins),
    });
    lists.collect()
}
