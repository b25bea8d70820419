//! Files and vector stores.

use parking_lot::Mutex;
use serde_json::{Value, json};
use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::{GATEWAY, anthropic, openai, route, rule};
use tollgate_harness::mock::{Mock, Script};
use tollgate_harness::request::form;
use tollgate_harness::{Gateway, MockProvider, TestRequest};

use super::{ask, create, delete, json, send, start};

fn upload(content: &[u8]) -> TestRequest {
    form("/v1/files", &[("purpose", "user_data")], ("file", content))
}

/// Reads a whole list in pages of two.
async fn list(gateway: &Gateway, user: &str, collection: &str) -> Vec<String> {
    let mut ids = Vec::new();
    let mut after = String::new();
    loop {
        let page = json(gateway, user, TestRequest::get(&format!("/v1/{collection}?limit=2{after}"))).await;
        assert!(!page.to_string().contains("tg0n"), "{page}");
        ids.extend(
            page["data"].as_array().unwrap().iter().map(|object| object["id"].as_str().unwrap().to_owned()),
        );
        if page["has_more"] == false {
            return ids;
        }
        after = format!("&after={}", page["last_id"].as_str().unwrap());
    }
}

#[tokio::test]
async fn each_consumer_lists_and_uses_only_its_own_files() {
    let (_mock_provider, gateway) = start("").await;
    let mut owned = [("ann", Vec::new()), ("bob", Vec::new())];
    for _ in 0..7 {
        for (user, ids) in &mut owned {
            ids.insert(0, create(&gateway, user, upload(b"text")).await);
        }
    }
    for (user, ids) in &owned {
        assert_eq!(&list(&gateway, user, "files").await, ids);
    }
    assert!(list(&gateway, "eve", "files").await.is_empty());

    let id = &owned[0].1[0];
    let path = format!("/v1/files/{}", owned[0].1[0]);
    let input = json!([{"role": "user", "content": [{"type": "input_file", "file_id": id}]}]);
    for number in 0..8 {
        let request = || ask().with("input", input.clone()).with("prompt_cache_key", number.to_string());
        let response = create(&gateway, "ann", request()).await;
        let items =
            json(&gateway, "ann", TestRequest::get(&format!("/v1/responses/{response}/input_items"))).await;
        assert_eq!(items["data"], input);
        send(&gateway, "bob", request()).await.expect(404);
    }
    assert_eq!(json(&gateway, "ann", TestRequest::get(&path)).await["filename"], "f");
    let content = || TestRequest::get(&format!("{path}/content"));
    assert_eq!(send(&gateway, "ann", content()).await.expect(200).text(), "text");
    send(&gateway, "bob", content()).await.expect(404);
    assert_eq!(&create(&gateway, "ann", delete(&path)).await, id);
    assert_eq!(list(&gateway, "ann", "files").await, owned[0].1[1..]);
}

#[tokio::test]
async fn a_vector_store_takes_only_its_owners_files() {
    let (_mock_provider, gateway) = start("").await;
    let own = create(&gateway, "ann", upload(b"a")).await;
    let foreign = create(&gateway, "bob", upload(b"b")).await;
    let store = json(&gateway, "ann", TestRequest::post("/v1/vector_stores", r#"{"name":"notes"}"#)).await;
    let id = store["id"].as_str().unwrap();
    assert_eq!(store["name"], "notes");
    let add =
        |file: &str| TestRequest::post(&format!("/v1/vector_stores/{id}/files"), "{}").with("file_id", file);
    assert_eq!(json(&gateway, "ann", add(&own)).await, json!({"id": own, "vector_store_id": id}));
    for file in [&*foreign, "file-0000000000000002"] {
        let refused = send(&gateway, "ann", add(file)).await.expect(404);
        assert_eq!(gateway.logged(&refused).await["end"], "unknown_object");
    }
    assert_eq!(list(&gateway, "ann", "vector_stores").await, [id]);
    assert!(list(&gateway, "bob", "vector_stores").await.is_empty());
}

#[tokio::test]
async fn anthropics_files_go_to_anthropic() {
    let (mock_provider, gateway) = start("").await;
    let id = create(&gateway, "ann", upload(b"a").header("anthropic-version", "2023-06-01")).await;
    assert_eq!(mock_provider.last_request().await["headers"]["x-api-key"], "key-of-the-backend");
    let document = json!({"type": "document", "source": {"type": "file", "file_id": id}});
    let request =
        || TestRequest::messages("claude").with("messages", json!([{"role": "user", "content": [document]}]));
    json(&gateway, "ann", request()).await;
    assert_eq!(send(&gateway, "bob", request()).await.expect(404).json()["error"]["type"], "not_found_error");
    assert_eq!(json(&gateway, "ann", TestRequest::get("/anthropic/v1/files")).await["first_id"], id);
    assert!(list(&gateway, "ann", "files").await.is_empty());
}

#[tokio::test]
async fn anthropics_list_is_followed_by_page_and_filtered_by_ids() {
    let files = Mutex::new(Vec::<Value>::new());
    let provider = Mock::start(move |request| {
        let mut files = files.lock();
let query = request.uri().query().unwrap_or_default();
        let response = if let Some(name) = std::str::from_utf8(request.body()).unwrap().split("filename=\"").nth(1) {
            let file = json!({"id": format!("file_{}", files.len()), "filename": name.split('"').next()});
            files.push(file.clone());
            file
        } else if query.contains("ids") {
            assert!(!query.contains("limit") && !query.contains("tg0"), "{query}");
            let named = files.iter().filter(|file| query.contains(file["id"].as_str().unwrap()));
            json!({"data": named.collect::<Vec<_>>(), "next_page": null})
        } else {
            let at: usize = query.split_once("page=page_").map_or(0, |(_, at)| at.parse().unwrap());
            json!({"data": [files[at]], "next_page": (at + 1 < files.len()).then(|| format!("page_{}", at + 1))})
        };
        Script::json(200, response.to_string())
    })
    .await;
    let consumers = ["ann", "bob"].map(|name| {
        format!("---\nkind: Consumer\nmetadata: {{name: {name}}}\nspec: {{apiKeys: [{{key: sk-{name}}}]}}\n")
    });
    let backend = anthropic("one", &provider.address.to_string());
    let rule = rule("claude", "{name: one}", "");
    let gateway =
        Gateway::start(&[GATEWAY, &backend, &route("all", "", &rule), &consumers.concat()].concat()).await;
    let mut ids = Vec::new();
    for user in ["bob", "ann", "ann"] {
        ids.push(create(&gateway, user, upload(b"a").header("anthropic-version", "2023-06-01")).await);
    }
    for (query, expected) in [
        (String::new(), &ids[1..]),
        (format!("ids%5B%5D={}&ids%5B%5D={}", ids[0], ids[2]), &ids[2..]),
        (format!("ids={}&ids=file_0", ids[0]), &[]),
    ] {
        let page = json(&gateway, "ann", TestRequest::get(&format!("/anthropic/v1/files?{query}"))).await;
        let listed: Vec<_> =
            page["data"].as_array().unwrap().iter().map(|file| file["id"].as_str().unwrap()).collect();
        assert_eq!(listed, expected, "{query}");
    }
}

#[tokio::test]
async fn an_upload_is_streamed_and_a_bad_one_is_refused_early() {
    let (mock_provider, gateway) = start("").await;
    let peak_kib = || {
        let status = std::fs::read_to_string(format!("/proc/{}/status", gateway.process.id())).unwrap();
        status.split("VmHWM:").nth(1).unwrap().split_whitespace().next().unwrap().parse::<usize>().unwrap()
    };
    json(&gateway, "ann", upload(b"a")).await;
    let before = peak_kib();
    let size = 60 << 20;
    assert_eq!(json(&gateway, "ann", upload(&vec![b'a'; size])).await["bytes"], size);
    assert!(peak_kib() - before < 20 << 10, "{before} KiB, then {} KiB", peak_kib());

    mock_provider.play("").await;
    let head = "POST /v1/files HTTP/1.1\r\nhost: a\r\nauthorization: Bearer sk-ann\r\ncontent-length: 600000000\r\n\r\n";
    assert!(gateway.client.raw(head.as_bytes(), |text| text.contains("limit")).await.contains(" 413 "));
    send(&gateway, "ann", TestRequest::post("/v1/files", "{}")).await.expect(400);
    let unknown =
        send(&gateway, "ann", form("/v1/files", &[("model", "nope")], ("file", b"a"))).await.expect(404);
    assert!(unknown.text().contains("`nope`"));
    assert!(mock_provider.requests().await.is_empty());
}

#[tokio::test]
async fn uploads_respect_the_consumers_models() {
    let mock_provider = MockProvider::start(&["--accounts"]).await;
    let rules = rule("first", "{name: one}", "") + &rule("second", "{name: two}", "");
    let consumer = "---\nkind: Consumer\nmetadata: {name: ann}\nspec: {limitedTo: {models: [second]}, apiKeys: [{key: sk-ann}]}\n";
    let two = openai("two", &mock_provider.address()).replace("key-of-the-backend", "second-key");
    let gateway = Gateway::start(
        &[GATEWAY, &openai("one", &mock_provider.address()), &two, &route("all", "", &rules), consumer]
            .concat(),
    )
    .await;
    json(&gateway, "ann", upload(b"a")).await;
    assert_eq!(mock_provider.last_request().await["headers"]["authorization"], "Bearer second-key");
    send(&gateway, "ann", form("/v1/files", &[("model", "first")], ("file", b"a"))).await.expect(404);
}

/// Released versions had no endpoints for files, so operators may have routed the path themselves.
#[tokio::test]
async fn an_http_route_keeps_the_paths_that_it_matches() {
    let mock_provider = MockProvider::start(&["--accounts"]).await;
    let http_route = format!(
        "---\nkind: Backend\nmetadata: {{name: raw}}\nspec: {{endpoints: [{{ip: {{address: 127.0.0.1, port: {}}}}}]}}\n\
         ---\nkind: HTTPRoute\nmetadata: {{name: files}}\nspec: {{parentRefs: [{{name: tollgate}}], rules: [{{backendRefs: [{{group: gateway.envoyproxy.io, kind: Backend, name: raw}}]}}]}}\n",
        mock_provider.port()
    );
    let gateway = Gateway::start(&(super::manifest(&mock_provider, "") + &http_route)).await;
    assert!(create(&gateway, "ann", upload(b"a")).await.starts_with("file-0"));
    let id = create(&gateway, "ann", ask()).await;
    json(&gateway, "ann", TestRequest::get(&format!("/v1/responses/{id}"))).await;
}

#[tokio::test]
async fn a_file_joins_a_conversation_in_its_account_or_the_error_says_why_not() {
    for (affinity, expected) in [("owner", vec![200]), ("enabled", vec![200, 404])] {
        let (_mock_provider, gateway) = start(&format!("tollgate.dev/session-affinity: {affinity}")).await;
        let file = create(&gateway, "ann", upload(b"a")).await;
        let input = json!([{"role": "user", "content": [{"type": "input_file", "file_id": file}]}]);
        let mut statuses = std::collections::BTreeSet::new();
        for number in 0..64 {
            let first = create(&gateway, "ann", ask().with("prompt_cache_key", number.to_string())).await;
            let second =
                send(&gateway, "ann", ask().with("previous_response_id", first).with("input", input.clone()))
                    .await;
            assert_eq!(second.text().contains("another backend or key"), second.status == 404);
            statuses.insert(second.status);
        }
        assert_eq!(Vec::from_iter(statuses), expected);
    }
}

#[tokio::test]
async fn an_upload_goes_to_a_compatible_server_and_not_to_the_demo_model() {
    let mock_provider = MockProvider::start(&["--accounts"]).await;
    let base_url = format!("http://{}/v1", mock_provider.address());
    let variables = [("OPENAI_API_KEY", "a.old"), ("OPENAI_BASE_URL", base_url.as_str())];
    let gateway = Gateway::with(Settings { variables: &variables, ..Settings::default() }).await;

    let file = gateway.send(&upload(b"text")).await.expect(200).json();

    let path = format!("/v1/files/{}/content", file["id"].as_str().unwrap());
    assert_eq!(gateway.send(&TestRequest::get(&path)).await.expect(200).text(), "text");
    let listed = gateway.send(&TestRequest::get("/v1/files")).await.expect(200).json();
    assert_eq!(listed["data"][0]["id"], file["id"]);
}
