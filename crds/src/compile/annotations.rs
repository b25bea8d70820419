//! Reads annotations that select one of a few values.

use crate::{Loaded, Problem};

/// Returns the entry of `values` that the annotation names, or the default if the resource lacks the annotation. If it
/// names no entry, that is reported and the first entry applies.
pub(super) fn choice<T: Copy + Default>(
    loaded: &Loaded,
    annotation: &str,
    values: &[(&str, T)],
    problems: &mut Vec<Problem>,
) -> T {
    let Some(given) = loaded.metadata().annotations.get(annotation) else { return T::default() };
    if let Some((_, value)) = values.iter().find(|(name, _)| name.eq_ignore_ascii_case(given.trim())) {
        return *value;
    }

    let (fallback_name, fallback) = values[0];
    let names: Vec<&str> = values.iter().map(|(name, _)| *name).collect();
    let expected = format!("one of {} ({fallback_name} applies)", names.join(", "));
    problems.push(loaded.ignored(&format!("metadata.annotations[{annotation}]"), expected));
    fallback
}
