//! Caches what the external services of Guardrails have found in texts. Each request of a conversation repeats the
//! earlier messages, and the cache keeps those from being sent to the service again.
//!
//! It also caches whether each service supports everything that its Guardrail rule asks it to detect.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use lru::LruCache;
use parking_lot::Mutex;
use tollgate_guardrails::Finding;

const MAX_BYTES: usize = 32 << 20;
/// How long findings are cached. They expire because the service's own configuration may change.
const TTL: Duration = Duration::from_hours(1);
/// How long a service's answer about what it supports is cached.
const SUPPORT_TTL: Duration = Duration::from_mins(5);
/// The approximate memory of an entry or a finding, apart from its texts.
const OVERHEAD_BYTES: usize = 128;

/// A hash of the service, the caller, the phase and the text.
pub(crate) type Key = [u8; 32];

/// The findings of recently checked texts. The least recently used are dropped first.
pub(crate) struct VerdictCache(Mutex<Entries>);

struct Entries {
    /// When each text was checked, and its findings.
    by_key: LruCache<Key, (Instant, Vec<Finding>)>,
    bytes: usize,
    /// For each service's identity, when it was asked whether it supports what its rule lists, and the answer.
    support: HashMap<String, (Instant, bool)>,
}

impl Default for VerdictCache {
    fn default() -> Self {
        Self(Mutex::new(Entries { by_key: LruCache::unbounded(), bytes: 0, support: HashMap::new() }))
    }
}

impl VerdictCache {
    pub(crate) fn get(&self, key: &Key) -> Option<Vec<Finding>> {
        let mut entries = self.0.lock();
        let (inserted, findings) = entries.by_key.get(key)?;
        (inserted.elapsed() < TTL).then(|| findings.clone())
    }

    /// Whether the service supports all that its rule lists. `None` if the service must be asked.
    pub(crate) fn is_supported(&self, service: &str) -> Option<bool> {
        let entries = self.0.lock();
        let (asked, has_all) = entries.support.get(service)?;
        (asked.elapsed() < SUPPORT_TTL).then_some(*has_all)
    }

    pub(crate) fn set_supported(&self, service: &str, has_all: bool) {
        let mut entries = self.0.lock();
        entries.support.retain(|_, (asked, _)| asked.elapsed() < SUPPORT_TTL);
        entries.support.insert(service.to_owned(), (Instant::now(), has_all));
    }

    pub(crate) fn insert(&self, key: Key, findings: Vec<Finding>) {
        let mut entries = self.0.lock();
        entries.bytes += size(&findings);
        if let Some((_, replaced)) = entries.by_key.put(key, (Instant::now(), findings)) {
            entries.bytes -= size(&replaced);
        }
        while entries.bytes > MAX_BYTES
            && let Some((_, (_, oldest))) = entries.by_key.pop_lru()
        {
            entries.bytes -= size(&oldest);
        }
    }
}

fn size(findings: &[Finding]) -> usize {
    let texts: usize =
        findings.iter().filter_map(|finding| finding.replacement.as_ref()).map(String::len).sum();
    OVERHEAD_BYTES * (1 + findings.len()) + texts
}
