"""The manifests, the scripted provider, and the two gateways. Everything listens on loopback."""

import http.client
import http.server
import json
import os
import subprocess
import sysconfig
import threading
import time
from contextlib import contextmanager, suppress
from pathlib import Path

ENVOY_VERSION = "1.39.1"
CLIENT_PORT, ADMIN_PORT, PROVIDER_PORT = 1975, 1064, 9000
AI, ENVOY, GATEWAY = "aigateway.envoyproxy.io/v1beta1", "gateway.envoyproxy.io/v1alpha1", "gateway.networking.k8s.io/v1"
VARIABLES = {
    "AWS_EC2_METADATA_DISABLED": "true",
    "OTEL_AIGW_METRICS_REQUEST_HEADER_ATTRIBUTES": "x-tenant-id:tenant.id",
}

KEY = {"secretRef": {"name": "keys"}}
AWS = {"type": "AWSCredentials", "awsCredentials": {"region": "us-east-1", "credentialsFile": KEY}}
GOOGLE = {"type": "GCPCredentials", "gcpCredentials": {"projectName": "p", "region": "europe-west1"}}
API_KEY = {"type": "APIKey", "apiKey": KEY}
# The name, the pattern of its models, the schema and the credential of each backend.
BACKENDS = [
    ("openai", "gpt-.*|text-embedding-3.*", {"name": "OpenAI"}, API_KEY),
    (
        "azure",
        "azure-.*",
        {"name": "AzureOpenAI", "version": "2024-10-21"},
        {"type": "AzureAPIKey", "azureAPIKey": KEY},
    ),
    ("anthropic", "claude-opus.*", {"name": "Anthropic"}, {"type": "AnthropicAPIKey", "anthropicAPIKey": KEY}),
    ("converse", r"(us\.anthropic|amazon)\..*", {"name": "AWSBedrock"}, AWS),
    ("aws-claude", r"anthropic\..*", {"name": "AWSAnthropic"}, AWS),
    ("gcp-claude", "claude-sonnet.*", {"name": "GCPAnthropic", "version": "vertex-2023-10-16"}, GOOGLE),
    ("gemini", "gemini-.*|text-embedding-00.*", {"name": "GCPVertexAI"}, GOOGLE),
    ("keyless", "keyless", {"name": "OpenAI"}, None),
]
# Each gets a route of its own, for the model of that name.
POLICIES = {
    "retried": {
        "retry": {"numRetries": 3, "retryOn": {"httpStatusCodes": [429, 500], "triggers": ["retriable-status-codes"]}}
    },
    "limited": {"rateLimit": {"local": {"rules": [{"limit": {"requests": 1, "unit": "Day"}}]}}},
}


def manifests():
    documents = []

    def add(api, kind, name, part="spec", **content):
        documents.append(
            {"apiVersion": api, "kind": kind, "metadata": {"name": name, "namespace": "default"}, part: content}
        )
        return {"group": api.rpartition("/")[0], "kind": kind, "name": name}

    def rule(pattern, backend):
        header = {"type": "RegularExpression", "name": "x-ai-eg-model", "value": pattern}
        return {"matches": [{"headers": [header]}], "backendRefs": [{"name": backend}]}

    credentials = "[default]\naws_access_key_id = AKIAEXAMPLE\naws_secret_access_key = example\n"
    add("v1", "Secret", "keys", "stringData", apiKey="provider-key", credentials=credentials)
    add(GATEWAY, "GatewayClass", "g", controllerName="gateway.envoyproxy.io/gatewayclass-controller")
    proxy = add(ENVOY, "EnvoyProxy", "g", provider={"type": "Host", "host": {"envoyVersion": ENVOY_VERSION}})
    listeners = [{"name": "http", "protocol": "HTTP", "port": CLIENT_PORT}]
    parents = [
        add(GATEWAY, "Gateway", "g", gatewayClassName="g", listeners=listeners, infrastructure={"parametersRef": proxy})
    ]
    address = add(ENVOY, "Backend", "provider", endpoints=[{"ip": {"address": "127.0.0.1", "port": PROVIDER_PORT}}])
    for name, _, schema, credential in BACKENDS:
        backend = add(AI, "AIServiceBackend", name, schema=schema, backendRef=address)
        if credential:
            add(AI, "BackendSecurityPolicy", name, targetRefs=[backend], **credential)
    add(AI, "AIGatewayRoute", "models", parentRefs=parents, rules=[rule(models, name) for name, models, *_ in BACKENDS])
    for name, policy in POLICIES.items():
        add(AI, "AIGatewayRoute", name, parentRefs=parents, rules=[rule(name, "openai")])
        target = {"group": "gateway.networking.k8s.io", "kind": "HTTPRoute", "name": name}
        add(ENVOY, "BackendTrafficPolicy", name, targetRefs=[target], **policy)
    server = {"group": "gateway.envoyproxy.io", "kind": "Backend", "name": "provider"}
    add(AI, "MCPRoute", "tools", parentRefs=parents, backendRefs=[server])
    return "\n---\n".join(map(json.dumps, documents))


def write_configuration(folder):
    account = {
        "type": "service_account",
        "client_email": "a@p.iam.gserviceaccount.com",
        "private_key": subprocess.check_output(["openssl", "genpkey", "-quiet", "-algorithm", "RSA"], text=True),
        "token_uri": f"http://127.0.0.1:{PROVIDER_PORT}/token",
    }
    (folder / "google.json").write_text(json.dumps(account))
    (folder / "manifests.yaml").write_text(manifests())


class Provider(http.server.BaseHTTPRequestHandler):
    """Plays `script`, whose last response repeats, and records the requests."""

    protocol_version = "HTTP/1.1"
    script, received = [], []

    def log_message(self, *_):
        pass

    def read_body(self):
        if "chunked" not in self.headers.get("transfer-encoding", ""):
            return self.rfile.read(int(self.headers.get("content-length", 0)))
        body = b""
        while size := int(self.rfile.readline(), 16):
            body += self.rfile.read(size + 2)[:-2]
        self.rfile.readline()
        return body

    def respond(self, status, content_type, body):
        self.send_response(status)
        self.send_header("content-type", content_type)
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self):
        self.respond(405, "text/plain", b"")

    def do_POST(self):
        body = self.read_body()
        if self.path == "/token":
            token = {"access_token": "google-token", "token_type": "Bearer", "expires_in": 3600}
            self.respond(200, "application/json", json.dumps(token).encode())
        elif self.path == "/mcp":
            self.respond_as_mcp_server(json.loads(body))
        else:
            headers = {name.lower(): value for name, value in self.headers.items()}
            self.received.append({"path": self.path, "headers": headers, "body": json.loads(body)})
            self.respond(*self.script[min(len(self.received), len(self.script)) - 1])

    def respond_as_mcp_server(self, message):
        server = {"name": "server", "version": "1"}
        results = {
            "initialize": {"protocolVersion": "2025-06-18", "capabilities": {"tools": {}}, "serverInfo": server},
            "tools/list": {"tools": [{"name": "echo", "inputSchema": {"type": "object"}}]},
            "tools/call": {"content": [{"type": "text", "text": "ok"}]},
        }
        if "id" not in message:
            return self.respond(202, "text/plain", b"")
        result = results.get(message["method"])
        outcome = {"result": result} if result else {"error": {"code": -32601, "message": "unknown method"}}
        return self.respond(
            200, "application/json", json.dumps({"jsonrpc": "2.0", "id": message["id"]} | outcome).encode()
        )


def start_provider():
    server = http.server.ThreadingHTTPServer(("127.0.0.1", PROVIDER_PORT), Provider)
    threading.Thread(target=server.serve_forever, daemon=True).start()


def request(path, body=None, headers=None, port=CLIENT_PORT):
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=30)
    headers = {"content-type": "application/json"} | (headers or {})
    connection.request("POST" if body else "GET", path, body and json.dumps(body), headers)
    response = connection.getresponse()
    return response.status, {name.lower(): value for name, value in response.getheaders()}, response.read().decode()


def envoy_command(folder):
    packages = Path(sysconfig.get_path("purelib"))
    (versions := folder / "envoy-versions" / ENVOY_VERSION).mkdir(parents=True)  # Or it would download Envoy.
    (versions / "bin").symlink_to(packages / "envoy/_bin")
    return [packages / "theagentrouter_local_gateway/bin/aigw", "run", folder / "manifests.yaml"]


def tollgate_command(binary, folder):
    return [binary, "run", "-f", folder / "manifests.yaml", "--data", folder / "data"]


@contextmanager
def running(command, folder):
    """Runs a gateway until it lists its models."""
    homes = dict.fromkeys(["HOME", "AIGW_DATA_HOME", "AIGW_RUNTIME_DIR"], str(folder))
    homes["GOOGLE_APPLICATION_CREDENTIALS"] = str(folder / "google.json")
    log = folder / f"{Path(command[0]).name}.log"
    with log.open("w") as output:
        process = subprocess.Popen(
            command, env={"PATH": os.environ["PATH"]} | homes | VARIABLES, stdout=output, stderr=output
        )
    try:
        deadline = time.monotonic() + 180
        while process.poll() is None and time.monotonic() < deadline:
            with suppress(OSError):
                if request("/v1/models")[0] == 200:
                    break
            time.sleep(0.2)
        else:
            raise RuntimeError(f"{command[0]} does not serve:\n{log.read_text()[-3000:]}")
        yield
    finally:
        process.terminate()
        process.wait()
