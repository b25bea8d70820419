//! Compiles ContentLogs. An invalid one stores nothing, and so refuses its requests if it has `onFull: Refuse`.

use std::sync::Arc;

use super::coverage;
use crate::compile::consumers::ConsumerCheck;
use crate::compile::context::Context;
use crate::compile::index::Entry;
use crate::compile::roles::period;
use crate::load::Loaded;
use crate::problem::{Problem, excerpt};
use crate::resources::{ContentLogSpec, ContentOnFull, QuantityText};
use crate::snapshot::ContentLog;

const DEFAULT_RETENTION: &str = "7d";
const DEFAULT_MAX_BYTES: u64 = 4 << 20;
const MAX_BYTES: u64 = 32 << 20;

/// The ContentLogs by name.
pub(in crate::compile) fn compile(
    context: &Context<'_, '_>,
    checks: &mut Vec<ConsumerCheck>,
    problems: &mut Vec<Problem>,
) -> Arc<[Arc<ContentLog>]> {
    let index = context.index;
    let mut all = Vec::new();
    for Entry { loaded, spec } in index.content_logs.iter() {
        if index.is_tenant(loaded) {
            let expected =
                "a namespace that is listed in platformNamespaces, because all share the nodes' disks";
            problems.push(loaded.problem("metadata.namespace", excerpt(&loaded.name.namespace), expected));
            continue;
        }
        let ContentLogSpec { covers, sample_percent, retention, max_size, on_full, export, spans } = spec;
        let max_bytes = max_size.as_ref().map_or(Some(DEFAULT_MAX_BYTES), QuantityText::bytes);
        let max_bytes = max_bytes
            .filter(|bytes| (1..=MAX_BYTES).contains(bytes))
            .and_then(|bytes| usize::try_from(bytes).ok());
        if let Some(size) = max_size.as_ref().filter(|_| max_bytes.is_none()) {
            problems.push(loaded.problem("spec.maxSize", excerpt(size), "from 1 byte to 32Mi"));
        }
        all.push(ContentLog {
            name: loaded.name.to_string().into(),
            coverage: coverage::compile(context, (loaded, covers), checks, problems),
            sample_percent: sample_percent.unwrap_or(100),
            retention: max_bytes.and(period(retention.as_deref().unwrap_or(DEFAULT_RETENTION))),
            max_bytes: max_bytes.unwrap_or(0),
            is_required: *on_full == ContentOnFull::Refuse,
            is_exported: *export,
            spans: spans.clone(),
        });
    }
    let refuses = |loaded: &Loaded| {
        loaded.kind == "ContentLog"
            && loaded.is_rejected()
            && !index.is_tenant(loaded)
            && loaded.to_json()["spec"]["onFull"]
                .as_str()
                .is_some_and(|action| !action.eq_ignore_ascii_case("Drop"))
    };
    for loaded in index.all() {
        all.extend(refuses(loaded).then(|| ContentLog {
            name: loaded.name.to_string().into(),
            coverage: coverage::of_rejected(context, loaded),
            sample_percent: 100,
            retention: None,
            max_bytes: 0,
            is_required: true,
            is_exported: false,
            spans: Vec::new(),
        }));
    }
    all.sort_by(|one, other| one.name.cmp(&other.name));
    all.into_iter().map(Arc::new).collect()
}
