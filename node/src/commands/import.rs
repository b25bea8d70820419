//! `tollgate import`: writes manifests for the configuration of another gateway, and validates them.

use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::process::ExitCode;

use tollgate_config as config;
use tollgate_crds::Severity;
use tollgate_import::{self as litellm, Input, Output};
use tollgate_ratelimit::quota_state::limits::MAX_BUDGETS;

use super::fail;
use crate::settings::{ImportCommand, LitellmArgs};

pub(crate) fn run(ImportCommand::Litellm(args): &ImportCommand) -> ExitCode {
    import(args).map_or_else(|reason| fail(&reason), |()| ExitCode::SUCCESS)
}

fn import(LitellmArgs { config, database, output, ignore_allowed_ips }: &LitellmArgs) -> Result<(), String> {
    let read_file =
        |path: &Path| std::fs::read_to_string(path).map_err(|error| format!("{}: {error}", path.display()));
    let database = database.as_deref().map(read_file).transpose()?;
    let Output { manifests, report } = litellm::convert(Input {
        config,
        database: database.as_deref(),
        ignores_allowed_ips: *ignore_allowed_ips,
        variable: &|name| std::env::var(name).ok(),
        read_file: &|path| std::fs::read_to_string(path),
    })
    .map_err(|error| error.to_string())?;
    report.lines().for_each(super::report);
    if manifests.is_empty() {
        return Err(format!("{}: found no model or key to import", config.display()));
    }

    let name =
        output.as_ref().map_or_else(|| "standard output".to_owned(), |path| path.display().to_string());
    let written = match output {
        // Only the owner may read the file, because it has any API keys that the imported configuration has.
        Some(path) => {
            let file = File::options().write(true).create_new(true).mode(0o600).open(path);
            file.and_then(|mut file| file.write_all(manifests.as_bytes()))
        }
        None => std::io::stdout().write_all(manifests.as_bytes()),
    };
    written.map_err(|error| format!("{name}: {error}"))?;
    validate(&name, &manifests)
}

fn validate(name: &str, manifests: &str) -> Result<(), String> {
    // An unset variable without a default gets its own name as a placeholder, so that validation can go on. Only the
    // variables of LiteLLM's master key can be unset, and the import's report names them.
    let variable = |name: &str| {
        let placeholder = || manifests.contains(&format!("${{{name}}}")).then(|| name.to_owned());
        std::env::var(name).ok().filter(|value| !value.is_empty()).or_else(placeholder)
    };
    let (resources, mut problems) = tollgate_crds::parse(name, manifests, &variable);
    let count = resources.len();
    let budgets = resources.iter().filter(|resource| resource.kind == "Budget").count();
    let (_, compile_problems) = tollgate_crds::compile(&config::add_defaults(resources));
    problems.extend(compile_problems);
    for problem in &problems {
        super::report(&problem.to_string());
    }

    let errors = problems.iter().filter(|problem| problem.severity == Severity::Rejected).count();
    if errors > 0 {
        return Err(format!("wrote {count} resources to {name}, with {errors} problems to fix"));
    }
    if budgets > MAX_BUDGETS {
        return Err(format!(
            "wrote {budgets} Budgets to {name}, but a cluster holds {MAX_BUDGETS}: merge equal ones with `per`"
        ));
    }
    eprintln!("Wrote {count} resources to {name}.");
    Ok(())
}
