//! The house rules that a machine can check: file length, module docs, no dead files, typed errors, and that the pure
//! crates stay pure. What is not checked decays.
//!
//! This file uses only `std`, so it also runs without building the workspace. From the repository root:
//!
//! ```sh
//! CARGO=cargo CARGO_MANIFEST_DIR=$PWD/jepsen-style-tests \
//!     rustc --edition 2024 --test jepsen-style-tests/tests/tidy.rs -o /tmp/tidy && /tmp/tidy cycle
//! ```

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs;
use std::path::{Path, PathBuf};

/// A file that is longer hides something that wants a name of its own.
const MAX_LINES: usize = 500;
/// Crates that decide and never act, and what they may not even name as a dependency.
const PURE: [&str; 4] = ["ratelimit", "api", "crds", "node/routing"];
const IMPURE: [&str; 12] = [
    "tokio",
    "hyper",
    "hyper-util",
    "sled",
    "tonic",
    "openraft",
    "chitchat",
    "reqwest",
    "rand",
    "chrono",
    "getrandom",
    "async-trait",
];
const CRATES: [&str; 5] = ["ratelimit", "api", "crds", "node", "jepsen-style-tests"];
/// Source directories whose top-level modules must not import each other in a cycle.
const ACYCLIC: &[&str] = &[
    "api/src",
    "node/admin/src",
    "node/admin/types/src",
    "node/cluster/src",
    "node/finance/src",
    "node/history/src",
    "node/ledger/src",
    "node/logs/src",
    "node/mcp/src",
    "node/pipeline/src",
    "node/protocols/src",
    "node/src",
    "node/telemetry/src",
];
/// The directories of `node/pipeline/src` whose modules are also checked one by one.
const PIPELINE_GROUPS: &[&str] = &["state", "steps"];
/// The modules of `node/pipeline/src/steps` that only the driver may call.
const STEPS: [&str; 11] = [
    "accept",
    "authenticate",
    "ext_auth",
    "authorize",
    "route",
    "admit",
    "queue",
    "translate",
    "send",
    "relay",
    "settle",
];
/// The crates in `node/` whose functions return typed errors.
const TYPED_ERRORS: [&str; 9] =
    ["admin", "config", "identity", "import", "kubernetes", "mcp", "pipeline", "protocols", "telemetry"];

pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the crate lies in the workspace").to_owned()
}

/// Every Rust file of the workspace, with its text.
pub(crate) fn sources() -> Vec<(PathBuf, String)> {
    let mut found = Vec::new();
    let mut directories: Vec<PathBuf> = CRATES.iter().map(|name| root().join(name)).collect();
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(&directory).expect("a directory of the workspace") {
            let path = entry.expect("an entry").path();
            if path.is_dir() {
                directories.push(path);
            } else if path.extension().is_some_and(|ending| ending == "rs") {
                let text = fs::read_to_string(&path).expect("source is text");
                found.push((path, text));
            }
        }
    }
    found.sort();
    found
}

fn is_test(path: &Path) -> bool {
    let name = path.file_stem().and_then(|stem| stem.to_str()).unwrap_or_default();
    name.ends_with("_test") || path.components().any(|part| part.as_os_str() == "tests")
}

/// Panics with all offenders at once, one a line.
pub(crate) fn check(rule: &str, offenders: &[String]) {
    assert!(offenders.is_empty(), "{rule}:\n  {}", offenders.join("\n  "));
}

#[test]
fn sources_were_found() {
    assert!(sources().len() > 50, "the walk over the workspace finds its files");
}

#[test]
fn every_crate_is_checked() {
    let manifest = fs::read_to_string(root().join("Cargo.toml")).expect("a manifest");
    let (members, _) = manifest.split_once("\n]").expect("the list of members comes first");
    let members = members.lines().filter_map(|line| line.split('"').nth(1).filter(|_| line.ends_with(',')));
    let unchecked = members.filter(|member| !CRATES.iter().any(|name| Path::new(member).starts_with(name)));
    check("a crate lies in one of `CRATES`", &unchecked.map(str::to_owned).collect::<Vec<_>>());
}

#[test]
fn no_file_is_too_long() {
    let long = sources().into_iter().filter(|(path, _)| !is_test(path)).filter_map(|(path, text)| {
        let lines = text.lines().count();
        (lines > MAX_LINES).then(|| format!("{} has {lines} lines", path.display()))
    });
    check("at most 500 lines a file", &long.collect::<Vec<_>>());
}

/// `from_str` accepts only ASCII, but names of models, users and budgets may have any letter.
#[test]
fn header_values_are_made_from_bytes() {
    let offenders = sources().into_iter().filter(|(path, text)| {
        let code = text.split("#[cfg(test)]\nmod tests").next().unwrap_or_default();
        !is_test(path) && code.contains("HeaderValue::from_str")
    });
    check(
        "`HeaderValue::from_bytes`",
        &offenders.map(|(path, _)| path.display().to_string()).collect::<Vec<_>>(),
    );
}

#[test]
fn every_file_says_why_it_exists() {
    let silent = sources().into_iter().filter(|(_, text)| !text.starts_with("//!"));
    check("a module doc first", &silent.map(|(path, _)| path.display().to_string()).collect::<Vec<_>>());
}

#[test]
fn the_protocol_page_names_files_that_exist() {
    let directory = root().join("ratelimit");
    let page = fs::read_to_string(directory.join("PROTOCOL.md")).expect("the protocol page");
    let sources = sources();
    let links = page.split("](").skip(1).filter_map(|rest| rest.split([')', '#']).next());
    let broken_links = links.filter(|link| !directory.join(link).exists());
    let files =
        page.split('`').filter(|code| Path::new(code).extension().is_some_and(|ending| ending == "rs"));
    let missing_files = files.filter(|file| !sources.iter().any(|(path, _)| path.ends_with(file)));
    let missing: Vec<String> = broken_links.chain(missing_files).map(str::to_owned).collect();
    check("the protocol page follows the code", &missing);
}

#[test]
fn quota_constants_say_what_bounds_them() {
    let directories = ["ratelimit/src", "node/cluster/src/wallet", "node/cluster/src/regional"]
        .map(|name| root().join(name));
    let endings = ["_MS", "_DIVISOR", "_INTERVAL", "_TIMEOUT", "_DELAY", "_AFTER"];
    let units = ["SECOND_MS", "MINUTE_MS", "HOUR_MS", "DAY_MS", "WEEK_MS", "UNITS_PER_MS", "PARTITION_MS"];
    let mut silent = Vec::new();
    for (path, text) in sources() {
        if is_test(&path) || !directories.iter().any(|directory| path.starts_with(directory)) {
            continue;
        }
        let mut doc = String::new();
        for line in text.lines().take_while(|line| *line != "mod tests {") {
            if line.trim_start().starts_with("///") {
                doc.push_str(line);
                continue;
            }
            let name =
                line.split_once("const ").and_then(|(_, rest)| rest.split(':').next()).unwrap_or_default();
            let is_tuned = endings.iter().any(|ending| name.ends_with(ending)) && !units.contains(&name);
            if is_tuned && !(doc.contains("Larger:") && doc.contains("Smaller:")) {
                silent.push(format!("{}: {name}", path.display()));
            }
            doc.clear();
        }
    }
    check("a time or divisor says what goes wrong if it is `Larger:` or `Smaller:`", &silent);
}

#[test]
fn format_gates_are_in_one_table() {
    let is_gate = |line: &str| {
        let has_literal =
            |call| line.split(call).skip(1).any(|rest: &str| rest.starts_with(char::is_numeric));
        line.contains("_FORMAT: u32 = ") || has_literal("has_format(")
    };
    let node = root().join("node");
    let scattered = sources()
        .into_iter()
        .filter(|(path, text)| path.starts_with(&node) && !is_test(path) && text.lines().any(is_gate));
    let scattered: Vec<String> = scattered.map(|(path, _)| path.display().to_string()).collect();
    check("a data format's gates are in `node/cluster/src/formats.rs`", &scattered);
}

#[test]
fn nothing_is_left_unfinished() {
    let marks =
        [concat!("todo", "!("), concat!("unimplemented", "!("), concat!("FIX", "ME"), concat!("XX", "X")];
    let unfinished = sources().into_iter().filter_map(|(path, text)| {
        let mark = marks.iter().find(|mark| text.contains(**mark))?;
        Some(format!("{}: {mark}", path.display()))
    });
    check("finished work only", &unfinished.collect::<Vec<_>>());
}

/// A file under `src/` or `tests/` that no `mod` names is never compiled, and so never checked.
#[test]
fn no_file_is_dead() {
    let sources = sources();
    let dead = sources.iter().filter_map(|(path, _)| {
        let module = if path.ends_with("mod.rs") { path.parent()? } else { path };
        let stem = module.file_stem()?.to_str()?;
        let directory = module.parent()?;
        let is_module = path.strip_prefix(root()).ok()?.iter().any(|part| part == "src" || part == "tests");
        let has_targets = ["src", "tests", "tests/slow"].iter().any(|name| directory.ends_with(name));
        let is_crate_root = has_targets && ["main", "lib"].contains(&stem);
        if !is_module || is_crate_root || directory.ends_with("bin") {
            return None;
        }
        let declaration = format!("mod {stem};");
        let by_path = format!("\"{stem}.rs\"");
        let parent_file = directory.with_extension("rs");
        let named = sources.iter().any(|(other, text)| {
            let near = other.parent() == Some(directory) || *other == parent_file;
            let mut code = text.lines().filter(|line| !line.trim_start().starts_with("//"));
            near && code.any(|line| line.contains(&declaration) || line.contains(&by_path))
        });
        (!named).then(|| path.display().to_string())
    });
    check("these files need a `mod` line", &dead.collect::<Vec<_>>());
}

#[test]
fn pure_crates_stay_pure() {
    let mut offenders = Vec::new();
    for name in PURE {
        let manifest = fs::read_to_string(root().join(name).join("Cargo.toml")).expect("a manifest");
        let dependencies = manifest.split("[dev-dependencies]").next().unwrap_or_default();
        for line in dependencies.lines() {
            let dependency = line.split(['=', '.', ' ']).next().unwrap_or_default();
            if IMPURE.contains(&dependency) {
                offenders.push(format!("{name} depends on {dependency}"));
            }
        }
        let clippy = root().join(name).join(".clippy.toml");
        if !fs::read_to_string(clippy).is_ok_and(|text| text.contains("Instant::now")) {
            offenders.push(format!("{name} has no .clippy.toml that forbids clocks"));
        }
    }
    check("pure crates know no socket, clock or disk", &offenders);
}

#[test]
fn ratelimit_and_api_know_nothing_of_each_other() {
    for (one, other) in [("ratelimit", "tollgate-api"), ("api", "tollgate-ratelimit")] {
        let manifest = fs::read_to_string(root().join(one).join("Cargo.toml")).expect("a manifest");
        assert!(!manifest.contains(other), "{one} must not depend on {other}");
    }
}

/// With that dependency, a protocol could send content that the driver has not checked.
#[test]
fn protocols_cannot_reach_the_sender() {
    for protocol in ["node/protocols", "node/mcp"] {
        let manifest = fs::read_to_string(root().join(protocol).join("Cargo.toml")).expect("a manifest");
        assert!(!manifest.contains("tollgate-upstream"), "{protocol} must not depend on tollgate-upstream");
    }
}

/// An edit in a dialect or in the ledger should rebuild only the crates that use it.
#[test]
fn crates_do_not_depend_on_what_they_do_not_need() {
    #[rustfmt::skip]
    let forbidden = [
        ("tollgate-crds",      "tollgate-api"),
        ("tollgate-telemetry", "tollgate-ledger"),
        ("tollgate-telemetry", "tollgate-cluster"),
        ("tollgate-config",    "tollgate-ledger"),
    ];
    for (package, dependency) in forbidden {
        let mut tree = std::process::Command::new(env!("CARGO"));
        tree.args(["tree", "--frozen", "--edges", "normal", "--prefix", "none", "--package", package]);
        let output = tree.current_dir(root()).output().expect("cargo runs");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let packages = String::from_utf8_lossy(&output.stdout);
        let is_used = packages.lines().any(|line| line.split(' ').next() == Some(dependency));
        assert!(!is_used, "{package} must not depend on {dependency}");
    }
}

/// Cargo unifies features across a workspace build, so one dependency that asked for the faults would put them in
/// `tollgate`.
#[test]
fn no_default_build_has_planted_faults() {
    let mut tree = std::process::Command::new(env!("CARGO"));
    tree.args(["tree", "--workspace", "--frozen", "--depth", "0", "--format", "{p} [{f}]"]);
    let output = tree.current_dir(root()).output().expect("cargo runs");
    let packages = String::from_utf8_lossy(&output.stdout);
    assert!(packages.contains("tollgate-cluster"), "{}", String::from_utf8_lossy(&output.stderr));
    assert!(!packages.contains("planted-faults"), "{packages}");
}

/// CI lints the crates only without planted faults. That covers both builds, as long as they compile the same source.
#[test]
fn planted_faults_use_no_conditional_compilation() {
    let is_conditional = |text: &str| {
        text.replace(r#"cfg!(feature = "planted-faults")"#, "").contains(r#"feature = "planted-faults""#)
    };
    let offenders = sources().into_iter().filter(|(path, text)| !is_test(path) && is_conditional(text));
    let offenders: Vec<_> = offenders.map(|(path, _)| path.display().to_string()).collect();
    check("test the planted-faults feature with `cfg!`, not with an attribute", &offenders);
}

#[test]
fn top_level_modules_have_no_import_cycle() {
    for directory in ACYCLIC {
        let imports = imports(&root().join(directory));
        assert!(!imports.is_empty(), "no imports were found in {directory}");
        check(&format!("import cycles in {directory}"), &cycles(&imports));
    }
}

#[test]
fn grouped_pipeline_modules_have_no_import_cycle() {
    let imports = imports_with_groups(&root().join("node/pipeline/src"), PIPELINE_GROUPS);
    check("import cycles in node/pipeline/src", &cycles(&imports));
}

#[test]
fn steps_do_not_import_each_other() {
    let imports = imports_with_groups(&root().join("node/pipeline/src"), PIPELINE_GROUPS);
    assert!(imports["relay"].contains_key("settle"), "imports between steps are found");
    let mut offenders = Vec::new();
    for step in STEPS {
        for (other, place) in &imports[step] {
            // The response body owns the settlement.
            let is_allowed = (step, other.as_str()) == ("relay", "settle");
            if (STEPS.contains(&other.as_str()) || other == "driver") && !is_allowed {
                offenders.push(format!("{step} imports {other} ({place})"));
            }
        }
    }
    check("only the driver composes the steps", &offenders);
}

/// Cargo unifies features, so a protocol could name the client of `hyper` or `hyper-util`. The compiler hides the rest.
#[test]
fn protocols_have_no_http_client() {
    let clients =
        ["tollgate-upstream", "reqwest", "hyper::client", "hyper_util::client", "TcpStream", "connect_async"];
    let mut offenders = Vec::new();
    for directory in ["node/protocols", "node/mcp"].map(|name| root().join(name)) {
        let manifest = directory.join("Cargo.toml");
        let mut files = vec![(manifest.clone(), fs::read_to_string(manifest).expect("a manifest"))];
        files
            .extend(sources().into_iter().filter(|(path, _)| path.starts_with(&directory) && !is_test(path)));
        for (path, text) in files {
            let named = clients.iter().filter(|client| text.contains(**client));
            offenders.extend(named.map(|client| format!("{}: {client}", path.display())));
        }
    }
    check("a protocol reaches a backend only through the driver", &offenders);
}

#[test]
fn cycle_check_finds_imports_in_non_test_code_only() {
    #[rustfmt::skip]
    let cases = [
        // source of the module `a::b`                               top-level names
        ("use crate::x::Y; fn f() { crate::z::g() }",                "x z"),
        ("use crate::{x::{self, inner}, y as other, z};",            "x y z"),
        ("use super::sibling; use super::super::{x, y};",            "x y"),
        ("mod c { use super::super::sibling; } use super::super::x;", "x"),
        ("#[cfg(test)] mod tests { use crate::x; } use crate::y;",   "y"),
        ("#[cfg(test)] use crate::{x, z}; use crate::y;",            "y"),
        ("#[cfg(test)] fn f<A, B>() { crate::x() } use crate::y;",   "y"),
        ("struct S { #[cfg(test)] f: crate::x::X } use crate::y;",   "y"),
        ("// crate::x\n/* crate::z */ use crate::y;",                "y"),
        (r##"f("\" crate::x", r#"" crate::z"#, '"', crate::y);"##,   "y"),
    ];
    for (source, expected) in cases {
        let found: Vec<&str> = scan(source, 2).imports.into_iter().map(|(name, _)| name).collect();
        assert_eq!(found.join(" "), expected, "{source}");
    }
}

#[test]
fn errors_are_not_strings() {
    let directories = TYPED_ERRORS.map(|name| root().join("node").join(name).join("src"));
    assert!(directories.iter().all(|directory| directory.is_dir()), "a crate has moved: {directories:?}");
    let mut offenders = Vec::new();
    for (path, text) in sources() {
        if !is_test(&path) && directories.iter().any(|directory| path.starts_with(directory)) {
            offenders.extend(string_errors(&text).iter().map(|line| format!("{}:{line}", path.display())));
        }
    }
    check("a function returns a typed error, not a string", &offenders);
}

#[test]
fn string_error_check_reads_return_types_and_aliases_only() {
    #[rustfmt::skip]
    let cases = [
        // source                                                       offenders
        ("fn f() -> Result<(), String> {}",                             1),
        ("fn f() -> Result<Map<A, B>, &'static str>;",                  1),
        ("fn f() -> Option<Result<\n(A, [u8; 4]),\nString,\n>> {}",     1),
        ("fn f() -> Result<Box<dyn Fn() -> A>, &str> {}",               1),
        ("fn f() -> impl Future<Output = Result<A, String>> {}",        1),
        ("type Outcome<T> = Result<T, String>;",                        1),
        ("fn f() -> Result<Map<String, String>, E> {}",                 0),
        ("fn f() -> io::Result<(A, String)> {}",                        0),
        ("fn f() -> A { decode::<Result<A, String>>() }",               0),
        ("fn f(g: fn() -> A, wire: Result<A, String>) {}",              0),
        ("#[cfg(test)] mod tests { fn f() -> Result<(), String> {} }",  0),
    ];
    for (source, expected) in cases {
        assert_eq!(string_errors(source).len(), expected, "{source}");
    }
}

/// The lines on which a return type or a type alias in non-test code has a `Result` with a string as its error.
fn string_errors(text: &str) -> BTreeSet<usize> {
    let text = text.replace("->", "→");
    let (tokens, lines): (Vec<&str>, Vec<usize>) = tokenize(&text).into_iter().unzip();
    let mut found = BTreeSet::new();
    let mut at = 0;
    while at < tokens.len() {
        match &tokens[at..] {
            rest @ ["#", "[", "cfg", "(", "test", ")", "]", ..] => at += item_length(rest) - 1,
            ["→" | "type", rest @ ..] => {
                let written = first_type(rest);
                if (0..written.len()).any(|start| is_string_result(&written[start..])) {
                    found.insert(lines[at]);
                }
            }
            _ => {}
        }
        at += 1;
    }
    found
}

fn is_string_result(tokens: &[&str]) -> bool {
    let ["Result", "<", arguments @ ..] = tokens else { return false };
    let [",", error @ ..] = &arguments[first_type(arguments).len()..] else { return false };
    matches!(first_type(error), [.., "String"] | ["&", .., "str"])
}

/// The tokens of the type that starts here.
fn first_type<'t, 'a>(tokens: &'t [&'a str]) -> &'t [&'a str] {
    let mut depth = 0;
    for (index, token) in tokens.iter().enumerate() {
        match (*token, depth) {
            ("," | ";" | "{" | "where" | ">" | ")" | "]", 0) => return &tokens[..index],
            ("<" | "(" | "[", _) => depth += 1,
            (">" | ")" | "]", _) => depth -= 1,
            _ => {}
        }
    }
    tokens
}

/// For each top-level module, the modules that it imports, each with the `file:line` of one import.
type Imports = BTreeMap<String, BTreeMap<String, String>>;

/// Describes the shortest cycle through each module, without duplicates.
fn cycles(imports: &Imports) -> Vec<String> {
    let cycles = imports.keys().filter_map(|start| shortest_cycle(imports, start));
    let describe = |mut cycle: Vec<&str>| {
        let first = (0..cycle.len()).min_by_key(|index| cycle[*index]).unwrap_or(0);
        cycle.rotate_left(first);
        cycle.push(cycle[0]);
        let places: Vec<&str> = cycle.windows(2).map(|pair| imports[pair[0]][pair[1]].as_str()).collect();
        format!("{} ({})", cycle.join(" -> "), places.join(", "))
    };
    cycles.map(describe).collect::<BTreeSet<_>>().into_iter().collect()
}

fn shortest_cycle<'a>(imports: &'a Imports, start: &'a str) -> Option<Vec<&'a str>> {
    let mut paths = VecDeque::from([vec![start]]);
    let mut visited = BTreeSet::new();
    while let Some(path) = paths.pop_front() {
        for next in imports.get(*path.last()?).into_iter().flat_map(BTreeMap::keys) {
            if next == start {
                return Some(path);
            }
            if visited.insert(next) {
                paths.push_back([&path[..], &[next.as_str()]].concat());
            }
        }
    }
    None
}

/// Follows the `mod` declarations from the crate root. Items that the root re-exports are not resolved.
fn imports(directory: &Path) -> Imports {
    imports_with_groups(directory, &[])
}

/// Like [`imports`], but the modules inside the top-level modules `groups` count as top-level modules themselves.
fn imports_with_groups(directory: &Path, groups: &[&str]) -> Imports {
    let mut imports = Imports::new();
    let mut modules: Vec<Vec<String>> = vec![Vec::new()];
    while let Some(module) = modules.pop() {
        let path = module.join("/");
        let candidates = if module.is_empty() {
            ["lib.rs".to_owned(), "main.rs".to_owned()]
        } else {
            [format!("{path}.rs"), format!("{path}/mod.rs")]
        };
        let file = candidates.iter().find(|file| directory.join(file).exists());
        let file = file.unwrap_or_else(|| panic!("{} has none of {candidates:?}", directory.display()));
        let text = fs::read_to_string(directory.join(file)).expect("source is text");
        let found = scan(&text, module.len());
        modules.extend(found.submodules.iter().map(|name| [&module[..], &[(*name).to_owned()]].concat()));

        let is_grouped = module.first().is_some_and(|first| groups.contains(&first.as_str()));
        let Some(from) = module.get(usize::from(is_grouped)) else { continue };
        let mut imported = found.imports;
        imported.retain(|(name, _)| !groups.contains(name));
        for (parent, name, line) in found.nested_imports {
            if parent.map_or(is_grouped, |parent| groups.contains(&parent)) {
                imported.push((name, line));
            }
        }
        for (to, line) in imported.into_iter().filter(|(to, _)| to != from) {
            let targets = imports.entry(from.clone()).or_default();
            targets.entry(to.to_owned()).or_insert_with(|| format!("{file}:{line}"));
        }
    }
    imports
}

/// What the non-test code of one file declares and refers to.
#[derive(Default)]
struct Scan<'a> {
    /// Modules declared with `mod name;`.
    submodules: Vec<&'a str>,
    /// Names in the crate root that paths refer to, with their line numbers.
    imports: Vec<(&'a str, usize)>,
    /// Names one level below the crate root that paths refer to, each between its top-level module and its line
    /// number. That module is `None` if the path reaches the file's own top-level module through `super`.
    nested_imports: Vec<(Option<&'a str>, &'a str, usize)>,
}

/// Scans a file whose module is `depth` levels below the crate root.
fn scan(text: &str, depth: usize) -> Scan<'_> {
    let (tokens, lines): (Vec<&str>, Vec<usize>) = tokenize(text).into_iter().unzip();
    // `blocks` says for each open brace whether it belongs to an inline module.
    let mut found = Scan::default();
    let mut blocks = Vec::new();
    let mut at = 0;
    while at < tokens.len() {
        let rest = &tokens[at..];
        match rest {
            ["#", "[", "cfg", "(", "test", ")", "]", ..] => at += item_length(rest) - 1,
            ["mod", name, ";", ..] => found.submodules.push(name),
            ["{", ..] => blocks.push(matches!(tokens[..at], [.., "mod", _])),
            ["}", ..] => _ = blocks.pop(),
            ["crate" | "super", "::", ..] => {
                let steps =
                    rest.chunks(2).take_while(|step| matches!(step, ["crate" | "super", "::"])).count();
                let depth = depth + blocks.iter().filter(|is_module| **is_module).count();
                if rest[0] == "crate" || steps == depth {
                    found
                        .imports
                        .extend(first_segments(&rest[2 * steps..]).into_iter().map(|name| (name, lines[at])));
                }
                let path = &rest[2 * steps..];
                if rest[0] == "crate" || steps == depth {
                    for (parent, name) in segment_pairs(path) {
                        found.nested_imports.push((Some(parent), name, lines[at]));
                    }
                } else if steps + 1 == depth {
                    for name in first_segments(path) {
                        found.nested_imports.push((None, name, lines[at]));
                    }
                }
                at += 2 * steps - 1;
            }
            _ => {}
        }
        at += 1;
    }
    found
}

/// The number of tokens in the item that starts here. For a field, it includes the fields that follow.
fn item_length(tokens: &[&str]) -> usize {
    let mut depth = 0;
    for (index, token) in tokens.iter().enumerate() {
        match (*token, depth) {
            (";", 0) | ("}", 1) => return index + 1,
            (")" | "]" | "}", 0) => return index,
            ("(" | "[" | "{", _) => depth += 1,
            (")" | "]" | "}", _) => depth -= 1,
            _ => {}
        }
    }
    tokens.len()
}

/// The first two segments of each path that has two: `(x, y)` and `(x, z)` for `{w, x::{y, z::a}}`.
fn segment_pairs<'a>(tokens: &[&'a str]) -> Vec<(&'a str, &'a str)> {
    match tokens {
        ["{", ..] => {
            let tree = &tokens[..item_length(tokens)];
            let mut pairs = Vec::new();
            let mut depth = 0;
            for (index, token) in tree.iter().enumerate() {
                depth += i32::from(*token == "{") - i32::from(*token == "}");
                if depth == 1 && matches!(*token, "{" | ",") {
                    pairs.extend(segment_pairs(&tree[index + 1..]));
                }
            }
            pairs
        }
        [first, "::", rest @ ..] => first_segments(rest).into_iter().map(|second| (*first, second)).collect(),
        _ => Vec::new(),
    }
}

/// `x` for `x::y`, and `x` and `z` for `{x::y, z}`.
fn first_segments<'a>(tokens: &[&'a str]) -> Vec<&'a str> {
    if tokens[0] != "{" {
        return vec![tokens[0]];
    }
    let mut names = Vec::new();
    let mut depth = 0;
    for pair in tokens[..item_length(tokens)].windows(2) {
        depth += i32::from(pair[0] == "{") - i32::from(pair[0] == "}");
        if depth == 1 && matches!(pair[0], "{" | ",") && pair[1] != "}" {
            names.push(pair[1]);
        }
    }
    names
}

/// Splits source into words and punctuation, with line numbers. Drops comments, strings and character literals.
fn tokenize(mut text: &str) -> Vec<(&str, usize)> {
    let mut tokens = Vec::new();
    let mut line = 1;
    while let Some(first) = text.chars().next() {
        let ignored =
            if first.is_whitespace() { Some(first.len_utf8()) } else { comment_or_literal_length(text) };
        let word = text.find(|next: char| !next.is_alphanumeric() && next != '_').unwrap_or(text.len());
        let length = if text.starts_with("::") { 2 } else { word.max(first.len_utf8()) };
        let (token, rest) = text.split_at(ignored.unwrap_or(length));
        if ignored.is_none() {
            tokens.push((token, line));
        }
        line += token.matches('\n').count();
        text = rest;
    }
    tokens
}

fn comment_or_literal_length(text: &str) -> Option<usize> {
    let through = |start: usize, end: &str| Some(start + text[start..].find(end)? + end.len());
    if let Some(raw) = text.strip_prefix('r').or_else(|| text.strip_prefix("br")) {
        let content = raw.trim_start_matches('#').strip_prefix('"')?;
        let hashes = &raw[..raw.len() - content.len() - 1];
        return through(text.len() - content.len(), &format!("\"{hashes}"));
    }
    match text.as_bytes() {
        [b'/', b'/', ..] => through(2, "\n"),
        [b'/', b'*', ..] => through(2, "*/"),
        [b'\'', b'\\', ..] => through(3, "'"),
        // Without the closing quote it is a lifetime.
        [b'\'', ..] if text.chars().nth(2) == Some('\'') => through(1, "'"),
        [b'"', content @ ..] => {
            let mut is_escaped = false;
            let end = content.iter().position(|byte| {
                let is_end = *byte == b'"' && !is_escaped;
                is_escaped = *byte == b'\\' && !is_escaped;
                is_end
            });
            end.map(|end| end + 2)
        }
        _ => None,
    }
}
