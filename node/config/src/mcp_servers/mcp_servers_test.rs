//! Tests of `mcpServers` files, as editors save them.

use std::fmt::Write as _;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::json;

use super::*;

fn read(text: &str) -> Option<Result<McpServersFile, McpServersError>> {
    let environment = |name: &str| ["A", "HOME", "API_KEY"].contains(&name).then(|| name.to_lowercase());
    parse_with(Path::new("/home/ann/app/.vscode/mcp.json"), text, &environment)
}

/// The objects of a file by kind and name, and its problems.
fn convert(text: &str) -> (Vec<(String, Value)>, Vec<String>) {
    let mut converter = Converter::default();
    let (manifests, problems) = converter.add(read(text).unwrap().unwrap());
    let (loaded, invalid) = tollgate_crds::parse("mcp.json", &(manifests + &converter.finish()), &|_| None);
    assert_eq!(invalid, []);
    let objects =
        loaded.into_iter().map(|one| (format!("{} {}", one.kind, one.name.name), one.json().clone()));
    (objects.collect(), problems.iter().map(ToString::to_string).collect())
}

#[test]
fn an_editors_file_becomes_valid_manifests() {
    let (objects, problems) = convert(
        "\u{feff}// Tools\n{\"servers\": {
            \"My Files\": {\"command\": \"npx\", \"env\": {\"PORT\": 3000, \"OFF\": null}, \"excludeTools\": [\"drop\"],}, /* mine */
            \"web\": {\"type\": \"sse\", \"url\": \"https://Web.example/sse?a=$1\", \"headers\": {\"Authorization\": \"Basic a\", \"X-Key\": \"Bearer $$b\"}},
            \"off\": {\"command\": \"${NEVER}\", \"disabled\": true},
        }}",
    );
    assert_eq!(problems, [""; 0]);
    let names: Vec<&str> = objects.iter().map(|(name, _)| name.as_str()).collect();
    let web = ["Backend web", "Secret web-key", "Secret web.headers", "BackendTLSPolicy web"];
    assert_eq!(names, [&["Backend my-files"][..], &web, &["MCPRoute tools"]].concat());
    assert_eq!(objects[2].1["stringData"], json!({"apiKey": "Bearer $$b"}));
    assert_eq!(objects[3].1["stringData"], json!({"Authorization": "Basic a"}));
    let references = &objects[5].1["spec"]["backendRefs"];
    assert_eq!(
        (&references[0]["toolSelector"], &references[1]["path"]),
        (&json!({"exclude": ["drop"]}), &json!("/sse?a=$1"))
    );
}

#[test]
fn an_invalid_entry_is_named_and_the_others_are_served() {
    #[rustfmt::skip]
    let rows = [
        (json!({}),                                                  "a `url` or a `command`"),
        (json!(5),                                                   "a `url` or a `command`"),
        (json!({"url": "ftp://a"}),                                  "url: expected an http or https URL"),
        (json!({"url": "http://me:secret@a:80/"}),                   "without a user name"),
        (json!({"url": "http://a:99999/"}),                          "url: expected an http"),
        (json!({"url": "http://a", "headers": {"a b": "c"}}),        "headers.a b: expected a valid header"),
        (json!({"url": "http://a", "headers": {"a": "${env:NO}"}}),  "headers.a: expected the variable NO to be set"),
        (json!({"url": format!("http://a/{}", "a".repeat(2_000))}),  "path"),
        (json!({"command": "a", "args": ["${input:other-key}"]}),    "args[0]: expected the variable OTHER_KEY"),
        (json!({"command": "a", "env": {"B": "$NO"}}),               "env.B: expected the variable NO"),
        (json!({"command": "a", "args": "-y"}),                      "args: expected a list"),
        (json!({"command": "a", "envFile": ".env.none"}),            "envFile: expected a readable file at /home/ann/app/.env.none"),
        (json!({"command": "a", "excludeTools": "drop"}),            "excludeTools: expected a list"),
        (json!({"command": "a", "exclude_tool": ["drop"]}),          "exclude_tool: expected the name excludeTools"),
        (json!({"command": "a", "excludeTools": ["drop*"]}),         "without wildcards"),
        (json!({"command": "a", "maxProcesses": 0}),                 "maxProcesses: expected a number from 1"),
    ];
    for (entry, want) in rows {
        let (objects, problems) =
            convert(&json!({"mcpServers": {"bad": entry, "good": {"command": "a"}}}).to_string());
        assert_eq!(objects.len(), 2, "{entry}");
        let [problem] = &problems[..] else { panic!("{entry}: {problems:?}") };
        assert!(
            problem.contains("mcpServers.bad") && problem.contains(want) && !problem.contains("secret"),
            "{problem}"
        );
    }
    let (_, problems) = convert(r#"{"mcpServers": {"a b": {"command": "a"}, "a-b": {"command": "b"}}}"#);
    assert!(problems[0].contains("a unique name"), "{problems:?}");
}

#[test]
fn other_files_are_ignored_and_invalid_json_is_reported() {
    #[rustfmt::skip]
    let rows = [
        ("kind: Gateway",                                     None),
        (r#"{"kind": "Gateway", "servers": {}}"#,             None),
        ("{\"mcpServers\": {\n\"a\": {\"url\": \"http://a\"}}", Some("invalid JSON")),
        ("{\"mcpServers\": {\"a\": {}\n\"b\": {}}}",          Some("line 1")),
        (r#"{"mcpServers": [1]}"#,                            Some("expected `mcpServers`")),
    ];
    for (text, want) in rows {
        let error = read(text).map(|file| file.err().unwrap().to_string());
        assert_eq!(error.is_some(), want.is_some(), "{text}");
        assert!(error.clone().unwrap_or_default().contains(want.unwrap_or_default()), "{text}: {error:?}");
    }
}

#[test]
fn variables_are_expanded() {
    #[rustfmt::skip]
    let rows = [
        ("x${A}y${env:A}",             "xaya"),
        ("${B:-2}${env:B:-}",          "2"),
        ("${userHome}${/}a",           "home/a"),
        ("${workspaceFolder}/a",       "/home/ann/app/a"),
        ("${workspaceFolderBasename}", "app"),
        ("${input:api-key}",           "api_key"),
        ("${input:region}",            "eu"),
        ("$${A} $A $$",                "${A} $A $$"),
    ];
    for (text, want) in rows {
        let file = json!({"inputs": [{"id": "region", "default": "eu"}], "servers": {"a": {"command": "a", "args": [text]}}});
        let program = read(&file.to_string()).unwrap().unwrap().into_programs().next().unwrap();
        assert_eq!(program.args, [want]);
        assert_eq!(program.cwd.as_deref(), Some(Path::new("/home/ann/app")));
    }
}

#[test]
fn a_long_tool_list_becomes_a_pattern() {
    let tools: Vec<String> = (0..40).map(|number| format!("a.{number}")).collect();
    let (objects, _) =
        convert(&json!({"mcpServers": {"a": {"command": "a", "includeTools": tools}}}).to_string());
    let pattern = objects[1].1["spec"]["backendRefs"][0]["toolSelector"]["includeRegex"][0].as_str().unwrap();
    let pattern = regex::Regex::new(pattern).unwrap();
    assert_eq!(["a.39", "ax39", "a.390"].map(|name| pattern.is_match(name)), [true, false, false]);
}

#[test]
fn env_files_round_trip_and_never_panic() {
    const PIECES: [&str; 14] =
        ["a", "é", " ", "$A", "${", "#", "=", "\"", "'", "\\", "\n", "\\n", "}", "export "];
    assert_eq!(variables::parse_env("A=1\n\nnot a pair\n"), Err(3));
    for seed in 0..2_000 {
        let mut rng = StdRng::seed_from_u64(seed);
        let value: String =
            (0..rng.random_range(0..8)).map(|_| PIECES[rng.random_range(0..PIECES.len())]).collect();
        let _any_result = variables::parse_env(&format!("A={value}"));
        let _any_result = Variables::new(Path::new("a"), &Value::Null, &|_| None).expand(&value);
        let escaped = value.replace('\\', "\\\\").replace('"', "\\\"");
        let mut text =
            format!("# comment\r\nexport A = \"{escaped}\" # comment\r\nB=plain $text # comment\n");
        if !value.contains('\'') {
            writeln!(text, "C='{value}'").unwrap();
        }
        let parsed = variables::parse_env(&text).unwrap();
        assert_eq!((&parsed["A"], parsed["B"].as_str()), (&value, "plain $text"), "seed {seed}");
        assert!(parsed.get("C").is_none_or(|single| *single == value), "seed {seed}");
    }
}
