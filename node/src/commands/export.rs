//! `tollgate export`: prints the resources, page by page, as one file that can be applied.

use std::collections::BTreeSet;
use std::process::ExitCode;

use tollgate_admin_types::resources::{EXPORT_PATH, Export};

use super::output::{escape_query, fetch, sanitize};
use super::{fail, print, report};
use crate::settings::ExportArgs;

pub(crate) fn run(ExportArgs { all, target }: &ExportArgs) -> ExitCode {
    let first = format!("{EXPORT_PATH}?all={all}");
    let mut next = Some(first.clone());
    let mut variables = BTreeSet::new();
    let mut secrets = BTreeSet::new();
    let mut left_out = 0;
    while let Some(path) = next {
        let page: Export = match fetch(target, &path) {
            Ok(page) => page,
            Err(message) => return fail(&message),
        };
        if print(&page.manifests) != ExitCode::SUCCESS {
            return ExitCode::FAILURE;
        }
        variables.extend(page.variables);
        secrets.extend(page.secrets);
        left_out = left_out.max(page.left_out);
        next = page.next.map(|cursor| format!("{first}&after={}", escape_query(&cursor)));
    }

    note_names("`apply` needs these variables", variables);
    note_names("another cluster needs the secrets in these variables", secrets);
    if left_out > 0 {
        report(&format!(
            "tollgate: note: files or Kubernetes define {left_out} more resources, which --all includes"
        ));
    }
    ExitCode::SUCCESS
}

fn note_names(note: &str, names: BTreeSet<String>) {
    if !names.is_empty() {
        report(&format!(
            "tollgate: note: {note}: {}",
            sanitize(&names.into_iter().collect::<Vec<_>>().join(", "))
        ));
    }
}
