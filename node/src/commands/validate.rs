//! `tollgate validate`: prints each problem in the manifests on its own line. A setting that is recognized but
//! ignored is only a warning, and its resource is still served.

use std::path::PathBuf;
use std::process::ExitCode;

use tollgate_config as config;
use tollgate_crds::{Loaded, Problem, Severity, Snapshot};
use tollgate_runtime::clock;

use super::fail;
use crate::settings::Validate;

/// The result of compiling manifest files.
pub(super) struct Compiled {
    pub(super) snapshot: Snapshot,
    /// The number of resources in the files.
    count: usize,
    pub(super) problems: Vec<Problem>,
}

/// Compiles `files` as a node would.
pub(super) fn compile(files: &[PathBuf]) -> Result<Compiled, String> {
    let mut resources = Vec::new();
    let mut problems = Vec::new();
    for file in config::read_files(files) {
        let name = file.path.display().to_string();
        // `server_list` has the problems of an `mcpServers` file.
        problems.extend(file.server_list.into_iter().flatten());
        match file.text {
            Ok(text) => {
                let variable = |name: &str| std::env::var(name).ok();
                let (loaded, found) = tollgate_crds::parse(&name, &text, &variable);
                resources.extend(loaded);
                problems.extend(found);
            }
            Err(reason) => return Err(format!("{name}: {reason}")),
        }
    }
    let count = resources.len();
    add_renamed_guardrails(&mut resources);
    let (snapshot, found) = tollgate_crds::compile(&config::add_defaults(resources));
    problems.extend(found);
    Ok(Compiled { snapshot, count, problems: tollgate_crds::without_consequences(problems) })
}

/// If a Guardrail has the name of an earlier one, adds a copy of it under a free name, as a node does.
fn add_renamed_guardrails(resources: &mut Vec<Loaded>) {
    let is_same = |one: &Loaded, other: &Loaded| one.kind == other.kind && one.name == other.name;
    for index in 0..resources.len() {
        let resource = &resources[index];
        if resource.kind == "Guardrail"
            && let Some(first) = resources[..index].iter().find(|earlier| is_same(earlier, resource))
        {
            let is_free = |copy: &Loaded| !resources.iter().any(|other| is_same(other, copy));
            resources.extend(resource.renamed_guardrail(Some(first), is_free));
        }
    }
}

pub(crate) fn run(settings: &Validate) -> ExitCode {
    let Compiled { snapshot, count, problems } = match compile(&settings.files) {
        Ok(compiled) => compiled,
        Err(reason) => return fail(&reason),
    };
    let mut lines: Vec<String> = problems.iter().map(|problem| format!("{problem}\n")).collect();
    let closed = snapshot.backends.iter().filter_map(|backend| backend.closed_preset_warning());
    let retirements = snapshot.retirements(clock::unix_hour(clock::unix_ms()) / 24, &[]);
    let retirements = retirements.iter().map(ToString::to_string);
    for warning in snapshot.unmetered_routes().into_iter().chain(closed).chain(retirements) {
        lines.push(format!("warning: {warning}\n"));
    }
    if super::print(&lines.concat()) != ExitCode::SUCCESS {
        return ExitCode::FAILURE;
    }
    let errors = problems.iter().filter(|problem| problem.severity == Severity::Rejected).count();
    let warnings = match problems.len() - errors {
        0 => String::new(),
        some => format!(", {some} warnings about ignored settings"),
    };
    if count == 0 && problems.is_empty() {
        let paths: Vec<String> = settings.files.iter().map(|path| path.display().to_string()).collect();
        fail(&format!("no resources found in {}", paths.join(", ")))
    } else if errors == 0 {
        println!("{count} resources, no problems{warnings}");
        ExitCode::SUCCESS
    } else {
        fail(&format!("{count} resources, {errors} problems{warnings}"))
    }
}
