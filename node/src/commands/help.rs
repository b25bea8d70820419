//! `tollgate completions` and `tollgate man`: generate shell completions and man pages.

use std::path::Path;
use std::process::ExitCode;

use clap::Command;
use clap::builder::PossibleValuesParser;
use clap_complete::Shell;

use super::fail;
use super::print;
use crate::settings;

pub(crate) fn completions(shell: Shell) -> ExitCode {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut with_suggestions(settings::command()), "tollgate", &mut script);
    print(&String::from_utf8_lossy(&script))
}

/// Adds the usual values of the options that the node checks, and that the command line therefore leaves open.
fn with_suggestions(command: Command) -> Command {
    command.mut_subcommands(with_suggestions).mut_args(|option| match option.get_long() {
        Some("preset") => option.value_parser(PossibleValuesParser::new(tollgate_admin::preset_names())),
        Some("group-by") => option.value_parser(PossibleValuesParser::new(tollgate_admin::grouping_names())),
        Some(_) | None => option,
    })
}

/// Writes one man page per command into `directory`.
pub(crate) fn write_man_pages(directory: &Path) -> ExitCode {
    match clap_mangen::generate_to(settings::command(), directory) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => fail(&format!("{}: {error}", directory.display())),
    }
}

/// Prints the man page of a subcommand, such as `budget credit`.
pub(crate) fn man(path: &[String]) -> ExitCode {
    let mut command = settings::command();
    command.build();
    for name in path {
        let Some(found) = command.find_subcommand(name) else {
            let parent = command.get_bin_name().unwrap_or("tollgate");
            return fail(&format!("`{parent}` has no command `{name}`"));
        };
        command = found.clone();
    }
    let mut page = Vec::new();
    match clap_mangen::Man::new(command).render(&mut page) {
        Ok(()) => print(&String::from_utf8_lossy(&page)),
        Err(error) => fail(&error.to_string()),
    }
}
