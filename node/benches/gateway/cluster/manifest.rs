//! The manifests and requests of the cluster benchmark.

use std::fmt::Write as _;
use std::net::SocketAddr;

use ring::digest::{SHA256, digest};

use crate::chat::{self, Model};
use crate::gateway;
use crate::targets::Launcher;

/// The number of simulated users.
pub(crate) const USERS: usize = 10_000;
const TEAMS: usize = 20;
/// The length of the request sequence that all connections share.
const ORDER_LENGTH: usize = 1 << 16;

/// Routes only.
pub(crate) fn routes(launcher: &Launcher) -> String {
    gateway::manifest(launcher.upstream)
}

/// Routes and one consumer per user.
pub(crate) fn users(launcher: &Launcher) -> String {
    let mut text = routes(launcher);
    for user in 0..USERS {
        let hash = hex::encode(digest(&SHA256, key(user).as_bytes()));
        let team = user % TEAMS;
        write!(
            text,
            "---\napiVersion: tollgate.dev/v1alpha1\nkind: Consumer\nmetadata: {{name: user-{user}}}\nspec: {{organization: acme, \
             team: team-{team}, user: user-{user}, apiKeys: [{{name: k, hash: \"sha256:{hash}\"}}]}}\n"
        )
        .expect("writing to a string cannot fail");
    }
    text
}

/// Routes, consumers, and four budgets that match every request and are never exhausted.
pub(crate) fn budgets(launcher: &Launcher) -> String {
    let mut text = users(launcher);
    for (name, per, limit) in [
        ("organisation", "", "100G"),
        ("team", "per: [team], ", "20G"),
        ("user", "per: [user], ", "1G"),
        ("model", "per: [model], ", "100G"),
    ] {
        text += &budget(name, &format!("match: {{organization: acme}}, {per}"), limit, "{every: day}");
    }
    text
}

fn budget(name: &str, selector: &str, limit: &str, window: &str) -> String {
    format!(
        "---\napiVersion: tollgate.dev/v1alpha1\nkind: Budget\nmetadata: {{name: {name}}}\nspec: {{{selector}unit: totalTokens, limit: {limit}, \
         window: {window}, enforcement: strict}}\n"
    )
}

pub(crate) fn key(user: usize) -> String {
    format!("sk-bench-{user}")
}

/// A 1 KB request with the user's API key.
pub(crate) fn request(address: SocketAddr, user: usize) -> Vec<u8> {
    request_with_key(address, &key(user))
}

pub(crate) fn request_with_key(address: SocketAddr, key: &str) -> Vec<u8> {
    let text = String::from_utf8(chat::request(address, Model::Small, 1)).expect("the request is UTF-8");
    text.replacen(chat::CLIENT_KEY, key, 1).into_bytes()
}

/// A sequence of users that follows Zipf's law: the n-th user appears 1/n times as often as the first.
pub(crate) fn order() -> Vec<usize> {
    #[expect(clippy::cast_precision_loss, reason = "ranks are at most 10,000")]
    let weights: Vec<f64> = (1..=USERS).map(|rank| 1.0 / rank as f64).collect();
    let sum: f64 = weights.iter().sum();
    let mut bounds = Vec::with_capacity(USERS);
    let mut cumulative = 0.0;
    for weight in weights {
        cumulative += weight / sum;
        bounds.push(cumulative);
    }
    // The golden ratio sequence covers 0 to 1 evenly and has no period.
    let step = 0.618_033_988_749_894_9;
    let mut point = 0.0_f64;
    (0..ORDER_LENGTH)
        .map(|_| {
            point = (point + step).fract();
            bounds.partition_point(|bound| *bound < point).min(USERS - 1)
        })
        .collect()
}
