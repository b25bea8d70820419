//! Compiles ResponseCaches. An invalid one is left out: it restricts nothing, so its requests go to their backends.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use super::{coverage, max_size};
use crate::compile::consumers::ConsumerCheck;
use crate::compile::context::Context;
use crate::compile::index::Entry;
use crate::compile::roles::period;
use crate::problem::Problem;
use crate::resources::{GatewayDuration, ResponseCacheSpec};
use crate::snapshot::{ResponseCache, SpecVersion};

const DEFAULT_TTL: Duration = Duration::from_hours(1);
/// Far above a round trip within a region, and far below the time that a model takes.
const DEFAULT_TIMEOUT: Duration = Duration::from_millis(250);

/// Compiles the ResponseCaches in order of precedence: the platform's before those of tenants, then those with more
/// conditions, then by name. `checks` collects the patterns that should match a Consumer.
pub(in crate::compile) fn compile(
    context: &Context<'_, '_>,
    checks: &mut Vec<ConsumerCheck>,
    problems: &mut Vec<Problem>,
) -> Arc<[Arc<ResponseCache>]> {
    let entries = context.index.response_caches.iter();
    let mut all: Vec<_> = entries.filter_map(|entry| read(context, entry, checks, problems)).collect();
    all.sort_by_key(|ResponseCache { coverage, name, .. }| {
        (coverage.tenant.is_some(), Reverse(coverage.selector.matchers.len()), Arc::clone(name))
    });
    all.into_iter().map(Arc::new).collect()
}

fn read(
    context: &Context<'_, '_>,
    Entry { loaded, spec }: Entry<'_, ResponseCacheSpec>,
    checks: &mut Vec<ConsumerCheck>,
    problems: &mut Vec<Problem>,
) -> Option<ResponseCache> {
    let ResponseCacheSpec {
        covers,
        ttl,
        sharing,
        operations,
        tools,
        max_messages,
        max_size,
        ignored_headers,
        timeout,
        max_wait,
        // It changes only the version.
        generation: _,
    } = spec;

    let coverage = coverage::compile(context, loaded, covers, checks, problems);
    let max_bytes = max_size::read(loaded, max_size.as_ref(), problems)?;
    let timeout = timeout.as_ref().map_or(DEFAULT_TIMEOUT, GatewayDuration::to_duration);
    if timeout.is_zero() {
        problems.push(loaded.problem("spec.timeout", "0s", "a duration above 0, such as 250ms"));
        return None;
    }
    Some(ResponseCache {
        name: loaded.name.to_string().into(),
        version: SpecVersion::of(loaded),
        coverage,
        ttl: ttl.as_deref().map_or(Some(DEFAULT_TTL), period)?,
        sharing: *sharing,
        operations: operations.clone(),
        includes_tools: *tools,
        max_messages: max_messages.map_or(usize::MAX, |count| count as usize),
        max_bytes,
        ignored_headers: ignored_headers.iter().map(|name| name.to_ascii_lowercase()).collect(),
        timeout,
        max_wait: max_wait.as_ref().map(GatewayDuration::to_duration),
    })
}
