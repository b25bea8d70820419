//! Compiles ContentLogs. A ContentLog stores the bodies of the requests that it matches.
//!
//! With `onFull: Refuse`, a request is refused if its body cannot be stored. An invalid ContentLog stores nothing, so
//! with that setting it refuses all requests that it matches. This also holds for a *rejected* resource, which has
//! failed schema validation, so that only its raw JSON can be read.

use std::sync::Arc;

use super::{coverage, max_size};
use crate::compile::consumers::ConsumerCheck;
use crate::compile::context::Context;
use crate::compile::index::Entry;
use crate::compile::roles::period;
use crate::load::Loaded;
use crate::problem::{Problem, excerpt};
use crate::resources::{ContentLogSpec, ContentOnFull};
use crate::snapshot::ContentLog;

const DEFAULT_RETENTION: &str = "7d";

/// Compiles the ContentLogs, sorted by name. `checks` collects the patterns that should match a Consumer, which are
/// checked once the Consumers are known.
pub(in crate::compile) fn compile(
    context: &Context<'_, '_>,
    checks: &mut Vec<ConsumerCheck>,
    problems: &mut Vec<Problem>,
) -> Arc<[Arc<ContentLog>]> {
    let index = context.index;
    let mut all = Vec::new();
    for entry in index.content_logs.iter() {
        let loaded = entry.loaded;
        // A tenant is a namespace that is not one of the platform's.
        if index.is_tenant(loaded) {
            let expected =
                "a namespace that is listed in platformNamespaces, because all share the nodes' disks";
            problems.push(loaded.problem("metadata.namespace", excerpt(&loaded.name.namespace), expected));
            continue;
        }
        all.push(read(context, entry, checks, problems));
    }

    for loaded in index.all() {
        let is_rejected_log = loaded.kind == "ContentLog" && loaded.is_rejected();
        if is_rejected_log && !index.is_tenant(loaded) && refuses_when_full(loaded) {
            all.push(placeholder(context, loaded));
        }
    }

    all.sort_by(|one, other| one.name.cmp(&other.name));
    all.into_iter().map(Arc::new).collect()
}

fn read(
    context: &Context<'_, '_>,
    Entry { loaded, spec }: Entry<'_, ContentLogSpec>,
    checks: &mut Vec<ConsumerCheck>,
    problems: &mut Vec<Problem>,
) -> ContentLog {
    let ContentLogSpec { covers, sample_percent, retention, max_size, on_full, export, spans } = spec;

    let max_bytes = max_size::read(loaded, max_size.as_ref(), problems);
    let retention = period(retention.as_deref().unwrap_or(DEFAULT_RETENTION));

    ContentLog {
        name: loaded.name.to_string().into(),
        coverage: coverage::compile(context, loaded, covers, checks, problems),
        sample_percent: sample_percent.unwrap_or(100),
        // A ContentLog without a retention stores nothing. That is how an invalid `maxSize` disables it.
        retention: if max_bytes.is_some() { retention } else { None },
        max_bytes: max_bytes.unwrap_or(0),
        is_required: *on_full == ContentOnFull::Refuse,
        is_exported: *export,
        spans: spans.clone(),
    }
}

/// Whether a rejected ContentLog sets `onFull` to anything but `Drop`. That may be a misspelled `Refuse`.
fn refuses_when_full(loaded: &Loaded) -> bool {
    let json = loaded.to_json();
    json["spec"]["onFull"].as_str().is_some_and(|action| !action.eq_ignore_ascii_case("Drop"))
}

/// Stands in for a rejected ContentLog. It must store its requests and cannot, so they are refused.
fn placeholder(context: &Context<'_, '_>, loaded: &Loaded) -> ContentLog {
    ContentLog {
        name: loaded.name.to_string().into(),
        coverage: coverage::of_rejected(context, loaded),
        sample_percent: 100,
        retention: None,
        max_bytes: 0,
        is_required: true,
        is_exported: false,
        spans: Vec::new(),
    }
}
