//! A new Consumer with an old name is another client.

use serde_json::json;
use tollgate_harness::request::form;
use tollgate_harness::{Gateway, TestRequest, until};

use super::{provider, routes, signed};

#[tokio::test]
async fn objects_belong_to_a_consumer_and_not_to_its_name() {
    let provider = provider().await;
    let gateway = Gateway::start(&routes(&provider)).await;
    until("data format 8", async || {
        (gateway.admin_json("/v1/volumes").await["format"].as_u64()? >= 8).then_some(())
    })
    .await;
    let apply = async |key: &str, identity: Option<&str>| {
        let hash = hex::encode(ring::digest::digest(&ring::digest::SHA256, format!("sk-{key}").as_bytes()));
        let mut spec = json!({"apiKeys": [{"name": key, "hash": format!("sha256:{hash}")}]});
        if let Some(identity) = identity {
            spec["identity"] = identity.into();
        }
        let manifest = json!({"apiVersion": "tollgate.dev/v1alpha1", "kind": "Consumer", "metadata": {"name": "bot"}, "spec": spec});
        gateway.admin.send(&TestRequest::post("/v1/resources", manifest.to_string())).await.expect(200);
    };
    let deletion = TestRequest {
        method: http::Method::DELETE,
        ..TestRequest::get("/v1/resources/Consumer/default/bot")
    };
    apply("first", None).await;
    let uploaded = gateway
        .send(&signed("first", form("/v1/files", &[("purpose", "user_data")], ("file", b"salaries"))))
        .await;
    let path = format!("/v1/files/{}", uploaded.expect(200).json()["id"].as_str().unwrap());
    let read = async |key| gateway.send(&signed(key, TestRequest::get(&path))).await.status;

    gateway.admin.send(&deletion).await.expect(200);
    apply("first", None).await;
    assert_eq!(read("first").await, 200, "the same manifest again");
    apply("rotated", None).await;
    assert_eq!(read("rotated").await, 200, "another key");
    gateway.admin.send(&deletion).await.expect(200);
    apply("new", None).await;
    assert_eq!(read("new").await, 404, "a new Consumer");

    let audit = gateway.admin_json("/v1/audit").await.to_string();
    apply("new", Some(&audit.split_once("identity: ").unwrap().1[..19])).await;
    assert_eq!(read("new").await, 200, "an admin passes the objects on");
}
