//! Formats changes to resources: their old and new values, and their effects.

use tollgate_admin_types::resources::{ChangeResult, FieldChange, ManualStep, ResourceChange};

use super::output::join_lines;

/// The action of a resource that a change leaves as it is.
pub(super) const UNCHANGED: &str = "unchanged";

/// Reports the warnings of a result, and returns the rest as text. `suffix` ends the line of each resource.
pub(super) fn format_result(result: &ChangeResult, suffix: &str) -> String {
    for warning in &result.warnings {
        super::report(warning);
    }
    let mut text = format_resources(&result.resources, suffix);
    if let Some(effects) = &result.effects
        && !effects.summary.is_empty()
    {
        let lines: Vec<String> = effects.summary.iter().map(|sentence| format!("  {sentence}")).collect();
        text += "\nEffects:\n";
        text += &join_lines(&lines);
    }
    text + &result.manual_steps.iter().map(format_manual_step).collect::<String>()
}

/// One line for each resource, followed by one for each of its values that differ.
pub(super) fn format_resources(resources: &[ResourceChange], suffix: &str) -> String {
    let mut lines = Vec::new();
    for ResourceChange { resource, action, fields } in resources {
        lines.push(format!("{resource} {action}{suffix}"));
        lines.extend(fields.iter().map(format_field));
    }
    join_lines(&lines)
}

fn format_field(FieldChange { path, before, after }: &FieldChange) -> String {
    match (before, after) {
        (Some(before), Some(after)) => format!("  ~ {path}: {before} -> {after}"),
        (Some(before), None) => format!("  - {path}: {before}"),
        (None, after) => format!("  + {path}: {}", after.as_deref().unwrap_or_default()),
    }
}

/// The text is valid YAML, so that the manifests can be saved.
fn format_manual_step(ManualStep { resource, owner, manifest }: &ManualStep) -> String {
    let mut lines = Vec::new();
    if let Some(manifest) = manifest {
        lines.push("---".to_owned());
        lines.push(format!("# {resource} belongs to {owner}. Put this manifest back there:"));
        lines.extend(manifest.lines().map(str::to_owned));
    } else {
        lines.push(format!("# {resource} belongs to {owner}. Delete it there."));
    }
    join_lines(&lines)
}
