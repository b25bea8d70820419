//! Configuration: validation, startup, live edits, and recovery from invalid edits.

use std::fs;
use std::io::Write as _;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use serde_json::Value;

use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::{GATEWAY, openai, route, rule};
use tollgate_harness::{Gateway, MockProvider, Process, TestRequest, until};

type Words<'a> = &'a [&'a str];
type Variables<'a> = &'a [(&'a str, &'a str)];
type Environment<'a> = Vec<(&'a str, &'a str)>;
/// A model, the path at its provider if that can be seen, and the key that arrives there.
type Expected<'a> = (&'a str, Option<&'a str>, &'a str);

/// One model named `model`, whose upstream name is `called`.
fn manifest(mock_provider: &MockProvider, called: &str) -> String {
    let backends = format!("{{name: one, modelNameOverride: \"{called}\"}}");
    GATEWAY.to_owned()
        + &openai("one", &mock_provider.address())
        + &route("all", "", &rule("model", &backends, ""))
}

/// Waits until requests for `model` arrive as `called`.
async fn arrives_as(gateway: &Gateway, mock_provider: &MockProvider, called: &str) {
    until(called, async || {
        gateway.send(&TestRequest::chat("model")).await.expect(200);
        let body = mock_provider.last_request().await["body"].take();
        let body: Value = serde_json::from_str(body.as_str().unwrap()).unwrap();
        (body["model"] == called).then_some(())
    })
    .await;
}

async fn problems(gateway: &Gateway) -> Vec<Value> {
    let status = gateway.admin_json("/v1/status").await;
    status["config"]["problems"].as_array().unwrap().clone()
}

/// Waits until the problems gauge satisfies `predicate`.
async fn problems_counted(gateway: &Gateway, predicate: impl Fn(u64) -> bool) {
    until("the gauge of problems", async || {
        let metrics = gateway.metrics().await;
        let line = metrics.lines().find(|line| line.starts_with("tollgate_config_problems "));
        let count = line?.rsplit(' ').next()?.parse().ok()?;
        predicate(count).then_some(())
    })
    .await;
}

#[tokio::test]
async fn validate_names_file_line_and_field() {
    let directory = tempfile::tempdir().unwrap();
    let file = |name: &str, text: &str| {
        let path = directory.path().join(name);
        fs::write(&path, text).unwrap();
        path.to_str().unwrap().to_owned()
    };
    let good =
        GATEWAY.to_owned() + &openai("one", "127.0.0.1:1") + &route("all", "", &rule("m", "{name: one}", ""));
    let good = file("good.yaml", &good);
    let (code, output) = Process::run(&["validate", "-f", &good], &[]).await;
    assert_eq!((code, output.as_str()), (0, "6 resources, no problems"));

    let unknown_field = "apiVersion: v1\nkind: Secret\nmetadata: {name: s}\nstringDatas: {a: b}\n";
    let dangling = GATEWAY.to_owned() + &route("all", "", &rule("m", "{name: absent}", ""));
    let at = dangling.lines().count(); // The rule is the last line.
    let unset = "apiVersion: v1\nkind: Secret\nmetadata: {name: s}\nstringData: {a: \"${NOWHERE_SET}\"}\n";
    #[rustfmt::skip]
    let cases = [
        // name            text                                                     words of the output
        ("syntax.yaml",    "kind: Secret\nmetadata: {name: s\n".to_owned(),         vec!["syntax.yaml:".to_owned()]),
        ("field.yaml",     unknown_field.to_owned(),                                vec!["field.yaml:4: Secret".to_owned(), "stringDatas".to_owned()]),
        ("dangling.yaml",  dangling,                                                vec![format!("dangling.yaml:{at}: AIGatewayRoute default/all"), "spec.rules[0].backendRefs[0].name".to_owned(), "absent".to_owned()]),
        ("unset.yaml",     unset.to_owned(),                                        vec!["unset.yaml:4: ".to_owned(), "NOWHERE_SET".to_owned()]),
    ];
    for (name, text, words) in cases {
        let path = file(name, &text);
        let (code, output) = Process::run(&["validate", "-f", &path], &[]).await;
        assert_eq!(code, 1, "{name}: {output}");
        for word in words {
            assert!(output.contains(&word), "{name}: {word} in {output}");
        }
    }
    let more = file("more.yaml", "apiVersion: v1\nkind: Secret\nmetadata: {name: s}\nstringData: {a: b}\n");
    for arguments in [["validate", "-f", &good, &more].as_slice(), &["validate", "-f", &good, "-f", &more]] {
        let (code, output) = Process::run(arguments, &[]).await;
        assert_eq!((code, output.as_str()), (0, "7 resources, no problems"), "{arguments:?}");
    }
    let empty = tempfile::tempdir().unwrap();
    let named = empty.path().to_str().unwrap();
    for (name, text) in [("notes.txt", "kind: ["), ("comments.yaml", "# nothing yet\n")] {
        fs::write(empty.path().join(name), text).unwrap();
        let (code, output) = Process::run(&["validate", "-f", named], &[]).await;
        assert!(code == 1 && output.contains(&format!("no resources found in {named}")), "{name}: {output}");
    }
    let unset = directory.path().join("unset.yaml");
    let (code, output) =
        Process::run(&["validate", "-f", unset.to_str().unwrap()], &[("NOWHERE_SET", "x")]).await;
    assert_eq!(code, 0, "{output}");
    // A known but unsupported field is a warning, not an error. Lines may end with a bare CR.
    let remarked = "kind: Gateway\rmetadata: {name: a}\rspec:\r  gatewayClassName: c\r  infrastructure: {}\r  listeners: [{name: h, \
                    protocol: HTTP, port: 1}]\r";
    let (code, output) = Process::run(&["validate", "-f", &file("remarked.yaml", remarked)], &[]).await;
    assert!(
        code == 0 && output.contains("remarked.yaml:5: ") && output.contains("no problems, 1 warning"),
        "{output}"
    );
    let (code, output) = Process::run(&["validate", "-f", "nowhere.yaml"], &[]).await;
    assert!(code == 1 && output.contains("nowhere.yaml"), "{output}");
}

#[tokio::test]
async fn crds_are_printed() {
    let (code, output) = Process::run(&["crds"], &[]).await;
    assert_eq!(code, 0);
    let documents: Vec<&str> = output.split("---\n").filter(|text| !text.trim().is_empty()).collect();
    let ai = [
        "AIGatewayRoute",
        "AIServiceBackend",
        "BackendSecurityPolicy",
        "GatewayConfig",
        "MCPRoute",
        "QuotaPolicy",
    ];
    let own = [
        "Consumer",
        "Budget",
        "Capacity",
        "Guardrail",
        "ContentLog",
        "ResponseCache",
        "PriceList",
        "BillingAccount",
        "BillMapping",
        "Team",
        "SignIn",
        "AdminToken",
    ];
    for kind in ai.iter().chain(&own) {
        let named = |text: &&&str| {
            text.contains(&format!("kind: {kind}\n")) && text.contains("kind: CustomResourceDefinition")
        };
        assert_eq!(documents.iter().filter(named).count(), 1, "{kind}");
    }
    assert_eq!(documents.len(), ai.len() + own.len());
}

#[tokio::test]
async fn startup_errors_name_their_cause() {
    let directory = tempfile::tempdir().unwrap();
    let broken = directory.path().join("broken.yaml");
    fs::write(&broken, "kind: {").unwrap();
    let broken = broken.to_str().unwrap();
    let run = ["run", "--listen", "127.0.0.1:0"];
    let azure = ("AZURE_OPENAI_API_KEY", "k");
    #[rustfmt::skip]
    let cases: [(Words<'_>, Variables<'_>, i32, Words<'_>); 8] = [
        // arguments                            variables                  code  words
        (&["--admin", "127.0.0.1:0", "-f", broken], &[],                      1, &["broken.yaml", "no usable configuration in"]),
        (&["--admin", "127.0.0.1:0", "-f", "nowhere.yaml"], &[],              1, &["nowhere.yaml", "no usable configuration in"]),
        (&["--admin", "0.0.0.0:0"],             &[],                          1, &["--admin 0.0.0.0:0", "TOLLGATE_ADMIN_TOKEN"]),
        (&["--admin", "127.0.0.1:0"],           &[azure],                     1, &["AZURE_OPENAI_ENDPOINT", "OPENAI_API_VERSION"]),
        (&["--admin", "127.0.0.1:0"],           &[("OPENAI_API_KEY", "k"), ("OPENAI_BASE_URL", "ftp://x")], 1, &["OPENAI_BASE_URL", "ftp://x"]),
        (&["--admim", "127.0.0.1:0"],           &[],                          2, &["--admim", "--admin"]),
        (&["--max-running", "0"],               &[],                          2, &["--max-concurrent-requests"]),
        (&["--admin", "127.0.0.1:0", "--access-log", "/nowhere/at/all"], &[], 1, &["--access-log /nowhere/at/all"]),
    ];
    for (arguments, variables, code, words) in cases {
        let arguments: Vec<&str> = run.iter().chain(arguments).copied().collect();
        let (got, output) = Process::run(&arguments, variables).await;
        assert_eq!(got, code, "{arguments:?}: {output}");
        for word in words {
            assert!(output.contains(word), "{word}: {output}");
        }
    }
}

#[tokio::test]
async fn the_admin_api_asks_for_its_token_wherever_one_is_set() {
    let token = "let-me-in";
    for address in ["0.0.0.0:0", "127.0.0.1:0"] {
        let mut process = Process::start(
            &["run", "--listen", "127.0.0.1:0", "--admin", address],
            &[("TOLLGATE_ADMIN_TOKEN", token)],
        );
        process.announced("clients on ").await; // Until then it is not ready.
        let url = process.announced("admin on ").await.replace("0.0.0.0", "127.0.0.1");
        let admin = tollgate_harness::Client::new(&url);
        let with =
            |token: &str| TestRequest::get("/v1/status").header("authorization", &format!("Bearer {token}"));
        admin.send(&TestRequest::get("/v1/status")).await.expect(401);
        admin.send(&TestRequest::get("/metrics")).await.expect(401);
        admin.send(&with("let-me-im")).await.expect(401);
        admin.send(&with("let-me")).await.expect(401);
        admin.send(&with(token)).await.expect(200);
        admin.send(&TestRequest::get("/healthz")).await.expect(200);
        admin.send(&TestRequest::get("/readyz")).await.expect(200);
        assert!(!process.output().contains(token));
    }
}

#[tokio::test]
async fn the_admin_api_lists_its_endpoints() {
    let gateway = Gateway::start(GATEWAY).await;
    for path in ["/healthz", "/readyz", "/metrics", "/v1/status", "/v1/ledger", "/openapi.json"] {
        gateway.admin.send(&TestRequest::get(path)).await.expect(200);
        let index = gateway.admin.send(&TestRequest::get("/")).await.expect(200);
        assert!(index.text().contains(path), "{path}");
        let described = gateway.admin_json("/openapi.json").await;
        assert!(described["paths"][path]["get"].is_object(), "{path}");
        gateway.admin.send(&TestRequest::post(path, "")).await.expect(405);
    }
    gateway.admin.send(&TestRequest::get("/v1/nothing")).await.expect(404);
    let status = gateway.admin_json("/v1/status").await;
    assert_eq!(status["config"]["revision"], 1, "{status}");
    assert_eq!(status["version"], env!("CARGO_PKG_VERSION"));
    let build = format!("(commit {}, data format {})", env!("TOLLGATE_COMMIT"), status["data_format"]);
    assert_eq!(status["commit"], env!("TOLLGATE_COMMIT"));
    assert!(Process::run(&["--version"], &[]).await.1.contains(&build), "{build}");
}

/// Requests all the time, while the file is edited again and again: none fails.
#[tokio::test]
async fn edits_take_effect_while_requests_go_on() {
    let mock_provider = MockProvider::start(&[]).await;
    let gateway = Gateway::start(&manifest(&mock_provider, "first")).await;
    let going_on = Arc::new(AtomicBool::new(true));
    let served = Arc::new(AtomicU64::new(0));
    let clients = [false, true].map(|streamed| {
        let going_on = Arc::clone(&going_on);
        let served = Arc::clone(&served);
        let client = gateway.client;
        tokio::spawn(async move {
            while going_on.load(Ordering::Relaxed) {
                let response = client.send(&TestRequest::chat("model").with("stream", streamed)).await;
                assert!(response.status == 200 && !response.truncated, "{response:?}");
                served.fetch_add(1, Ordering::Relaxed);
            }
        })
    });
    for called in ["second", "third", "fourth"] {
        fs::write(gateway.file(), manifest(&mock_provider, called)).unwrap();
        until(called, async || (mock_provider.request_count(called).await > 16).then_some(())).await;
    }
    // As editors save: a new file in the place of the old.
    let aside = gateway.directory.path().join("manifest.yaml.new");
    fs::write(&aside, manifest(&mock_provider, "renamed")).unwrap();
    fs::rename(&aside, gateway.file()).unwrap();
    until("renamed", async || (mock_provider.request_count("renamed").await > 0).then_some(())).await;
    until("50 responses", async || (served.load(Ordering::Relaxed) > 50).then_some(())).await;
    going_on.store(false, Ordering::Relaxed);
    for client in clients {
        client.await.unwrap();
    }
}

/// A file that is written in parts takes effect only once complete, although each intermediate state is valid and other
/// files in the directory keep changing.
#[tokio::test]
async fn a_half_written_file_is_not_loaded() {
    let first = GATEWAY.to_owned() + &openai("one", "127.0.0.1:1");
    let gateway = Gateway::start(&first).await;
    let revision = async || gateway.admin_json("/v1/status").await["config"]["revision"].as_u64().unwrap();
    for attempt in 1..=200 {
        let before = revision().await;
        let mut file = fs::File::create(gateway.file()).unwrap();
        file.write_all(first.as_bytes()).unwrap();
        let mut last = Instant::now();
        let mut longest = Duration::ZERO;
        for piece in 1..=20 {
            tokio::time::sleep(Duration::from_millis(10)).await; // The pace of a slow writer.
            let name = format!("r-{attempt}-{piece}");
            file.write_all(route(&name, "", &rule(&name, "{name: one}", "")).as_bytes()).unwrap();
            fs::write(gateway.directory.path().join("noise.log"), &name).unwrap();
            longest = longest.max(last.elapsed());
            last = Instant::now();
        }
        let whole = format!("r-{attempt}-20");
        until("all of the file", async || {
            let listed = gateway.send(&TestRequest::get("/v1/models")).await;
            listed.text().contains(&whole).then_some(())
        })
        .await;
        // The attempt proves nothing if the machine was too busy to write at the intended rate.
        if longest < Duration::from_millis(50) {
            assert_eq!(revision().await, before + 1, "{longest:?}");
            return;
        }
    }
    panic!("this machine is too busy to write at a steady rate");
}

/// The configuration survives when its directory is moved away. Watching resumes when a directory has that name again.
#[tokio::test]
async fn a_watched_directory_may_be_moved_and_replaced() {
    let mock_provider = MockProvider::start(&[]).await;
    let above = tempfile::tempdir().unwrap();
    let directory = above.path().join("conf");
    let aside = above.path().join("aside");
    let fill = |directory: &Path, model: &str| {
        fs::create_dir(directory).unwrap();
        fs::write(directory.join("a.yaml"), GATEWAY.to_owned() + &openai("one", &mock_provider.address()))
            .unwrap();
        fs::write(directory.join("b.yaml"), route("b", "", &rule(model, "{name: one}", ""))).unwrap();
    };
    fill(&directory, "first");
    let path = directory.to_str().unwrap();
    let gateway = Gateway::with(Settings { arguments: &["-f", path], ..Settings::default() }).await;
    let listed = async |model: &str| {
        until(model, async || {
            let listed = gateway.send(&TestRequest::get("/v1/models")).await;
            listed.text().contains(model).then_some(())
        })
        .await;
    };
    listed("first").await;

    fs::rename(&directory, &aside).unwrap();
    problems_counted(&gateway, |count| count == 1).await;
    gateway.send(&TestRequest::chat("first")).await.expect(200);
    fs::write(aside.join("b.yaml"), route("b", "", &rule("second", "{name: one}", ""))).unwrap();
    fs::rename(&aside, &directory).unwrap();
    listed("second").await;
    problems_counted(&gateway, |count| count == 0).await;

    fs::remove_dir_all(&directory).unwrap();
    problems_counted(&gateway, |count| count == 1).await;
    gateway.send(&TestRequest::chat("second")).await.expect(200);
    fill(&directory, "third");
    listed("third").await;

    // Replaced at once, so that its name is never seen missing.
    fill(&aside, "third");
    fs::rename(&directory, above.path().join("old")).unwrap();
    fs::rename(&aside, &directory).unwrap();
    fs::write(directory.join("b.yaml"), route("b", "", &rule("fourth", "{name: one}", ""))).unwrap();
    listed("fourth").await;
    fs::remove_dir_all(above.path().join("old")).unwrap();
    fs::write(directory.join("b.yaml"), route("b", "", &rule("fifth", "{name: one}", ""))).unwrap();
    listed("fifth").await;
}

/// A request keeps the configuration that it began with.
#[tokio::test]
async fn an_edit_does_not_affect_in_flight_responses() {
    let mock_provider = MockProvider::start(&[]).await;
    let gateway = Gateway::start(&manifest(&mock_provider, "before")).await;
    let slow = TestRequest::chat("model").streamed().simulate("tokens=200,slow=10ms");
    let mut stream = gateway.client.open(&slow).await;
    stream.next_chunk().await.unwrap().unwrap();
    fs::write(gateway.file(), GATEWAY).unwrap(); // Route, backend and key: all gone.
    until("the route to be gone", async || {
        (gateway.send(&TestRequest::chat("model")).await.status == 404).then_some(())
    })
    .await;
    assert_eq!(mock_provider.model("before").await["open_streams"], 1, "it still runs");
    let response = stream.rest().await;
    assert!(!response.truncated && response.text().ends_with("data: [DONE]\n\n"), "{response:?}");
    let produced = mock_provider.model("before").await;
    let row = gateway.ledger_row("model", produced["requests"].as_u64().unwrap()).await;
    assert_eq!(row["usage"]["output"], produced["output_tokens"], "{row}");
    assert_eq!(row["estimated_requests"], 0, "{row}");
}

#[tokio::test]
async fn an_invalid_edit_keeps_the_last_good_version() {
    let mock_provider = MockProvider::start(&[]).await;
    let good = |called: &str| manifest(&mock_provider, called);
    let gateway = Gateway::start(&good("good-0")).await;
    assert_eq!(problems(&gateway).await, Vec::<Value>::new());
    #[rustfmt::skip]
    let cases = [
        // what is written in place of what                             resource in the problem          field or word
        ("  rules:",               "  rules: [}",                       "",                              "", "bad syntax"),
        ("  rules:",               "  rulez: 1\n  rules:",              "AIGatewayRoute default/all",    "rulez", "an unknown field"),
        ("backendRefs: [{name: one", "backendRefs: [{name: absent",     "AIGatewayRoute default/all",    "backendRefs", "a dangling reference"),
        ("schema: {name: OpenAI}", "schema: {name: Acme}",              "AIServiceBackend default/one",  "schema", "an unknown schema"),
        ("secretRef: {name: one}", "secretRef: {name: absent}",         "BackendSecurityPolicy default/one", "secretRef", "a missing Secret"),
    ];
    for (index, (before, after, resource, field, why)) in cases.into_iter().enumerate() {
        let now = format!("good-{index}");
        fs::write(gateway.file(), good("never").replace(before, after)).unwrap();
        let found = until(why, async || {
            let found = problems(&gateway).await;
            (!found.is_empty()).then_some(found)
        })
        .await;
        let named = |one: &&Value| {
            let has = |name: &str, word: &str| one[name].as_str().unwrap().contains(word);
            has("resource", resource) && has("field", field)
        };
        let problem = found.iter().find(named).unwrap_or_else(|| panic!("{why}: {found:?}"));
        assert_eq!(problem["severity"], "rejected", "{why}");
        assert!(problem["at"]["file"].as_str().unwrap().ends_with("manifest.yaml"), "{problem}");
        assert!(problem["at"]["line"].as_u64().unwrap() > 0, "{problem}");
        problems_counted(&gateway, |count| count > 0).await;
        for _ in 0..5 {
            gateway.send(&TestRequest::chat("model")).await.expect(200);
            let body = mock_provider.last_request().await["body"].take();
            let context = format!("{why}: {body}");
            if why == "an unknown schema" || why == "a missing Secret" {
                continue; // The route itself is good, and new.
            }
            assert!(body.as_str().unwrap().contains(&now), "{context}");
        }
        fs::write(gateway.file(), good(&format!("good-{}", index + 1))).unwrap();
        arrives_as(&gateway, &mock_provider, &format!("good-{}", index + 1)).await;
        until(why, async || problems(&gateway).await.is_empty().then_some(())).await;
        problems_counted(&gateway, |count| count == 0).await;
    }
}

#[tokio::test]
async fn files_come_and_go_in_a_watched_directory() {
    let mock_provider = MockProvider::start(&[]).await;
    let directory = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| fs::write(directory.path().join(name), text).unwrap();
    write("a.yaml", &(GATEWAY.to_owned() + &openai("one", &mock_provider.address())));
    write("b.yaml", &route("b", "", &rule("model-b", "{name: one}", "")));
    write("broken.yaml", "kind: [");
    write("notes.txt", "kind: [");
    let path = directory.path().to_str().unwrap();
    let gateway = Gateway::with(Settings { arguments: &["-f", path], ..Settings::default() }).await;
    gateway.send(&TestRequest::chat("model-b")).await.expect(200);
    let found = problems(&gateway).await;
    assert!(found.len() == 1 && found[0].to_string().contains("broken.yaml"), "{found:?}");

    let wait_for_status = async |model: &str, status: u16| {
        until(&format!("{model} to be {status}"), async || {
            (gateway.send(&TestRequest::chat(model)).await.status == status).then_some(())
        })
        .await;
    };
    write("c.yaml", &route("c", "", &rule("model-c", "{name: one}", "")));
    wait_for_status("model-c", 200).await;
    fs::remove_file(directory.path().join("b.yaml")).unwrap();
    wait_for_status("model-b", 404).await;
    gateway.send(&TestRequest::chat("model-c")).await.expect(200);
    fs::remove_file(directory.path().join("broken.yaml")).unwrap();
    problems_counted(&gateway, |count| count == 0).await;
}

#[tokio::test]
async fn variables_come_from_the_environment() {
    let mock_provider = MockProvider::start(&[]).await;
    let text = manifest(&mock_provider, "${CALLED:-by-default}").replace("key-of-the-backend", "${KEY}");
    for (variables, called) in
        [(vec![("KEY", "k-1")], "by-default"), (vec![("KEY", "k-2"), ("CALLED", "as-told")], "as-told")]
    {
        let gateway =
            Gateway::with(Settings { manifest: &text, variables: &variables, ..Settings::default() }).await;
        arrives_as(&gateway, &mock_provider, called).await;
        let authorization = mock_provider.last_request().await["headers"]["authorization"].take();
        assert_eq!(authorization, format!("Bearer {}", variables[0].1));
    }
}

#[tokio::test]
async fn keys_in_the_environment_make_routes() {
    let mock_provider = MockProvider::start(&[]).await;
    let base = format!("http://{}", mock_provider.address());
    let with_version = format!("{base}/v1");
    let openai = [
        ("OPENAI_API_KEY", "k-openai"),
        ("OPENAI_BASE_URL", &with_version),
        ("OPENAI_ORG_ID", "org-1"),
        ("OPENAI_PROJECT_ID", "proj-1"),
    ];
    let anthropic = [("ANTHROPIC_API_KEY", "k-anthropic"), ("ANTHROPIC_BASE_URL", &base)];
    let azure = [
        ("AZURE_OPENAI_ENDPOINT", &*base),
        ("AZURE_OPENAI_API_KEY", "k-azure"),
        ("OPENAI_API_VERSION", "2025-01-01-preview"),
    ];
    let openai_path = "/v1/chat/completions";
    let azure_path = "/openai/deployments/any/chat/completions";
    let demo = ("tollgate-demo", None, "");
    #[rustfmt::skip]
    let cases: [(Environment<'_>, Vec<Expected<'_>>); 5] = [
        // variables                           model, path at the provider, its key
        (vec![],                               vec![demo]),
        (openai.to_vec(),                      vec![("any", Some(openai_path), "k-openai"), ("claude-x", Some(openai_path), "k-openai"), demo]),
        (anthropic.to_vec(),                   vec![("any", Some("/v1/messages"), "k-anthropic"), ("claude-x", Some("/v1/messages"), "k-anthropic"), demo]),
        (azure.to_vec(),                       vec![("any", Some(azure_path), "k-azure"), demo]),
        ([&openai[..], &anthropic, &azure].concat(), vec![("any", Some(openai_path), "k-openai"), ("claude-x", Some("/v1/messages"), "k-anthropic"), demo]),
    ];
    for (variables, models) in cases {
        let gateway = Gateway::with(Settings { variables: &variables, ..Settings::default() }).await;
        for (model, path, key) in models {
            gateway.send(&TestRequest::chat(model)).await.expect(200);
            gateway.send(&TestRequest::messages(model).streamed()).await.expect(200);
            let Some(path) = path else { continue };
            let request = mock_provider.last_request().await;
            assert_eq!(request["path"], path, "{variables:?}");
            assert!(request["headers"].to_string().contains(key), "{request}");
            let organisation = if key == "k-openai" { "org-1".into() } else { Value::Null };
            assert_eq!(request["headers"]["openai-organization"], organisation);
        }
        if variables.is_empty() {
            gateway.send(&TestRequest::chat("any")).await.expect(404);
        }
    }
}
