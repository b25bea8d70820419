//! Runs a real kube-apiserver and etcd as child processes, with the CRDs from `tollgate crds` installed, and wraps
//! kubectl.

use std::ffi::OsStr;
use std::fmt::Write as _;
use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD as BASE64;
use kube::config::{KubeConfigOptions, Kubeconfig};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::programs::{from_conda_forge, on_path};
use super::{Client, Process, TestRequest, ports, until};

/// The environment variable, as in controller-runtime's envtest, for a directory with kube-apiserver, etcd and kubectl.
const ASSETS_VARIABLE: &str = "KUBEBUILDER_ASSETS";
/// The conda-forge packages to install if a program is neither named by a variable nor on `PATH`.
const PACKAGES: [&str; 3] = ["kubernetes-server=1.34.3", "kubernetes-client=1.34.3", "etcd=3.4.16"];
/// envtest's variables for individual programs.
const PROGRAM_VARIABLES: [(&str, &str); 3] = [
    ("kube-apiserver", "TEST_ASSET_KUBE_APISERVER"),
    ("etcd", "TEST_ASSET_ETCD"),
    ("kubectl", "TEST_ASSET_KUBECTL"),
];
/// The requirements to print when a test is skipped.
pub const NEEDS: &str = "kube-apiserver, etcd and kubectl on PATH or in KUBEBUILDER_ASSETS, or micromamba";
/// Third-party CRDs, which `tollgate crds` does not print.
const THIRD_PARTY_CRDS: &str = include_str!("kubernetes_kinds.yaml");
const TOKEN: &str = "a-token-of-the-tests";
/// The token of the user `little`, who has restricted permissions.
const RESTRICTED_TOKEN: &str = "another-token-of-the-tests";
/// That user's role, which has no access to Secrets, Services or Pods.
const RESTRICTED_ROLE: &str = "\
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: little}
rules:
- apiGroups: [aigateway.envoyproxy.io, tollgate.dev, gateway.networking.k8s.io, gateway.envoyproxy.io]
  resources: ['*']
  verbs: ['*']
- {apiGroups: [''], resources: [configmaps], verbs: ['*']}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: little}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: little}
subjects: [{apiGroup: rbac.authorization.k8s.io, kind: User, name: little}]
";

/// The paths of the programs.
struct Programs {
    server: PathBuf,
    etcd: PathBuf,
    kubectl: PathBuf,
}

/// A running API server and etcd, which are killed when dropped.
pub struct Kubernetes {
    programs: Programs,
    directory: TempDir,
    /// The etcd process.
    database: Child,
    /// An HTTP client for etcd's JSON API.
    etcd: Client,
    /// The API server's port.
    port: u16,
    /// The kube-apiserver process, or `None` while it is paused.
    server: Option<Child>,
}

impl Programs {
    /// Finds or installs the programs. An error names the missing one and is a reason to skip the test. Panics if a
    /// variable has a wrong path.
    fn find() -> Result<Self, String> {
        let [server, etcd, kubectl] =
            PROGRAM_VARIABLES.map(|(program, variable)| find_program(program, variable));
        Ok(Self { server: server?, etcd: etcd?, kubectl: kubectl? })
    }
}

/// Takes a program from its own variable, or else from the assets directory, `PATH` or conda-forge.
fn find_program(program: &str, variable: &str) -> Result<PathBuf, String> {
    if let Some(path) = path_in(variable) {
        return Ok(expect_executable(path, variable));
    }
    if let Some(directory) = path_in(ASSETS_VARIABLE) {
        return Ok(expect_executable(directory.join(program), ASSETS_VARIABLE));
    }
    on_path(program).or_else(|missing| {
        let installed = from_conda_forge("kubernetes", &PACKAGES);
        installed.map(|directory| directory.join(program)).map_err(|error| format!("{missing}; {error}"))
    })
}

/// The path in an environment variable, unless the variable is unset or empty.
fn path_in(variable: &str) -> Option<PathBuf> {
    std::env::var_os(variable).filter(|path| !path.is_empty()).map(PathBuf::from)
}

fn expect_executable(path: PathBuf, variable: &str) -> PathBuf {
    let is_program = path.is_file() && rustix::fs::access(&path, rustix::fs::Access::EXEC_OK).is_ok();
    assert!(is_program, "{variable}: {} is not an executable file", path.display());
    path
}

impl Kubernetes {
    /// Starts etcd and the API server, and installs the CRDs. An error is a reason to skip the test.
    pub async fn start() -> Result<Self, String> {
        let programs = Programs::find()?;
        let directory = tempfile::tempdir().unwrap();
        // etcd needs a port for clients and one for peers. The third is the API server's.
        let [clients, peers, port] = [(); 3].map(|()| ports::reserve());
        let url = |port: u16| format!("http://127.0.0.1:{port}");
        let clients = url(clients);
        let peers = url(peers);
        let data = directory.path().join("etcd");
        let etcd = Command::new(&programs.etcd)
            .args(["--data-dir".as_ref(), data.as_os_str()])
            .args(["--listen-client-urls", &clients, "--advertise-client-urls", &clients])
            .args(["--listen-peer-urls", &peers, "--initial-advertise-peer-urls", &peers])
            .args(["--initial-cluster", &format!("default={peers}"), "--unsafe-no-fsync"])
            .args(["--log-level", "error"])
            .stderr(log(directory.path(), "etcd.log"))
            .spawn()
            .unwrap();
        // Each line of a static token file has the token, the user's name, its ID, and optionally its groups.
        let tokens = format!("{TOKEN},admin,1,\"system:masters\"\n{RESTRICTED_TOKEN},little,2\n");
        fs::write(directory.path().join("tokens"), tokens).unwrap();
        let identity = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        fs::write(directory.path().join("server.crt"), identity.cert.pem()).unwrap();
        fs::write(directory.path().join("server.key"), identity.signing_key.serialize_pem()).unwrap();
        let mut kubernetes =
            Self { programs, directory, database: etcd, etcd: Client::new(&clients), port, server: None };
        kubernetes.resume().await;
        kubernetes.install().await;
        Ok(kubernetes)
    }

    /// The path of the admin kubeconfig.
    pub fn kubeconfig(&self) -> String {
        self.path("kubeconfig").to_str().unwrap().to_owned()
    }

    /// Writes an admin kubeconfig whose context has this name and default namespace, and returns its path.
    pub fn named_kubeconfig(&self, context: &str, namespace: &str) -> String {
        let text =
            fs::read_to_string(self.path("kubeconfig")).unwrap().replace("\"test\"", &format!("{context:?}"));
        let mut config: Value = serde_json::from_str(&text).unwrap();
        config["contexts"][0]["context"]["namespace"] = namespace.into();
        let path = self.path(&format!("{context}-{namespace}"));
        fs::write(&path, config.to_string()).unwrap();
        path.to_str().unwrap().to_owned()
    }

    /// The path of kubectl.
    pub fn kubectl_path(&self) -> &Path {
        &self.programs.kubectl
    }

    /// The path of a kubeconfig for a user who cannot read Secrets.
    pub fn kubeconfig_without_secrets(&self) -> String {
        self.apply(RESTRICTED_ROLE);
        let all = fs::read_to_string(self.path("kubeconfig")).unwrap();
        fs::write(self.path("little"), all.replace(TOKEN, RESTRICTED_TOKEN)).unwrap();
        self.path("little").to_str().unwrap().to_owned()
    }

    /// Kills the API server and leaves etcd running.
    pub fn pause(&mut self) {
        kill(&mut self.server.take().unwrap());
    }

    /// Restarts the API server with empty storage, at the same address and with the CRDs installed.
    pub async fn rebuild(&mut self) {
        self.pause();
        // `0` is the character after `/`, so this range covers every key that starts with `/`.
        self.etcd_request(
            "deleterange",
            &json!({"key": BASE64.encode("/"), "range_end": BASE64.encode("0")}),
        )
        .await;
        self.resume().await;
        self.install().await;
    }

    /// Starts the API server and waits until it is ready.
    pub async fn resume(&mut self) {
        let etcd = format!("http://{}", self.etcd.address);
        let server = Command::new(&self.programs.server)
            .args(["--etcd-servers", &etcd, "--bind-address", "127.0.0.1"])
            .args(["--secure-port", &self.port.to_string()])
            .args(["--tls-cert-file", "server.crt", "--tls-private-key-file", "server.key"])
            .args(["--token-auth-file", "tokens", "--authorization-mode", "RBAC"])
            .args(["--service-account-issuer", "https://kubernetes.default.svc"])
            .args(["--service-account-key-file", "server.crt"])
            .args(["--service-account-signing-key-file", "server.key"])
            .args(["--service-cluster-ip-range", "127.96.0.0/24"])
            .args(["--advertise-address", "127.0.0.1", "--endpoint-reconciler-type", "none"])
            // There is no controller manager to create the service accounts of Pods.
            .args(["--disable-admission-plugins", "ServiceAccount"])
            // These settings greatly reduce the server's CPU use.
            .args(["--enable-priority-and-fairness=false", "--profiling=false"])
            .env("GOGC", "400")
            .current_dir(self.directory.path())
            .stdout(Stdio::null())
            .stderr(log(self.directory.path(), "server.log"))
            .spawn()
            .unwrap();
        self.server = Some(server);
        let config = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": {
                "server": format!("https://127.0.0.1:{}", self.port),
                "certificate-authority": self.path("server.crt"),
            }}],
            "users": [{"name": "test", "user": {"token": TOKEN}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        });
        fs::write(self.path("kubeconfig"), config.to_string()).unwrap();
        // Polling with kubectl would use more CPU time than starting the server does.
        let client = self.client().await;
        crate::until_within(Duration::from_mins(5), "an API server", async || {
            let exit = self.server.as_mut().unwrap().try_wait().unwrap();
            assert!(
                exit.is_none(),
                "kube-apiserver exited: {}",
                fs::read_to_string(self.path("server.log")).unwrap()
            );
            tokio::time::sleep(Duration::from_millis(100)).await;
            client.request_text(http::Request::get("/readyz").body(Vec::new()).unwrap()).await.ok()
        })
        .await;
        until("the default namespace", async || self.try_kubectl(&["get", "namespace", "default"], "").ok())
            .await;
    }

    async fn install(&self) {
        let (code, ours) = Process::run(&["crds"], &[]).await;
        assert_eq!(code, 0, "{ours}");
        // Third-party CRDs come first, because Tollgate's resources refer to them.
        self.kubectl(&["apply", "--server-side", "-f", "-"], THIRD_PARTY_CRDS);
        let text = self.kubectl(&["apply", "--server-side", "-f", "-"], &ours);
        assert!(!text.contains("Warning"), "{text}");
        self.wait_for_crds().await;
    }

    /// Waits until all CRDs are established. `kubectl wait` would fail on a CRD that has no conditions yet.
    pub async fn wait_for_crds(&self) {
        let statuses =
            r#"jsonpath={range .items[*]}{.status.conditions[?(@.type=="Established")].status},{end}"#;
        until("the CRDs to be established", async || {
            let statuses = self.try_kubectl(&["get", "crd", "-o", statuses], "").ok()?;
            statuses.split_terminator(',').all(|status| status == "True").then_some(())
        })
        .await;
    }

    /// Runs kubectl and returns its output. Panics if it fails.
    pub fn kubectl(&self, arguments: &[&str], input: &str) -> String {
        self.try_kubectl(arguments, input).unwrap_or_else(|text| panic!("kubectl {arguments:?}: {text}"))
    }

    /// A client for concurrent requests, which kubectl cannot make.
    pub async fn client(&self) -> kube::Client {
        let _may_be_installed_already = crate::tls::provider().install_default();
        let read = Kubeconfig::read_from(self.path("kubeconfig")).unwrap();
        let config = kube::Config::from_custom_kubeconfig(read, &KubeConfigOptions::default()).await.unwrap();
        kube::Client::try_from(config).unwrap()
    }

    /// Applies a manifest with `kubectl apply`.
    pub fn apply(&self, manifest: &str) {
        self.kubectl(&["apply", "-f", "-"], manifest);
    }

    /// Gets the current state of an object.
    pub fn object(&self, kind: &str, name: &str) -> Value {
        serde_json::from_str(&self.kubectl(&["get", kind, name, "-o", "json"], "")).unwrap()
    }

    /// Waits until the object's latest generation has a condition with this type and status, and returns the condition.
    pub async fn condition(&self, (kind, name): (&str, &str), expected: (&str, &str)) -> Value {
        let (expected_type, expected_status) = expected;
        until(&format!("{kind} {name} to be {expected:?}"), async || {
            let object = self.object(kind, name);
            let mut conditions = object["status"]["conditions"].as_array()?.iter();
            let found =
                conditions.find(|item| item["type"] == expected_type && item["status"] == expected_status)?;
            let is_new = found["observedGeneration"] == object["metadata"]["generation"];
            is_new.then(|| found.clone())
        })
        .await
    }

    /// Deletes an object directly in etcd, bypassing the API server, and compacts etcd's history. A watch that resumes
    /// afterwards cannot replay the deletion, and must list the objects again.
    pub async fn delete_and_compact(&self, path: &str) {
        // List all keys, to find the one that ends in `path`.
        let all = json!({"key": BASE64.encode("/"), "range_end": BASE64.encode("0"), "keys_only": true});
        let all = self.etcd_request("range", &all).await;
        let has_path = |key: &&str| BASE64.decode(key).unwrap().ends_with(path.as_bytes());
        let mut keys = all["kvs"].as_array().unwrap().iter().map(|item| item["key"].as_str().unwrap());
        let key = keys.find(has_path).unwrap_or_else(|| panic!("no {path} in {all}"));
        let deleted = self.etcd_request("deleterange", &json!({"key": key})).await;
        self.etcd_request("compaction", &json!({"revision": deleted["header"]["revision"]})).await;
    }

    /// Writes an object straight to etcd, so that the API server serves it without validating it.
    pub async fn store(&self, path: &str, object: &Value) {
        let [key, value] = [format!("/registry{path}"), object.to_string()].map(|text| BASE64.encode(text));
        self.etcd_request("put", &json!({"key": key, "value": value})).await;
    }

    /// Calls etcd's JSON API, in which keys are Base64. The range from `/` to `0` covers all of the API server's keys.
    async fn etcd_request(&self, operation: &str, body: &Value) -> Value {
        let request = TestRequest::post(&format!("/v3/kv/{operation}"), body.to_string());
        self.etcd.send(&request).await.expect(200).json()
    }

    /// Runs kubectl. Both `Ok` and `Err` contain its output.
    pub fn try_kubectl(&self, arguments: &[&str], input: &str) -> Result<String, String> {
        let mut kubectl = Command::new(&self.programs.kubectl)
            .args(["--kubeconfig".as_ref(), self.path("kubeconfig").as_os_str()])
            .args(["--cache-dir".as_ref(), self.path("cache").as_os_str()])
            .args(arguments.iter().map(OsStr::new))
            .env("GOGC", "off") // A short run is faster without garbage collection.
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        kubectl.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
        let output = kubectl.wait_with_output().unwrap();
        let mut text = String::from_utf8_lossy(&output.stdout).into_owned();
        write!(text, "{}", String::from_utf8_lossy(&output.stderr)).unwrap();
        if output.status.success() { Ok(text) } else { Err(text) }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }
}

impl Drop for Kubernetes {
    fn drop(&mut self) {
        self.server.iter_mut().for_each(kill);
        kill(&mut self.database);
    }
}

/// Creates an object. An error is the API server's reason for rejecting it.
pub async fn create(client: &kube::Client, path: &str, object: &Value) -> Result<(), String> {
    let request = http::Request::post(path).header("content-type", "application/json");
    let request = request.body(object.to_string().into_bytes()).unwrap();
    match client.request_text(request).await {
        Ok(_) => Ok(()),
        Err(kube::Error::Api(status)) => Err(status.message.clone()),
        Err(error) => panic!("{error}"),
    }
}

fn kill(child: &mut Child) {
    let _already_ended = child.kill();
    let _reaped = child.wait();
}

fn log(directory: &Path, name: &str) -> Stdio {
    fs::File::options().create(true).append(true).open(directory.join(name)).unwrap().into()
}
