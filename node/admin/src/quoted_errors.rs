//! Hides the parts of logged errors that may quote a prompt, unless the reader has the content permission.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tollgate_cluster::state::history::{AuditEntry, Record};
use tollgate_cluster::wallet::clock;
use tollgate_logs::quotes;

use super::Admin;
use super::principal::Principal;

/// A page that refreshes itself would fill the audit log, so a reader gets one entry in this time.
const AUDIT_INTERVAL: Duration = Duration::from_hours(1);

/// When each reader's access was last audited by this node.
#[derive(Default)]
pub(super) struct Readers(Mutex<HashMap<String, Instant>>);

/// Removes the quotes from `messages`, unless the principal may read content and the read is recorded in the audit log.
pub(super) fn hide<'m>(
    admin: &Admin,
    principal: &Principal,
    operator: &str,
    messages: impl Iterator<Item = &'m mut String>,
) {
    let quoting: Vec<_> = messages.filter_map(|message| Some((quotes::hide(message)?, message))).collect();
    if quoting.is_empty() {
        return;
    }
    if principal.grant.read_content {
        let is_audited = audit(admin, operator);
        if is_audited {
            return;
        }
    }
    for (hidden, message) in quoting {
        *message = hidden;
    }
}

/// Records the read in the audit log, unless a recent entry covers it. Returns `false` if that fails. Blocks.
fn audit(admin: &Admin, operator: &str) -> bool {
    let readers = || admin.caches.readers.0.lock();
    readers().retain(|_, audited| audited.elapsed() < AUDIT_INTERVAL);
    if readers().contains_key(operator) {
        return true;
    }
    let entry = AuditEntry {
        at: clock::stamp(),
        by: operator.to_owned(),
        action: "read".to_owned(),
        resource: "errors that may quote content".to_owned(),
        detail: String::new(),
    };
    let is_recorded = admin.gateway.history.cluster.record(Record::Audit(entry)).is_ok();
    if is_recorded {
        readers().insert(operator.to_owned(), Instant::now());
    }
    is_recorded
}
