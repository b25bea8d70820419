//! Generates the manual's CLI reference. `UPDATE_GOLDEN=1` writes it.

use std::fmt::Write as _;
use std::path::Path;

use clap::{Arg, Command};

use super::topics::{self, COMMANDS};

const INTRODUCTION: &str = "\
# Command line

This page is generated from `--help`. To update it, run `UPDATE_GOLDEN=1 deploy/test only reference`.

";

/// The options of every command that calls the admin API. They are listed once.
const SHARED: [&str; 4] = ["admin", "admin_token", "admin_token_file", "admin_ca"];

#[test]
fn the_reference_is_up_to_date() {
    let root = topics::command();
    let mut text = INTRODUCTION.to_owned();
    text += "| Topic | Commands |\n| --- | --- |\n";
    for (topic, names) in COMMANDS {
        let links: Vec<_> = names.iter().map(|name| format!("[{name}](#tollgate-{name})")).collect();
        writeln!(text, "| {topic} | {} |", links.join(", ")).unwrap();
    }
    text += "\nEvery command that calls the admin API takes these options:\n";
    write_options(&mut text, root.find_subcommand("snapshot").unwrap().get_arguments().collect());
    for name in COMMANDS.iter().flat_map(|(_, names)| *names) {
        write_command(&mut text, "tollgate", root.find_subcommand(name).unwrap());
    }
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/docs/cli.md");
    if std::env::var("UPDATE_GOLDEN").is_ok() {
        std::fs::write(&path, &text).unwrap();
    }
    assert_eq!(text, std::fs::read_to_string(path).unwrap());
}

fn write_command(text: &mut String, parent: &str, command: &Command) {
    let name = format!("{parent} {}", command.get_name());
    let about = command.get_long_about().or(command.get_about()).unwrap();
    write!(text, "\n{} {name}\n\n{}\n", "#".repeat(name.split(' ').count()), sentence(&about.to_string()))
        .unwrap();
    for alias in command.get_visible_aliases() {
        writeln!(text, "\nAlso `{parent} {alias}`.").unwrap();
    }
    if let Some(help) = command.get_after_help().filter(|_| !command.has_subcommands()) {
        let help = help.to_string();
        let examples: Vec<&str> = help.lines().skip(1).map(str::trim).collect();
        writeln!(text, "\n```text\n{}\n```", examples.join("\n")).unwrap();
    }
    let is_client = command.get_arguments().any(|option| option.get_id() == "admin_ca");
    let is_own =
        |option: &&Arg| !(option.is_hide_set() || (is_client && SHARED.contains(&option.get_id().as_str())));
    let mut options: Vec<&Arg> = command.get_arguments().filter(is_own).collect();
    while let Some(heading) = options.first().map(|option| option.get_help_heading()) {
        heading.inspect(|heading| write!(text, "\n**{heading}**\n").unwrap());
        write_options(text, options.extract_if(.., |option| option.get_help_heading() == heading).collect());
    }
    for subcommand in command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set()) {
        write_command(text, &name, subcommand);
    }
}

fn write_options(text: &mut String, options: Vec<&Arg>) {
    *text += "\n| Argument | Description |\n| --- | --- |\n";
    for option in options {
        let value = option
            .get_value_names()
            .map_or_else(|| option.get_id().as_str().to_uppercase(), |names| names.join(" "));
        let short = option.get_short().map(|short| format!("-{short},"));
        let takes_value = option.get_action().takes_values();
        let parts = [short, option.get_long().map(|long| format!("--{long}")), takes_value.then_some(value)];
        let help = option.get_long_help().or(option.get_help()).map(|help| sentence(&help.to_string()));
        let values: Vec<_> =
            option.get_possible_values().iter().map(|value| format!("`{}`", value.get_name())).collect();
        let default = option.get_default_values().first().filter(|value| !value.is_empty());
        let notes = [
            help,
            (takes_value && !values.is_empty()).then(|| format!("Values: {}.", values.join(", "))),
            default.map(|value| format!("Default: `{}`.", value.display())),
            option.get_env().map(|name| format!("Variable: `{}`.", name.display())),
        ];
        let join = |parts: &[Option<String>]| parts.iter().flatten().cloned().collect::<Vec<_>>().join(" ");
        let description = join(&notes).replace("\n\n", " ").replace('\n', " ").replace('|', "\\|");
        writeln!(text, "| `{}` | {description} |", join(&parts)).unwrap();
    }
}

/// clap removes the final period of a short help text.
fn sentence(help: &str) -> String {
    format!("{}.", help.trim_end().trim_end_matches('.'))
}
