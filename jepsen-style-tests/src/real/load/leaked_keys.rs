//! Keys that leak: an operator keeps creating and revoking them, and their holder keeps trying each at every node, from
//! the deadline that its revocation has named for that node.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures_util::future::join_all;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::Run;
use super::chats::send_with_key;
use crate::real::client::{self, RequestSpec};
use crate::real::history::{RequestOutcome, RevokedKeyUse};
use crate::real::hosts::{admin_address, elements};
use crate::real::manifest::LEAKED;

/// The time between two new keys. Each replaces the one before it, so that one always exists when a fault begins.
const KEY_INTERVAL: Duration = Duration::from_secs(2);
const ADMIN_TIMEOUT: Duration = Duration::from_secs(8);
/// The pause between two attempts at one node.
const PAUSE: Duration = Duration::from_millis(300);

/// A key whose revocation was committed.
struct RevokedKey {
    secret: String,
    /// When the revocation was answered, which is the deadline of the nodes that have confirmed it.
    answered_ms: u64,
    /// The names of the other nodes, with their deadlines.
    unconfirmed: Vec<(String, u64)>,
}

/// Runs the operator and the holder. Returns the holder's attempts.
pub(in crate::real) async fn run(run: Run) -> Vec<RevokedKeyUse> {
    let revoked = Mutex::new(Vec::new());
    let holders = join_all((0..run.nodes).map(|node| keep_trying(run, node, &revoked)));
    let ((), attempts) = tokio::join!(replace_keys(run, &revoked), holders);
    attempts.into_iter().flatten().collect()
}

async fn replace_keys(run: Run, revoked: &Mutex<Vec<RevokedKey>>) {
    // The names and values of the keys that are not known to be revoked, oldest first.
    let mut live: Vec<(String, String)> = Vec::new();
    let mut node = 0;
    for number in 0.. {
        if !run.is_active() {
            return;
        }
        let name = format!("key-{number}");
        let created = change_keys(node, json!({"consumer": LEAKED, "add": {"name": name}})).await;
        let Some(secret) = created["added"]["key"].as_str() else {
            // The operator stays with a node for as long as it works.
            node = (node + 1) % run.nodes;
            sleep(PAUSE).await;
            continue;
        };
        live.push((name, secret.to_owned()));
        if live.len() > 1 {
            let (name, secret) = live.remove(0);
            let response = change_keys(node, json!({"consumer": LEAKED, "remove": name})).await;
            if response["revocation"]["committed"] == true {
                let key = RevokedKey::new(run, secret, &response["revocation"]);
                revoked.lock().push(key);
            }
        }
        sleep(KEY_INTERVAL).await;
    }
}

/// Returns null unless the change has succeeded.
async fn change_keys(node: usize, body: Value) -> Value {
    let spec = RequestSpec { method: "POST", body: body.to_string(), ..RequestSpec::admin("/v1/keys") };
    let response = client::send(admin_address(node), &spec, ADMIN_TIMEOUT).await;
    response.filter(|response| response.status == 200).map_or(Value::Null, |response| response.json())
}

async fn keep_trying(run: Run, node: usize, revoked: &Mutex<Vec<RevokedKey>>) -> Vec<RevokedKeyUse> {
    let name = format!("node-{node}");
    let mut attempts = Vec::new();
    while run.is_active() {
        let sent_ms = run.clock.now_ms();
        let chosen = choose(&revoked.lock(), &name, sent_ms);
        if let Some((secret, deadline_ms)) = chosen {
            let is_served =
                matches!(send_with_key(node, &secret, "ample.revoked").await, RequestOutcome::Served(_));
            attempts.push(RevokedKeyUse { node, sent_ms, deadline_ms, is_served });
        }
        sleep(PAUSE).await;
    }
    attempts
}

/// The overdue key that a node is most likely to accept, and its deadline. That is the first of the latest run of
/// revocations that the node has not confirmed, because it has never seen the later keys. Otherwise it is the newest.
fn choose(revoked: &[RevokedKey], node: &str, now_ms: u64) -> Option<(String, u64)> {
    let newest_first = revoked.iter().rev().skip_while(|key| key.missed_by(node).is_none());
    let first_missed = newest_first.take_while(|key| key.missed_by(node).is_some()).last();
    let mut candidates = first_missed.into_iter().chain(revoked.last());
    candidates.find_map(|key| {
        let deadline_ms = key.missed_by(node).unwrap_or(key.answered_ms);
        (deadline_ms <= now_ms).then(|| (key.secret.clone(), deadline_ms))
    })
}

impl RevokedKey {
    fn new(run: Run, secret: String, report: &Value) -> Self {
        let answered_ms = run.clock.now_ms();
        let unix_ms = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis());
        let began_ms = u64::try_from(unix_ms).unwrap_or(0).saturating_sub(answered_ms);
        let mut unconfirmed = Vec::new();
        for region in elements(&report["unconfirmed"]) {
            let deadline_ms = region["leases_end_ms"].as_u64().unwrap_or(0).saturating_sub(began_ms);
            let names = elements(&region["nodes"]).filter_map(|node| node["name"].as_str());
            unconfirmed.extend(names.map(|name| (name.to_owned(), deadline_ms)));
        }
        Self { secret, answered_ms, unconfirmed }
    }

    /// The node's deadline, if it has not confirmed the revocation.
    fn missed_by(&self, node: &str) -> Option<u64> {
        self.unconfirmed.iter().find(|(name, _)| name == node).map(|(_, deadline_ms)| *deadline_ms)
    }
}
