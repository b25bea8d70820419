"""Runs one processor behind Envoy and behind Tollgate.

For models, Envoy AI Gateway gets the same manifests as Tollgate. It serves no HTTPRoutes, so for those, Envoy runs
alone, with the configuration that Envoy Gateway would give it.

The processor, the backend and the client must see the same things. Then the manual's example runs behind Tollgate.
"""

import http.server
import json
import os
import re
import socket
import subprocess
import sys
import sysconfig
import tempfile
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import processor
import stage

type Observed = dict[str, Any]

PAGE = Path(__file__).parents[4] / "deploy/docs/routes.md"
EXAMPLE_PORT = 50051
HEADERS = {"x-set": "old", "x-appended": "old", "x-removed": "old"}
# The headers that are compared. Each gateway adds others of its own, such as a request ID.
COMPARED = re.compile(r":.*|content-type|x-(case|set|appended|removed|new|why|lane|rule|envoy-new|ai-eg-model)")
CHAT = {"model": "auto", "messages": [{"role": "user", "content": "Hi"}]}
ANSWER = {
    "id": "1",
    "object": "chat.completion",
    "model": "gpt-picked",
    "choices": [{"index": 0, "message": {"role": "assistant", "content": "Hello"}, "finish_reason": "stop"}],
    "usage": {"prompt_tokens": 1, "completion_tokens": 1, "total_tokens": 2},
}
TIMEOUT = "25s"
BUFFERED = {"request": {"body": "Buffered"}, "response": {"body": "Buffered"}}
# The settings of each HTTPRoute's processor. Only the case that times out gets a short timeout.
ROUTES: dict[str, dict[str, Any]] = {
    "closed": {"processingMode": BUFFERED},
    "open": {"processingMode": BUFFERED, "failOpen": True},
    "headers": {"processingMode": {"request": {}}},
    "response": {"processingMode": {"response": {}}},
    "override": {"processingMode": BUFFERED | {"allowModeOverride": True}},
    "hasty-closed": {"processingMode": BUFFERED, "messageTimeout": "3s"},
    "hasty-open": {"processingMode": BUFFERED, "messageTimeout": "3s", "failOpen": True},
}
MODEL_CASES = ["unchanged", "pick a model", "refuse the headers", "answer the body", "change the response", "fail"]


class Backend(stage.Provider):
    """Records any request, and answers like a chat model."""

    def do_POST(self) -> None:
        body = self.read_body().decode()
        headers = {name.lower(): ",".join(self.headers.get_all(name)) for name in self.headers}
        self.received.append({"method": self.command, "path": self.path, "headers": headers, "body": body})
        self.respond(200, "application/json", json.dumps(ANSWER).encode())

    def do_GET(self) -> None:
        self.do_POST()


def manifests(kind: str) -> str:
    documents = []

    def add(api: str, kind: str, name: str, **spec: object) -> dict[str, str]:
        metadata = {"name": name, "namespace": "default"}
        documents.append({"apiVersion": api, "kind": kind, "metadata": metadata, "spec": spec})
        return {"group": api.rpartition("/")[0], "kind": kind, "name": name}

    def address(name: str, port: int) -> dict[str, str]:
        return add(stage.ENVOY, "Backend", name, endpoints=[{"ip": {"address": "127.0.0.1", "port": port}}])

    def policy(route: str, service: dict[str, str], settings: dict[str, Any]) -> None:
        target = {"group": "gateway.networking.k8s.io", "kind": "HTTPRoute", "name": route}
        ext_proc = {"backendRefs": [service], "messageTimeout": TIMEOUT} | settings
        add(stage.ENVOY, "EnvoyExtensionPolicy", route, targetRefs=[target], extProc=[ext_proc])

    def http_rule(route: str, name: str, headers: list[dict[str, str]]) -> dict[str, Any]:
        mark = {"type": "RequestHeaderModifier", "requestHeaderModifier": {"set": [{"name": "x-rule", "value": name}]}}
        match = {"path": {"type": "PathPrefix", "value": f"/{route}"}, "headers": headers}
        return {"matches": [match], "filters": [mark], "backendRefs": [backend]}

    def model_rule(model: str) -> dict[str, Any]:
        mark = {"set": [{"name": "x-rule", "value": model}]}
        match = {"headers": [{"type": "Exact", "name": "x-ai-eg-model", "value": model}]}
        return {"matches": [match], "backendRefs": [{"name": "openai", "headerMutation": mark}]}

    add(stage.GATEWAY, "GatewayClass", "g", controllerName="gateway.envoyproxy.io/gatewayclass-controller")
    host = {"type": "Host", "host": {"envoyVersion": stage.ENVOY_VERSION}}
    proxy = {"parametersRef": add(stage.ENVOY, "EnvoyProxy", "g", provider=host)}
    listeners = [{"name": "http", "protocol": "HTTP", "port": stage.CLIENT_PORT}]
    parents = [add(stage.GATEWAY, "Gateway", "g", gatewayClassName="g", listeners=listeners, infrastructure=proxy)]
    backend = address("backend", stage.PROVIDER_PORT)
    service = address("processor", processor.PORT)
    if kind == "HTTPRoute":
        for route, settings in ROUTES.items():
            rules = [http_rule(route, "first", []), http_rule(route, "second", [{"name": "x-lane", "value": "second"}])]
            add(stage.GATEWAY, kind, route, parentRefs=parents, rules=rules)
            policy(route, service, settings)
    else:
        add(stage.AI, "AIServiceBackend", "openai", schema={"name": "OpenAI"}, backendRef=backend)
        add(stage.AI, kind, "models", parentRefs=parents, rules=[model_rule("auto"), model_rule("gpt-picked")])
        policy("models", service, {"processingMode": BUFFERED})
    return "\n---\n".join(map(json.dumps, documents))


def bootstrap() -> dict[str, Any]:
    """`ROUTES` as Envoy's own configuration. See `internal/xds/translator/extproc.go` in Envoy Gateway."""

    def typed(name: str, **fields: object) -> dict[str, Any]:
        return {"@type": f"type.googleapis.com/envoy.{name}", **fields}

    def address(port: int) -> dict[str, Any]:
        return {"socket_address": {"address": "127.0.0.1", "port_value": port}}

    def cluster(name: str, port: int, **fields: object) -> dict[str, Any]:
        endpoints = [{"lb_endpoints": [{"endpoint": {"address": address(port)}}]}]
        return {"name": name, "load_assignment": {"cluster_name": name, "endpoints": endpoints}, **fields}

    filters = []
    routes = [{"match": {"path": "/v1/models"}, "direct_response": {"status": 200}}]  # `stage.running` waits for it.
    for name, settings in ROUTES.items():
        wanted = settings["processingMode"]
        mode = {}
        for direction in ["request", "response"]:
            mode[f"{direction}_header_mode"] = "SEND" if direction in wanted else "SKIP"
            mode[f"{direction}_body_mode"] = wanted.get(direction, {}).get("body", "None").upper()
        config = typed(
            "extensions.filters.http.ext_proc.v3.ExternalProcessor",
            grpc_service={"envoy_grpc": {"cluster_name": "processor"}},
            processing_mode=mode,
            message_timeout=settings.get("messageTimeout", TIMEOUT),
            failure_mode_allow=settings.get("failOpen", False),
            allow_mode_override=wanted.get("allowModeOverride", False),
        )
        filters.append({"name": name, "disabled": True, "typed_config": config})
        for rule, headers in [("second", [{"name": "x-lane", "string_match": {"exact": "second"}}]), ("first", [])]:
            route = {
                "match": {"path_separated_prefix": f"/{name}", "headers": headers},
                "route": {"cluster": "backend", "timeout": "60s"},
                "request_headers_to_add": [{"header": {"key": "x-rule", "value": rule}}],
                "typed_per_filter_config": {name: typed("config.route.v3.FilterConfig", config={})},
            }
            routes.append(route)
    manager = typed(
        "extensions.filters.network.http_connection_manager.v3.HttpConnectionManager",
        stat_prefix="http",
        route_config={"virtual_hosts": [{"name": "all", "domains": ["*"], "routes": routes}]},
        http_filters=[*filters, {"name": "router", "typed_config": typed("extensions.filters.http.router.v3.Router")}],
    )
    chains = [{"filters": [{"name": "http", "typed_config": manager}]}]
    clusters = [
        cluster("backend", stage.PROVIDER_PORT),
        cluster("processor", processor.PORT, http2_protocol_options={}),
    ]
    listeners = [{"address": address(stage.CLIENT_PORT), "filter_chains": chains}]
    return {"static_resources": {"listeners": listeners, "clusters": clusters}}


def envoy_command(kind: str, folder: Path) -> list[Any]:
    if kind == "AIGatewayRoute":
        return stage.envoy_command(folder)
    (folder / "envoy.json").write_text(json.dumps(bootstrap()))
    binary = Path(sysconfig.get_path("purelib")) / "envoy/_bin/envoy"
    return [binary, "-c", folder / "envoy.json", "--disable-hot-restart", "--concurrency", "1"]


def requests(kind: str) -> list[tuple[str, str, object]]:
    """The path, the case and the body of each request."""
    if kind == "AIGatewayRoute":
        return [("/v1/chat/completions", case, CHAT) for case in MODEL_CASES]
    quick = [case for case in processor.CASES if case not in ["time out", "pick a model"]]
    all_cases = [(f"/{route}?q=1", case, CHAT) for route in ["closed", "open"] for case in quick]
    return [
        *all_cases,
        ("/closed", "unchanged", None),
        ("/headers", "set, append and remove headers", CHAT),
        ("/headers", "replace the request", CHAT),
        ("/response", "unchanged", CHAT),
        ("/override", "skip the body", CHAT),
        ("/override", "stream the response", CHAT),
        ("/hasty-closed", "time out", CHAT),
        ("/hasty-open", "time out", CHAT),
    ]


def comparable(message: Observed) -> Observed:
    headers = {name: value for name, value in message.get("headers", {}).items() if COMPARED.fullmatch(name)}
    return message | {"headers": headers}


def joined(messages: list[Observed]) -> list[Observed]:
    """Joins the chunks of a streamed body, because each gateway may cut it elsewhere."""
    whole: list[Observed] = []
    for message in map(comparable, messages):
        if whole and whole[-1]["phase"] == message["phase"]:
            whole[-1] |= {"body": whole[-1]["body"] + message["body"], "end": message["end"]}
        else:
            whole.append(message)
    return whole


def observe(service: processor.Processor, path: str, case: str, body: object) -> Observed:
    service.streams.clear()
    Backend.received.clear()
    status, headers, text = stage.request(path, body, HEADERS | {"x-case": case})
    client = comparable({"status": status, "headers": headers, "body": text})
    return {
        "processor": [joined(stream) for stream in service.streams],
        "backend": [comparable(request) for request in Backend.received],
        # Each gateway words its own errors.
        "client": {"status": status} if status >= 500 else client,
    }


def observe_all(command: Callable[[str, Path], list[Any]], service: processor.Processor) -> dict[str, Observed]:
    observed = {}
    for kind in ["HTTPRoute", "AIGatewayRoute"]:
        with tempfile.TemporaryDirectory() as name:
            folder = Path(name)
            (folder / "manifests.yaml").write_text(manifests(kind))
            with stage.running(command(kind, folder), folder):
                for path, case, body in requests(kind):
                    observed[f"{path}: {case}"] = observe(service, path, case, body)
    return observed


def check_example(binary: str, folder: Path) -> None:
    """Runs the processor and the manifests of the manual."""
    section = PAGE.read_text().split("## Choose the model with your own code")[1].split("\n## ")[0]
    blocks = dict(re.findall(r"```(python|yaml)\n(.*?)```", section, re.S))
    url = f"http://127.0.0.1:{stage.PROVIDER_PORT}/v1"
    backend = {"kind": "AIServiceBackend", "metadata": {"name": "openai"}, "spec": {"url": url, "apiKey": "k"}}
    rules = [{"models": ["gpt-*"], "backendRefs": [{"name": "openai"}]}]
    route = {"kind": "AIGatewayRoute", "metadata": {"name": "models"}, "spec": {"rules": rules}}
    # That timeout suits the manual, but not a busy test machine.
    written = blocks["yaml"].replace("messageTimeout: 2s", f"messageTimeout: {TIMEOUT}")
    (folder / "manifests.yaml").write_text("\n---\n".join([written, json.dumps(backend), json.dumps(route)]))
    example = subprocess.Popen([sys.executable, "-c", blocks["python"]], cwd=folder)
    try:
        while not is_listening(EXAMPLE_PORT):
            assert example.poll() is None, "the example has ended"
            time.sleep(0.1)
        with stage.running(stage.tollgate_command(binary, folder), folder):
            for prompt, model in [("Hi", "gpt-6-luna"), ("word " * 1000, "gpt-6-sol")]:
                chat = CHAT | {"messages": [{"role": "user", "content": prompt}]}
                status, _, text = stage.request("/v1/chat/completions", chat)
                assert status == 200, text
                assert json.loads(Backend.received[-1]["body"])["model"] == model, Backend.received[-1]
    finally:
        example.terminate()
        example.wait()


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def main() -> None:
    subprocess.check_call(["ip", "link", "set", "lo", "up"])
    binary = os.environ["TEST_BINARY"]
    backend = http.server.ThreadingHTTPServer(("127.0.0.1", stage.PROVIDER_PORT), Backend)
    threading.Thread(target=backend.serve_forever, daemon=True).start()
    service, server = processor.start()
    theirs = observe_all(envoy_command, service)
    ours = observe_all(lambda _, folder: stage.tollgate_command(binary, folder), service)
    server.stop(None)

    differences = [
        f"{request}, at the {party}:\n  Envoy:    {expected}\n  Tollgate: {ours[request][party]}"
        for request, parties in theirs.items()
        for party, expected in parties.items()
        if ours[request][party] != expected
    ]
    assert all(observed["processor"] for observed in theirs.values()), "Envoy did not call the processor"
    assert not differences, "\n".join(differences)
    with tempfile.TemporaryDirectory() as name:
        check_example(binary, Path(name))
    print(f"{len(ours)} requests had the same effects")


if __name__ == "__main__":
    if "--isolated" not in sys.argv:  # Envoy AI Gateway has fixed ports, and listens on all addresses.
        os.execvp("unshare", ["unshare", "-rn", sys.executable, __file__, "--isolated"])
    main()
