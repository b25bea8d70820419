//! The admin token changes without a restart.

use tollgate_harness::gateway::Settings;
use tollgate_harness::{Gateway, Process, TestRequest, until};

/// Which of the tokens `old` and `new` the node accepts. It must accept neither a comment nor an empty token.
pub(crate) async fn accepted(node: &Gateway) -> Vec<&'static str> {
    let mut accepted = Vec::new();
    for token in ["old", "#old", "new", ""] {
        let request = TestRequest::get("/v1/status").header("authorization", &format!("Bearer {token}"));
        if node.admin.send(&request).await.status == 200 {
            accepted.push(token);
        }
    }
    accepted
}

#[tokio::test]
async fn the_tokens_in_a_file_overlap_and_a_mistake_changes_nothing() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "old").unwrap();
    let arguments = ["--admin-token-file", file.path().to_str().unwrap()];
    let mut node = Gateway::with(Settings { arguments: &arguments, ..Settings::default() }).await;
    assert_eq!(accepted(&node).await, ["old"]);

    std::fs::write(&file, "").unwrap();
    node.process.announced("keeping the admin token: ").await;
    assert_eq!(accepted(&node).await, ["old"]);

    for (text, expected) in [("\u{feff}new\r\n\r\nold\r\n", &["old", "new"][..]), ("#old\nnew\n", &["new"])] {
        std::fs::write(&file, text).unwrap();
        until(text, async || (accepted(&node).await == expected).then_some(())).await;
        let admin = node.admin.address.to_string();
        let (code, output) =
            Process::run(&[&["status", "--admin", &admin], &arguments[..]].concat(), &[]).await;
        assert_eq!(code, 0, "{output}");
    }
}
