//! Files and batches at a backend with the rules of Azure's batch guide.

use bytes::Bytes;
use http::Request;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tollgate_harness::manifest::{GATEWAY, backend, route, rule};
use tollgate_harness::mock::{Mock, Script};
use tollgate_harness::{Gateway, TestRequest, TestResponse};

use super::batches::{budget, line, wait_for_spent};
use super::{create, delete, send};

/// An Azure resource. Its files are processed when they are first looked at.
#[derive(Default)]
struct Resource {
    /// Each file's content, and whether it is processed.
    files: Vec<(String, bool)>,
    /// What the batch looks like when it is polled.
    batch: Value,
    refuses_expiry: bool,
}

impl Resource {
    fn respond(&mut self, request: &Request<Bytes>) -> Script {
        let body = std::str::from_utf8(request.body()).unwrap();
        let path: Vec<&str> = request.uri().path().split('/').skip(2).collect();
        let number = |id: &str| id.strip_prefix("file-")?.parse::<usize>().ok();
        let response = match (request.method().as_str(), &path[..]) {
            ("POST", ["files"]) => {
                let (headers, rest) = body.split_once("filename=").unwrap().1.split_once("\r\n\r\n").unwrap();
                if !headers.contains("Content-Type: ")
                    || (self.refuses_expiry && body.contains("expires_after"))
                {
                    return Script::json(400, "{}");
                }
                self.files.push((rest.rsplit_once("\r\n--").unwrap().0.to_owned(), self.files.is_empty()));
                json!({"id": format!("file-{}", self.files.len() - 1), "status": "pending"})
            }
            ("GET", ["files", id]) => {
                self.files[number(id).unwrap()].1 = true;
                json!({"id": id, "status": "processed"})
            }
            ("GET", ["files", id, "content"]) => {
                let file = number(id).map(|number| self.files[number].0.clone());
                return file.map_or(Script::json(404, "{}"), |content| Script::json(200, content));
            }
            ("DELETE", ["files", id]) => json!({"id": id, "deleted": true}),
            ("POST", ["batches"]) => {
                let input = serde_json::from_str::<Value>(body).unwrap()["input_file_id"].take();
                if !self.files[number(input.as_str().unwrap()).unwrap()].1 {
                    return Script::json(400, "{}");
                }
                json!({"id": "batch_1", "status": "validating", "output_file_id": ""})
            }
            _ if self.batch.is_null() => return Script::json(404, "{}"),
            _ => self.batch.clone(),
        };
        Script::json(200, response.to_string())
    }
}

async fn start(resource: Resource, more: &str) -> (Mock, Gateway) {
    let resource = Mutex::new(resource);
    let azure = Mock::start(move |request| resource.lock().respond(request)).await;
    let backend =
        backend("azure", "{name: AzureOpenAI, version: 2025-04-01-preview}", &azure.address.to_string());
    let rules =
        rule("gpt", "{name: azure}", "") + &rule("alias", "{name: azure, modelNameOverride: deployment}", "");
    (azure, Gateway::start(&[GATEWAY, &backend, &route("all", "", &rules), more].concat()).await)
}

/// Uploads `lines` without a content type. Returns the file's ID, and the response to the creation of a batch.
async fn submit(gateway: &Gateway, lines: &str) -> (String, TestResponse) {
    let form =
        format!("--b\r\nContent-Disposition: form-data; name=file; filename=a\r\n\r\n{lines}\r\n--b--\r\n");
    let mut upload = TestRequest::post("/v1/files", form);
    upload.headers.clear();
    let file = create(gateway, "ann", upload.header("content-type", "multipart/form-data; boundary=b")).await;
    let body = json!({"input_file_id": file, "endpoint": "/chat/completions", "completion_window": "24h"});
    (file, send(gateway, "ann", TestRequest::post("/v1/batches", body.to_string())).await)
}

#[tokio::test]
async fn the_copy_of_an_input_file_is_typed_processed_and_expires() {
    for refuses_expiry in [false, true] {
        let (azure, gateway) = start(Resource { refuses_expiry, ..Resource::default() }, "").await;
        submit(&gateway, &line("alias")).await.1.expect(200);
        let bodies = azure
            .take_requests()
            .into_iter()
            .map(|request| String::from_utf8_lossy(request.body()).into_owned());
        let copies = bodies.filter(|body| body.contains("\"deployment\""));
        let expires: Vec<bool> = copies.map(|body| body.contains("expires_after.seconds")).collect();
        assert_eq!(expires, if refuses_expiry { &[true, false][..] } else { &[true] });
    }
}

#[tokio::test]
async fn the_lines_of_a_file_choose_the_endpoint() {
    let batch = json!({"id": "batch_1", "status": "completed", "output_file_id": "file-0"});
    let response =
        json!({"id": "resp_1", "status": "completed", "usage": {"input_tokens": 7, "output_tokens": 3}});
    let files = vec![(json!({"response": {"status_code": 200, "body": response}}).to_string(), true)];
    let (_azure, gateway) = start(Resource { files, batch, ..Resource::default() }, "").await;
    let request =
        json!({"url": "/v1/responses", "body": {"model": "alias", "input": "Hi"}}).to_string() + "\n";
    submit(&gateway, &(request.clone() + &line("alias"))).await.1.expect(400);
    submit(&gateway, &request).await.1.expect(200);
    assert_eq!(gateway.ledger_row("alias", 1).await["usage"]["total"], 10);
}

#[tokio::test]
async fn a_batch_without_output_is_refunded_and_no_batch_hides_a_file() {
    let failed = json!({"id": "batch_1", "status": "Failed", "output_file_id": "", "error_file_id": ""});
    for (batch, is_refunded) in [(failed, true), (Value::Null, false)] {
        let (_azure, gateway) =
            start(Resource { batch, ..Resource::default() }, &budget(1_000, "{lifetime: true}")).await;
        let (file, created) = submit(&gateway, &line("gpt")).await;
        created.expect(200);
        send(&gateway, "ann", delete(&format!("/v1/files/{file}"))).await.expect(200);
        wait_for_spent(&gateway, |spent| (spent == 0) == is_refunded).await;
        assert!(gateway.log().iter().all(|line| line["operation"] != "batch"), "nothing is charged");
    }
}
