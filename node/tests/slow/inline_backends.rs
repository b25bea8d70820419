//! The short form of an AIServiceBackend, with `url` and `apiKey`.

use std::path::Path;

use tollgate_harness::gateway::Settings;
use tollgate_harness::mock::{Mock, Script};
use tollgate_harness::{Gateway, Process, TestRequest, stub};

const ROUTE: &str = "kind: AIGatewayRoute\nmetadata: {name: a}\nspec: {rules: [{models: [m], backendRefs: [{name: acme}]}]}\n";

fn contains(directory: &Path, text: &str) -> bool {
    std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).any(|path| {
        if path.is_dir() {
            return contains(&path, text);
        }
        std::fs::read(path).is_ok_and(|bytes| memchr::memmem::find(&bytes, text.as_bytes()).is_some())
    })
}

#[tokio::test]
async fn one_resource_has_the_url_and_a_key_that_stays_secret() {
    let provider = Mock::start(|_| Script::json(200, stub::chat())).await;
    let data = tempfile::tempdir().unwrap();
    let gateway = Gateway::with(Settings {
        arguments: &["--data", data.path().to_str().unwrap()],
        ..Settings::default()
    })
    .await;
    let admin = gateway.admin.address.to_string();
    let file = gateway.file();
    let cli = async |command: &str| {
        let variables = [("TOLLGATE_ADMIN", &*admin), ("ACME_KEY", "sk-from-variable")];
        let (code, output) = Process::run(&command.split(' ').collect::<Vec<_>>(), &variables).await;
        assert!(code == 0 && !output.contains("sk-"), "{command}: {output}");
        output
    };
    for (written, sent, shown) in
        [("sk-literal", "sk-literal", "REDACTED"), ("${ACME_KEY}", "sk-from-variable", "${ACME_KEY}")]
    {
        let spec = format!("{{url: 'http://{}/api/v2', apiKey: '{written}'}}", provider.address);
        std::fs::write(
            &file,
            format!("{ROUTE}---\nkind: AIServiceBackend\nmetadata: {{name: acme}}\nspec: {spec}\n"),
        )
        .unwrap();
        cli(&format!("validate -f {}", file.display())).await;
        cli(&format!("apply -f {}", file.display())).await;
        gateway.send(&TestRequest::chat("m")).await.expect(200);
        let request = provider.take_requests().pop().unwrap();
        assert_eq!(request.uri().path(), "/api/v2/chat/completions");
        assert_eq!(request.headers()["authorization"], format!("Bearer {sent}"));
        let yaml = cli("get aiservicebackend acme -o yaml").await;
        assert!(yaml.contains(shown) && yaml.contains("/api/v2"), "{yaml}");
        cli("audit").await;
        assert!(contains(data.path(), "AIServiceBackend") && !contains(data.path(), sent));
    }
    cli(&format!("delete -f {}", file.display())).await;
    gateway.send(&TestRequest::chat("m")).await.expect(404);
}
