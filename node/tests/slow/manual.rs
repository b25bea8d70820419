//! Runs every command and YAML block in the README and the manual exactly as printed, page by page. Blocks marked `sh
//! elsewhere` need Kubernetes, a container engine or an hour, so only their options are checked. A `text` block right
//! after a `sh` block is its output, and is compared with what the commands print.
//!
//! `TOLLGATE_MANUAL_PAGES=budgets,keys` runs only those pages, and prints their output.
//! `TOLLGATE_TEST_OLDER_SOURCE` names the source of a release, whose manual then runs with today's binary.

mod output;

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

const PROGRAM: &str = env!("CARGO_BIN_EXE_tollgate");
const SESSION: &str = include_str!("manual/session.sh");
/// A page's script prints this before each `sh` block.
const NEXT_BLOCK: &str = "--- next block ---";
/// Environment variables that hold API keys. Each variable's value is its own name.
const KEYS: [&str; 5] = ["ALICE_KEY", "APP_KEY", "BOB_KEY", "BOT_KEY", "GITHUB_TOKEN"];

/// A fenced code block.
struct Block<'p> {
    info: &'p str,
    text: &'p str,
    /// Whether the block comes right after the previous one, with no prose in between.
    is_adjacent: bool,
}

fn older_source() -> Option<PathBuf> {
    std::env::var_os("TOLLGATE_TEST_OLDER_SOURCE").map(PathBuf::from)
}

fn root() -> PathBuf {
    older_source().unwrap_or_else(|| Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().to_owned())
}

/// Returns the path and text of every page.
fn pages() -> Vec<(PathBuf, String)> {
    let manual = std::fs::read_dir(root().join("deploy/docs")).unwrap().map(|entry| entry.unwrap().path());
    let manual = manual.filter(|path| path.extension().is_some_and(|extension| extension == "md"));
    let mut all: Vec<PathBuf> = manual.chain([root().join("README.md")]).collect();
    all.sort();
    all.into_iter().map(|path| (path.clone(), std::fs::read_to_string(path).unwrap())).collect()
}

fn blocks(page: &str) -> Vec<Block<'_>> {
    let parts: Vec<&str> = page.split("\n```").collect();
    let blocks = parts.as_chunks::<2>().0.iter().filter_map(|prose_and_block| {
        let (info, text) = prose_and_block[1].split_once('\n')?;
        Some(Block { info, text, is_adjacent: prose_and_block[0].trim().is_empty() })
    });
    blocks.collect()
}

/// Converts a block to a script that checks the HTTP status in each command's trailing comment.
fn commands(block: &str) -> String {
    let mut script = String::new();
    for command in block.split_inclusive('\n') {
        // The session itself puts a server into the background, and waits until it is ready.
        let command = &command.replace(" 2>&1 &\n", " 2>&1\n");
        let status = command.trim_end().rsplit_once("  # ").map(|(_, comment)| comment);
        match status.filter(|comment| comment.len() == 3 && comment.parse::<u16>().is_ok()) {
            Some(status) => writeln!(script, "expected={status}\n{command}\nexpected=").unwrap(),
            None => script.push_str(command),
        }
    }
    script + "\n"
}

/// Builds the shell script for a page, and writes the page's YAML files before anything runs.
fn script(page: &str, directory: &Path) -> String {
    let mut script = SESSION.to_owned();
    for Block { info, text, .. } in blocks(page) {
        match info {
            "yaml" => {
                let name = text.lines().next().and_then(|line| line.strip_prefix("# "));
                let name =
                    name.unwrap_or_else(|| panic!("a YAML block must start with its file name:\n{text}"));
                std::fs::write(directory.join(name), text).unwrap();
            }
            "sh" => write!(script, "echo '{NEXT_BLOCK}'\n{}", commands(text)).unwrap(),
            "sh elsewhere" => assert_options_exist(text),
            // `security::certificates` runs the nginx configuration, `customers::clients` runs the Python program, and
            // `outdated_output` checks `text`.
            "nginx" | "python" | "text" => {}
            other => panic!("unknown block type: {other}"),
        }
    }
    script
}

/// Checks that `--help` lists the options of commands that cannot run here.
fn assert_options_exist(block: &str) {
    for line in block.lines().filter(|line| line.starts_with("tollgate ")) {
        let words: Vec<&str> = line.split(['#', '|']).next().unwrap().split_whitespace().collect();
        let command = words[1..].iter().take_while(|word| !word.starts_with('-'));
        let help = Command::new(PROGRAM).args(command).arg("--help").output().unwrap();
        let help = String::from_utf8(help.stdout).unwrap();
        for option in words.iter().filter(|word| word.starts_with("--")) {
            assert!(
                help.contains(&format!("{option} ")) || help.contains(&format!("{option}\n")),
                "{line}: {option}"
            );
        }
    }
}

/// Runs a page's commands in a temporary directory.
fn run_page(page: &str) -> (tempfile::TempDir, Output) {
    let directory = tempfile::tempdir().unwrap();
    let work = directory.path().join("work");
    let programs = directory.path().join("programs");
    std::fs::create_dir_all(&work).unwrap();
    std::fs::create_dir_all(&programs).unwrap();
    std::os::unix::fs::symlink(PROGRAM, programs.join("tollgate-program")).unwrap();
    std::os::unix::fs::symlink(root().join("deploy"), work.join("deploy")).unwrap();
    let paths = format!("{}:{}", programs.display(), std::env::var("PATH").unwrap());
    let output = isolated_bash()
        .args(["-c", &script(page, &work), "manual"])
        .arg(&work)
        .env_clear()
        .envs(KEYS.map(|name| (name, name)))
        .envs([("PATH", paths.as_str()), ("HOME", directory.path().to_str().unwrap())])
        .output()
        .unwrap();
    (directory, output)
}

/// A shell with a loopback interface of its own, where the system allows that. The pages use fixed ports, which a
/// running gateway or another test run could otherwise hold, or call.
fn isolated_bash() -> Command {
    let isolated = |program: &str| {
        let mut unshare = Command::new("unshare");
        let script = r#"PATH=$PATH:/usr/sbin:/sbin ip link set lo up && exec "$@""#;
        unshare.args(["--net", "--map-root-user", "sh", "-c", script, "sh", program]);
        unshare
    };
    let is_allowed = isolated("true").output().is_ok_and(|output| output.status.success());
    if is_allowed { isolated("bash") } else { Command::new("bash") }
}

/// Pages run sequentially, because they all use the ports given in the manual.
#[test]
fn every_command_and_every_yaml_works_as_printed() {
    let mut failures = Vec::new();
    let selection = std::env::var("TOLLGATE_MANUAL_PAGES").ok();
    for (path, page) in pages() {
        let name = path.file_stem().unwrap();
        if selection.as_ref().is_some_and(|names| !names.split(',').any(|selected| selected == name)) {
            continue;
        }
        let (directory, output) = run_page(&page);
        let printed = String::from_utf8_lossy(&output.stdout);
        if selection.is_some() {
            println!("{}\n{printed}", path.display());
        }
        if !output.status.success() {
            let errors = String::from_utf8_lossy(&output.stderr);
            failures.push(format!("{}: {}\n{printed}{errors}", path.display(), output.status));
        } else if older_source().is_none() {
            // A release's commands must keep working, but the wording of their output may change.
            let outdated = outdated_output(&page, &printed);
            failures.extend(outdated.iter().map(|problem| format!("{}: {problem}", path.display())));
        }
        failures.extend(validation_errors(&directory.path().join("work"), &path));
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
    if older_source().is_none() {
        assert_metrics_are_documented();
    }
}

/// This is part of the test above, because it needs the same ports.
fn assert_metrics_are_documented() {
    let page = std::fs::read_to_string(root().join("deploy/docs/monitoring.md")).unwrap();
    let (_directory, output) = run_page("\n```sh\ntollgate run\ncurl http://127.0.0.1:1064/metrics\n```\n");
    let metrics = String::from_utf8(output.stdout).unwrap();
    let names = metrics.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next());
    let missing: Vec<&str> = names.filter(|name| !page.contains(&format!("`{name}`"))).collect();
    assert!(metrics.contains("# TYPE tollgate_raft_leads") && missing.is_empty(), "{missing:?}");
}

/// Describes each output on a page that its commands did not print.
fn outdated_output(page: &str, printed: &str) -> Vec<String> {
    let blocks = blocks(page);
    let commands = blocks.iter().enumerate().filter(|(_, block)| block.info == "sh");
    let problems = commands.zip(printed.split(NEXT_BLOCK).skip(1)).filter_map(|((index, _), printed)| {
        let shown = blocks.get(index + 1).filter(|next| next.info == "text" && next.is_adjacent)?;
        let line = output::first_missing_line(shown.text, printed)?;
        Some(format!("the page shows\n{line}\nbut the commands printed{printed}"))
    });
    problems.collect()
}

/// Returns the errors that `tollgate validate` reports for a page's files.
fn validation_errors(work: &Path, page: &Path) -> Vec<String> {
    let files = std::fs::read_dir(work).unwrap().map(|entry| entry.unwrap().path());
    let files = files.filter(|path| path.extension().is_some_and(|extension| extension == "yaml"));
    let checked = files.map(|file| {
        let providers = ["OPENAI_API_KEY", "ANTHROPIC_API_KEY"].map(|name| (name, name));
        let mut validate = Command::new(PROGRAM);
        validate.arg("validate").arg("-f").arg(&file).envs(KEYS.map(|name| (name, name))).envs(providers);
        (file, validate.output().unwrap())
    });
    let failures = checked.filter(|(_, output)| !output.status.success());
    failures
        .map(|(file, output)| {
            format!("{}, {}: {}", page.display(), file.display(), String::from_utf8_lossy(&output.stdout))
        })
        .collect()
}

#[test]
fn every_link_resolves() {
    for (path, page) in pages() {
        for link in page.split("](").skip(1).filter_map(|rest| rest.split(')').next()) {
            if link.contains("://") {
                continue;
            }
            let (file, heading) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() { path.clone() } else { path.parent().unwrap().join(file) };
            let bytes = std::fs::read(&target);
            let bytes = bytes.unwrap_or_else(|error| panic!("{}: {link}: {error}", path.display()));
            let text = String::from_utf8_lossy(&bytes); // The target may be an image.
            let mut headings = text.lines().filter_map(|line| line.strip_prefix('#')).map(|line| {
                let plain = line.trim_start_matches('#').trim().to_lowercase();
                plain.replace(' ', "-").replace([',', '\'', '"', '.'], "")
            });
            assert!(heading.is_empty() || headings.any(|one| one == heading), "{}: {link}", path.display());
        }
    }
}

#[test]
fn every_page_is_in_both_tables_of_contents() {
    let manual = root().join("deploy/docs");
    // The site's links start at the repository's root.
    let tables =
        [(manual.join("README.md"), &manual), (root().join("deploy/site/pages/SUMMARY.md"), &root())];
    for (table, base) in tables {
        let contents = std::fs::read_to_string(&table).unwrap();
        for (path, _) in pages().iter().filter(|(path, _)| path.starts_with(base) && *path != table) {
            let link = format!("]({})", path.strip_prefix(base).unwrap().display());
            assert!(contents.contains(&link), "{} lacks {link}", table.display());
        }
    }
}
