//! TLS with real programs: curl with client certificates, and nginx in front of both ports.

use std::path::Path;
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;
use tollgate_harness::gateway::Settings;
use tollgate_harness::skip::skip;
use tollgate_harness::tls::{Authority, Identity, indented};
use tollgate_harness::{Gateway, Process, TestRequest, ports, until};

use super::{consumer, provider, routes};

const CHAT: [&str; 4] = [
    "-H",
    "content-type: application/json",
    "-d",
    r#"{"model": "gpt", "messages": [{"role": "user", "content": "Hi"}]}"#,
];

fn lacks(program: &str, flag: &str) -> bool {
    let is_missing = Command::new(program).arg(flag).output().is_err();
    if is_missing {
        skip(&format!("{program} is not installed"), program);
    }
    is_missing
}

fn save(directory: &Path, name: &str, Identity { certificate, key }: &Identity) {
    std::fs::write(directory.join(format!("{name}.crt")), certificate).unwrap();
    std::fs::write(directory.join(format!("{name}.key")), key).unwrap();
}

/// A directory with `ca.crt`, and with `server.crt` and `server.key` for `localhost`.
fn directory(authority: &Authority) -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("ca.crt"), authority.pem()).unwrap();
    save(directory.path(), "server", &authority.sign(&["localhost"]));
    directory
}

/// Returns the status, which is 0 without a response, and the body.
async fn curl(directory: &Path, url: &str, arguments: &[&str]) -> (u16, String) {
    let mut command = Command::new("curl");
    command
        .current_dir(directory)
        .args(["-4sS", "--noproxy", "*", "--cacert", "ca.crt", "-w", "%{http_code}", url])
        .args(arguments);
    let output = tokio::task::spawn_blocking(move || command.output().unwrap()).await.unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    let (body, status) = text.split_at(text.len() - 3);
    (status.parse().unwrap(), body.to_owned() + &String::from_utf8_lossy(&output.stderr))
}

#[tokio::test]
async fn a_client_certificate_is_a_consumer() {
    if lacks("curl", "--version") {
        return;
    }
    let provider = provider().await;
    let authority = Authority::new();
    let directory = directory(&authority);
    let server = authority.sign(&["localhost"]);
    save(directory.path(), "app", &authority.sign(&["app.example.com"]));
    save(directory.path(), "other", &authority.sign(&["other.example.com"]));
    save(directory.path(), "forged", &Authority::new().sign(&["app.example.com"]));
    let rest = format!(
        "---\nkind: Secret\ntype: kubernetes.io/tls\nmetadata: {{name: server}}\nstringData:\n  tls.crt: |\n{}  tls.key: |\n{}\
         ---\nkind: ConfigMap\nmetadata: {{name: ca}}\ndata:\n  ca.crt: |\n{}\
         ---\nkind: Consumer\nmetadata: {{name: app}}\nspec: {{certificate: {{gateway: tollgate, name: app.example.com}}}}\n{}",
        indented(&server.certificate),
        indented(&server.key),
        indented(&authority.pem()),
        consumer("keyed", ""),
    );
    let references = "caCertificateRefs: [{group: '', kind: ConfigMap, name: ca}]";
    let policy = |mode: &str| {
        format!(
            "---\nkind: ClientTrafficPolicy\nmetadata: {{name: one}}\nspec:\n  targetRefs: [{{group: gateway.networking.k8s.io, kind: Gateway, name: tollgate}}]\n  \
             tls: {{clientValidation: {{{references}, mode: {mode}}}}}\n"
        )
    };
    let frontend = |mode: &str| {
        format!("  tls: {{frontend: {{default: {{validation: {{{references}, mode: {mode}}}}}}}}}\n")
    };
    // The statuses of: app, other, other with a key, forged, and only a key.
    for (setting, want) in [
        (frontend("AllowValidOnly"), [200, 401, 200, 0, 0]),
        (frontend("AllowInsecureFallback"), [200, 401, 200, 401, 200]),
        (policy("RequireAndVerify"), [200, 401, 200, 0, 0]),
        (policy("VerifyIfGiven"), [200, 401, 200, 0, 200]),
    ] {
        let listener =
            "[{name: https, protocol: HTTPS, port: 1975, tls: {certificateRefs: [{name: server}]}}]\n"
                .to_owned();
        let manifest =
            routes(&provider).replace("[{name: http, protocol: HTTP, port: 1975}]\n", &(listener + &setting));
        let gateway = Gateway::start(&(manifest + &rest)).await;
        let url = format!("https://localhost:{}/v1/chat/completions", gateway.client.address.port());
        let key = "-Hauthorization: Bearer sk-keyed";
        let clients: [&[&str]; 5] = [
            &["--cert", "app.crt", "--key", "app.key"],
            &["--cert", "other.crt", "--key", "other.key"],
            &["--cert", "other.crt", "--key", "other.key", key],
            &["--cert", "forged.crt", "--key", "forged.key"],
            &[key],
        ];
        for (client, want) in clients.into_iter().zip(want) {
            let (status, body) = curl(directory.path(), &url, &[&CHAT, client].concat()).await;
            assert_eq!(status, want, "{setting}{client:?}: {body}\n{}", gateway.process.output());
        }
        gateway.logged_where(|line| line["consumer"] == "default/app").await;
        let in_the_clear = gateway.client.try_send(&super::signed("keyed", TestRequest::chat("gpt"))).await;
        assert!(want[4] == 200 || in_the_clear.is_none_or(|response| response.status >= 400), "{setting}");
    }
}

async fn start_with_admin_tls(manifest: &str, directory: &Path, more: &[&str]) -> Gateway {
    let [certificate, key] =
        ["server.crt", "server.key"].map(|name| directory.join(name).display().to_string());
    let arguments = [&["--admin-tls-cert", &certificate, "--admin-tls-key", &key], more].concat();
    Gateway::with(Settings {
        manifest,
        arguments: &arguments,
        variables: &[("TOLLGATE_ADMIN_TOKEN", "secret")],
    })
    .await
}

#[tokio::test]
async fn commands_name_the_cause_of_a_tls_failure() {
    let provider = provider().await;
    let own = directory(&Authority::new());
    let other = directory(&Authority::new());
    let gateway = start_with_admin_tls(&routes(&provider), own.path(), &[]).await;
    let with_tls = gateway.admin.address.port();
    let without_tls = gateway.client.address.port();
    #[rustfmt::skip]
    let rows = [
        (with_tls,    other.path().join("ca.crt"),   "--admin-ca names its CA"),
        (with_tls,    own.path().join("server.key"), "server.key: expected a certificate"),
        (without_tls, own.path().join("ca.crt"),     "use http://"),
    ];
    for (port, authority, advice) in rows {
        let url = format!("https://localhost:{port}");
        let arguments = ["status", "--admin", &url, "--admin-ca", authority.to_str().unwrap()];
        let (code, output) = Process::run(&arguments, &[]).await;
        assert!(code == 1 && output.contains(advice), "{output}");
    }
}

#[tokio::test]
async fn the_admin_port_has_tls_and_reloads_its_certificate() {
    let provider = provider().await;
    let first = directory(&Authority::new());
    let second = directory(&Authority::new());
    let gateway = start_with_admin_tls(&routes(&provider), first.path(), &[]).await;
    let url = format!("https://localhost:{}", gateway.admin.address.port());
    let trusts = async |directory: &TempDir| {
        let authority = directory.path().join("ca.crt").display().to_string();
        Process::run(
            &["status", "--admin", &url, "--admin-ca", &authority],
            &[("TOLLGATE_ADMIN_TOKEN", "secret")],
        )
        .await
        .0 == 0
    };
    assert_eq!([trusts(&first).await, trusts(&second).await], [true, false]);
    let in_the_clear =
        gateway.admin.send(&TestRequest::get("/v1/status").header("authorization", "Bearer secret")).await;
    assert!(in_the_clear.expect(400).text().contains("https://"));
    gateway.admin.send(&TestRequest::get("/healthz")).await.expect(200);

    let renew = |name| std::fs::copy(second.path().join(name), first.path().join(name)).unwrap();
    renew("server.crt");
    until("the warning about half a renewal", async || {
        assert!(trusts(&first).await);
        gateway.process.output().contains("keeps its previous certificate").then_some(())
    })
    .await;
    renew("server.key");
    until("the new certificate", async || trusts(&second).await.then_some(())).await;
}

/// Stops nginx on drop.
struct Nginx(Child);

impl Drop for Nginx {
    fn drop(&mut self) {
        let _it_may_have_ended = (self.0.kill(), self.0.wait());
    }
}

#[tokio::test]
async fn both_ports_work_behind_nginx_with_a_prefix_and_tls() {
    if lacks("curl", "--version") || lacks("nginx", "-v") {
        return;
    }
    let provider = provider().await;
    let directory = directory(&Authority::new());
    let manifest = routes(&provider) + &consumer("app", "limitedTo: {addresses: [127.0.0.7]}");
    let flags = ["--path-prefix", "/ai", "--admin-path-prefix", "/console", "--trusted-proxy", "127.0.0.1"];
    let gateway = start_with_admin_tls(&manifest, directory.path(), &flags).await;
    let port = ports::reserve();
    let client = gateway.client.address;
    let admin = gateway.admin.address;
    let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .map(|name| format!("{name}_temp_path .;"))
        .concat();
    let manual = include_str!("../../../../deploy/docs/security.md");
    let locations = manual.split("```").find_map(|block| block.strip_prefix("nginx\n")).unwrap();
    let locations = locations
        .replace("tollgate:1975", &client.to_string())
        .replace("http://tollgate:1064", &format!("https://{admin}"));
    let configuration = format!(
        "daemon off; master_process off; pid pid; error_log stderr; events {{}}
        http {{ access_log off; {temporary} server {{
            listen 127.0.0.1:{port} ssl; ssl_certificate server.crt; ssl_certificate_key server.key;
            proxy_ssl_verify on; proxy_ssl_name localhost; proxy_ssl_trusted_certificate ca.crt;
            {locations}
        }} }}"
    );
    std::fs::write(directory.path().join("nginx.conf"), configuration).unwrap();
    let mut command = Command::new("nginx");
    let _nginx = Nginx(
        command
            .arg("-p")
            .arg(directory.path())
            .args(["-c", "nginx.conf", "-e", "stderr"])
            .stdin(Stdio::null())
            .spawn()
            .unwrap(),
    );
    let url = format!("https://localhost:{port}");
    let directory = directory.path();
    until("nginx", async || (curl(directory, &format!("{url}/ai/readyz"), &[]).await.0 == 200).then_some(()))
        .await;

    for (source, status) in [("127.0.0.7", 200), ("127.0.0.8", 403)] {
        let headers =
            ["--interface", source, "-Hauthorization: Bearer sk-app", "-Hx-forwarded-for: 127.0.0.7"];
        let response =
            curl(directory, &format!("{url}/ai/v1/chat/completions"), &[CHAT, headers].concat()).await;
        assert_eq!(response.0, status, "{source}: {}", response.1);
    }
    let (status, page) = curl(directory, &format!("{url}/console/"), &["-Haccept: text/html"]).await;
    assert!(status == 200 && page.contains("<title>"), "{page}");
    let authority = directory.join("ca.crt").display().to_string();
    let variables = [("TOLLGATE_ADMIN_TOKEN", "secret"), ("TOLLGATE_ADMIN_CA", &authority)];
    let (code, output) =
        Process::run(&["key", "list", "--admin", &format!("{url}/console")], &variables).await;
    assert!(code == 0 && output.contains("app"), "{output}");
}
