//! Reads annotations that select one of a few values.

use crate::{Loaded, Problem};

/// The first of `values` applies if the annotation is invalid.
pub(super) fn choice<T: Copy + Default>(
    loaded: &Loaded,
    annotation: &str,
    values: &[(&str, T)],
    problems: &mut Vec<Problem>,
) -> T {
    let Some(given) = loaded.metadata().annotations.get(annotation) else { return T::default() };
    let known = values.iter().find(|(name, _)| name.eq_ignore_ascii_case(given.trim()));
    let (_, value) = known.unwrap_or_else(|| {
        let names: Vec<&str> = values.iter().map(|(name, _)| *name).collect();
        let expected = format!("one of {} ({} applies)", names.join(", "), names[0]);
        problems.push(loaded.ignored(&format!("metadata.annotations[{annotation}]"), expected));
        &values[0]
    });
    *value
}
