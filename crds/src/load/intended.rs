//! Guesses the intended kind of a document whose `kind` or `apiVersion` is mistyped.
//!
//! Kinds of other projects are ignored, but ignoring a mistyped supported kind could remove a limit or an access check.

use serde_json::Value;
use strsim::osa_distance;

use crate::resources::{Kind, TOLLGATE_GROUP, kinds};

/// The max edit distance for a typo in `kind`. It is 1 because real kinds can be two edits apart, such as `HTTPRoute`
/// and `TCPRoute`.
const MAX_KIND_EDITS: usize = 1;
const MAX_GROUP_EDITS: usize = 2;

/// Returns the supported kind that the object resembles, if any.
pub(super) fn kind(object: &Value) -> Option<&'static Kind> {
    let actual = object["kind"].as_str().unwrap_or_default();
    let group = group(object);
    let mut possible =
        kinds().iter().filter(|known| group.is_none_or(|group| may_mean_group_of(group, known)));
    let by_name = possible.clone().find(|known| is_near(actual, known.kind, MAX_KIND_EDITS));
    by_name.or_else(|| possible.find(|known| Some(known.kind) == by_fields(&object["spec"])))
}

/// Whether an author who wrote this group may have meant the group of `known`.
fn may_mean_group_of(written: &str, known: &Kind) -> bool {
    if is_near(written, known.group, MAX_GROUP_EDITS) {
        return true;
    }
    // One of Tollgate's own kinds may have the `apiVersion` of any supported kind, copied from the document above it.
    known.group == TOLLGATE_GROUP && kinds().iter().any(|other| other.group == written)
}

/// The group in `apiVersion`: empty for the core group, `None` without an `apiVersion`.
pub(super) fn group(object: &Value) -> Option<&str> {
    object["apiVersion"].as_str().map(|version| version.rsplit_once('/').map_or("", |(group, _)| group))
}

/// Guesses the kind from fields that only one kind has.
fn by_fields(spec: &Value) -> Option<&'static str> {
    let has = |field: &str| spec.get(field).is_some();
    if has("limit") && has("window") {
        Some("Budget")
    } else if has("apiKeys") {
        Some("Consumer")
    } else {
        None
    }
}

/// Whether two names differ by at most `max_edits` typos, ignoring case.
pub(super) fn is_near(actual: &str, known: &str, max_edits: usize) -> bool {
    actual.len().abs_diff(known.len()) <= max_edits
        && osa_distance(&actual.to_lowercase(), &known.to_lowercase()) <= max_edits
}
