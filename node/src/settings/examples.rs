//! The examples in the help of common commands.

use clap::Command;

/// Each example starts with the names of its command.
#[rustfmt::skip]
const EXAMPLES: [&str; 27] = [
    "run -f tollgate.yaml",
    "apply -f budgets.yaml --dry-run",
    "get budget monthly -o yaml",
    "export > cluster.yaml",
    "backend add openai --preset openai --secret-env OPENAI_API_KEY --all-models",
    "backend add local --url http://127.0.0.1:8000/v1 --model llama",
    "backend route smart --to openai,model=gpt-5 --fallback local,model=llama",
    "team set search --models 'gpt-*'",
    "key create billing-service --team finance --until 90d",
    "key create --id cus_Nffr8Fe --budget 50 --rpm 60",
    "key show cus_Nffr8Fe",
    "key update cus_Nffr8Fe --budget 100 --rpm none",
    "key suspend cus_Nffr8Fe",
    "key replace billing-service/key-1 --until 7d",
    "key revoke billing-service/key-1",
    "budget set search '500 USD' --team search",
    "budget set each-user '20 USD' --per user --every day",
    "budget set rate 600 --unit requests --per apiKey --rolling 1m",
    "budget credit each-user '5 USD' --for alice --reason demo",
    "prices list gpt",
    "prices set llama --input 0.20 --output 0.60",
    "ledger --month 2026-11 --group-by team --csv",
    "ledger --since 7d --group-by user --top 10",
    "requests --since 1h --user alice",
    "explain --consumer billing-service --since 1h",
    "explain --model gpt-5 --key billing-service/key-1",
    "rollback --only 42",
];

/// Adds the examples to the help of all subcommands of `parent`. `path` is its own, followed by a space.
pub(super) fn add(parent: Command, path: &str) -> Command {
    parent.mut_subcommands(|command| {
        let path = format!("{path}{} ", command.get_name());
        let own = EXAMPLES.iter().filter(|example| example.starts_with(&path));
        let lines: Vec<String> = own.map(|example| format!("\n  tollgate {example}")).collect();
        let command = add(command, &path);
        if lines.is_empty() {
            return command;
        }
        let heading = *command.get_styles().get_header();
        command.after_help(format!("{heading}Examples:{heading:#}{}", lines.concat()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_example_is_accepted_and_is_in_the_help_of_its_command() {
        for example in EXAMPLES {
            let line = example.split(" > ").next().unwrap().replace(" USD", "");
            let words = ["tollgate"].into_iter().chain(line.split(' '));
            let mut command = crate::settings::command();
            let mut matches = &command.clone().try_get_matches_from(words).unwrap();
            while let Some((name, inner)) = matches.subcommand() {
                command = command.find_subcommand(name).unwrap().clone();
                matches = inner;
            }
            assert!(command.render_help().to_string().contains(example), "{example}");
        }
    }
}
