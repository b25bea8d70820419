//! The criteria of a search in the request log, and the [`Page`] that collects its results. The log passes the rows of
//! each file to the page, which keeps the newest matches.

use std::collections::BTreeMap;
use std::io;

use serde::{Deserialize, Serialize};
use tollgate_ratelimit::selector::{matches, matches_name};

use super::record::{COLUMNS, Keys, Request};
use crate::bundle::Origin;

/// The max size of a page.
pub const MAX_RESULTS: usize = 1_000;
/// A page must fit into one response between nodes.
const MAX_JSON_BYTES: usize = 900 << 10;

/// The time at which a request ended, and its ID.
pub type Position = (u64, String);

/// Which requests to find. All criteria must match.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Search {
    /// The gateway's or the provider's ID.
    pub id: Option<String>,
    /// Only requests that ended at this time or later.
    pub since_ms: u64,
    /// Only requests before this position.
    pub before: Option<Position>,
    /// Pairs of one of [`COLUMNS`] and a pattern.
    pub filters: Vec<(String, String)>,
    /// Only incidents.
    pub is_incident: bool,
    /// Only requests that took at least this long. Earlier releases ignore it.
    #[serde(default)]
    pub min_duration_us: u64,
    /// Only requests that cost at least this much. Earlier releases ignore it.
    #[serde(default)]
    pub min_cost_nano_usd: u64,
    /// The size of the page.
    pub limit: usize,
}

/// One node's newest matches.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Found {
    /// The matches, newest first.
    pub requests: Vec<Request<'static>>,
    /// For each match, the node that served it, unless that is the responding node. Release 0.2.0 sends no list.
    #[serde(default)]
    pub origins: Vec<Option<Origin>>,
    /// Whether older requests match too.
    pub more: bool,
    /// Why some matches may be missing.
    pub incomplete: Option<String>,
}

/// The newest matches so far. It keeps one more than the limit, which shows whether there is another page.
pub(super) struct Page<'s> {
    pub(super) search: &'s Search,
    /// The file whose rows are being offered.
    pub(super) source: Source,
    requests: BTreeMap<Position, (Request<'static>, Option<Origin>)>,
}

/// What applies to all rows of a file.
#[derive(Default)]
pub(super) struct Source {
    /// Earlier rows have expired.
    pub(super) kept_since_ms: u64,
    /// The node that the file is inherited from.
    pub(super) origin: Option<Origin>,
}

impl Search {
    /// Whether a request has the minimum duration and cost. One without a price counts as free.
    pub fn meets_minimums(&self, request: &Request<'_>) -> bool {
        request.duration_us >= self.min_duration_us
            && request.cost_nano_usd.unwrap_or(0) >= self.min_cost_nano_usd
    }

    /// Whether any criterion is about this column.
    pub(super) fn filters(&self, column: &str) -> bool {
        self.filters.iter().any(|(name, _)| name == column) || (self.is_incident && column == "kind")
    }

    /// Whether the criteria accept this value in a column.
    pub(super) fn allows(&self, column: &str, value: &str) -> bool {
        // Only incidents have a `kind`.
        if self.is_incident && column == "kind" && value.is_empty() {
            return false;
        }
        let has_namespace = matches!(column, "consumer" | "route" | "backend");
        let is_match = if has_namespace { matches_name } else { matches };
        self.filters.iter().filter(|(name, _)| name == column).all(|(_, pattern)| is_match(pattern, value))
    }

    fn matches(&self, keys: &Keys<'_>) -> bool {
        let has_id =
            self.id.as_deref().is_none_or(|id| id == keys.request_id || id == keys.upstream_request_id);
        let is_in_range = keys.time_ms >= self.since_ms
            && self.before.as_ref().is_none_or(|(time_ms, id)| keys.position() < (*time_ms, id));
        if !has_id || !is_in_range {
            return false;
        }

        // A newer node may know more columns, and ignoring one would show too much.
        let knows_all_columns = self.filters.iter().all(|(name, _)| COLUMNS.contains(&name.as_str()));
        knows_all_columns
            && COLUMNS.into_iter().zip(keys.columns()).all(|(column, value)| self.allows(column, value))
    }
}

impl<'s> Page<'s> {
    pub(super) fn new(search: &'s Search) -> Self {
        Self { search, source: Source::default(), requests: BTreeMap::new() }
    }

    /// Whether a request between these times could get onto the page.
    pub(super) fn wants(&self, first_ms: u64, last_ms: u64) -> bool {
        let is_full = self.requests.len() > self.search.limit;
        let earliest_ms = match self.requests.keys().next() {
            Some((oldest_ms, _)) if is_full => *oldest_ms,
            _ => self.search.since_ms,
        };
        last_ms >= earliest_ms.max(self.source.kept_since_ms)
            && self.search.before.as_ref().is_none_or(|(time_ms, _)| first_ms <= *time_ms)
    }

    /// Adds a row if it matches.
    pub(super) fn offer(&mut self, row: &[u8]) -> io::Result<()> {
        let keys = Keys::read(row)?;
        if !self.wants(keys.time_ms, keys.time_ms) || !self.search.matches(&keys) {
            return Ok(());
        }
        let request = Request::read(row)?;
        if !self.search.meets_minimums(&request) {
            return Ok(());
        }
        let found = (request, self.source.origin.clone());
        self.requests.insert((keys.time_ms, keys.request_id.to_owned()), found);
        if self.requests.len() > self.search.limit + 1 {
            self.requests.pop_first();
        }
        Ok(())
    }

    /// Returns the newest matches that fit into one response.
    pub(super) fn finish(self, incomplete: Option<String>) -> Found {
        let count = self.requests.len();
        let mut requests = Vec::new();
        let mut origins = Vec::new();
        let mut bytes = 0;
        for found in self.requests.into_values().rev().take(self.search.limit) {
            bytes += serde_json::to_vec(&found).map_or(0, |json| json.len());
            if bytes > MAX_JSON_BYTES {
                break;
            }
            let (request, origin) = found;
            requests.push(request);
            origins.push(origin);
        }
        Found { more: requests.len() < count, requests, origins, incomplete }
    }
}
