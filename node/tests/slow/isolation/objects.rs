//! Stored objects: whose IDs a request may name, which providers a consumer may use, and whose lists work.

use std::sync::OnceLock;

use http::{Method, Request};
use serde_json::{Value, json};
use tollgate_harness::{Gateway, TestRequest};

use super::manifest;
use crate::every_route::socket::{REALTIME, Socket};
use crate::every_route::upstream::Upstream;
use crate::every_route::{consumer, create, post, signed, upload};

const PROVIDER_ID: &str = "file-of-ann";

/// Starts a gateway that refuses the provider's IDs, and returns the gateway's ID of Ann's file.
async fn start_with_file() -> (Upstream, Gateway, String) {
    let upstream = Upstream::start().await;
    let annotated = "{name: models, annotations: {tollgate.dev/object-ids: gateway-only}}";
    let gateway = Gateway::start(&manifest(&upstream).replace("{name: models}", annotated)).await;
    let id = create(&gateway, "ann", upload(PROVIDER_ID)).await;
    (upstream, gateway, id)
}

/// A stored prompt whose variable has the name of a field of the request.
fn prompt(file: &str) -> Value {
    json!({"id": "pmpt_1", "variables": {"input": {"type": "input_file", "file_id": file}}})
}

async fn assert_only_the_owner_can_send(request: impl Fn(&str) -> TestRequest) {
    let (upstream, gateway, id) = start_with_file().await;
    for id in [&id, PROVIDER_ID] {
        gateway.send(&signed("bob", request(id))).await.expect(404);
    }
    gateway.send(&signed("ann", request(&id))).await.expect(200);
    assert!(upstream.has_received(&format!("\"{PROVIDER_ID}\"")) && !upstream.has_received(&id));
}

#[tokio::test]
async fn a_file_in_an_image_edit_is_checked() {
    let edit = |id: &str| json!({"model": "gpt-image", "prompt": "Add a hat", "images": [{"file_id": id}]});
    assert_only_the_owner_can_send(|id| post("/v1/images/edits", &edit(id))).await;
}

#[tokio::test]
async fn a_file_in_a_prompt_variable_is_checked() {
    assert_only_the_owner_can_send(|id| TestRequest::responses("gpt-test").with("prompt", prompt(id))).await;
}

#[tokio::test]
async fn a_file_in_a_realtime_prompt_variable_is_checked() {
    let (upstream, gateway, id) = start_with_file().await;
    let update = async |user, id| {
        let mut socket = Socket::open(&gateway, &signed(user, TestRequest::get(REALTIME))).await.unwrap();
        socket
            .exchange(&json!({"type": "session.update", "session": {"prompt": prompt(id)}}), "received")
            .await
    };
    let quoted = format!("\"{PROVIDER_ID}\"");
    for id in [PROVIDER_ID, &id] {
        assert_eq!(update("bob", id).await.expect_err(id).status, 404);
    }
    assert!(!upstream.has_received(&quoted));
    update("ann", &id).await.unwrap();
    assert!(upstream.has_received(&quoted) && !upstream.has_received(&id));
}

#[tokio::test]
async fn a_model_limit_covers_storage_behind_a_wildcard_rule() {
    let upstream = Upstream::start().await;
    let limited = consumer("kim", "limitedTo: {models: ['claude-*']}")
        + &consumer("lee", "limitedTo: {models: [gpt-5]}");
    let gateway = Gateway::start(&(manifest(&upstream) + &limited)).await;
    for request in [upload("notes"), post("/v1/vector_stores", &json!({"name": "notes"}))] {
        gateway.send(&signed("kim", request.clone())).await.expect(404);
        assert!(!upstream.has_received(&request.path));
        gateway.send(&signed("lee", request)).await.expect(200);
    }
}

/// An account with the first vector store that is created, followed by 10,001 of another owner.
fn crowded_account() -> impl Fn(&Request<String>) -> Option<(u16, Value)> {
    const STORES: usize = 10_002;
    let names = [OnceLock::new(), OnceLock::new()];
    move |request| {
        if request.method() == Method::POST {
            let name = serde_json::from_str::<Value>(request.body()).unwrap()["name"].take();
            let number = names.iter().position(|known| known.set(name.clone()).is_ok())?;
            return Some((200, json!({"id": format!("vs_{number}"), "name": name})));
        }
        let number = |name: &str| {
            let mut pairs = form_urlencoded::parse(request.uri().query()?.as_bytes());
            pairs.find(|(key, _)| key == name)?.1.trim_start_matches("vs_").parse::<usize>().ok()
        };
        let first = number("after").map_or(0, |after| after + 1);
        let end = STORES.min(first + number("limit").unwrap_or(20));
        let store = |at: usize| json!({"id": format!("vs_{at}"), "name": names[at.min(1)].get()});
        let data: Vec<_> = (first..end).map(store).collect();
        Some((
            200,
            json!({"object": "list", "data": data, "has_more": end < STORES, "last_id": format!("vs_{}", end - 1)}),
        ))
    }
}

#[tokio::test]
async fn many_objects_of_one_consumer_do_not_break_the_list_of_another() {
    let upstream = Upstream::with(crowded_account()).await;
    let gateway = Gateway::start(&manifest(&upstream)).await;
    let store = || post("/v1/vector_stores", &json!({"name": "notes"}));
    let own = create(&gateway, "bob", store()).await;
    create(&gateway, "ann", store()).await;
    let list = gateway.send(&signed("bob", TestRequest::get("/v1/vector_stores"))).await.expect(200).json();
    assert_eq!(list["data"], json!([{"id": own, "name": "notes"}]));
}
