"""Three nodes under load, seen by Prometheus, an OTLP collector (Rotel), an S3 server (rclone), pandas and Chromium.

TOLLGATE_TEST_DATA may name the first node's data folder, such as one with a long ledger. Screenshots stay in the work folder.
"""

import contextlib
import gzip
import itertools
import json
import os
import shutil
import subprocess
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pandas as pd
from opentelemetry.proto.collector.trace.v1 import trace_service_pb2
from playwright.sync_api import expect, sync_playwright
from processes import TOLLGATE, WORK, Node, address, get, start, until

ROOT = Path(__file__).resolve().parents[3]
ROTEL = Path(os.environ["TEST_ROTEL_VENV"])
MARKUP = "<img src=x onerror=alert(1)>"
CONTENT_LOG = "kind: ContentLog\nmetadata: {name: all}\nspec: {export: true, spans: [OpenTelemetry]}"
S3 = {
    "AWS_ENDPOINT": f"http://{address()}",
    "AWS_ACCESS_KEY_ID": "trial-id",
    "AWS_SECRET_ACCESS_KEY": "trial-secret",
}
spans: list[Any] = []


class Backend(BaseHTTPRequestHandler):
    """Takes what the collector passes on, as protobuf."""

    def do_POST(self) -> None:
        body = gzip.decompress(self.rfile.read(int(self.headers["content-length"])))
        for resource in trace_service_pb2.ExportTraceServiceRequest.FromString(body).resource_spans:
            spans.extend(resource.scope_spans[0].spans)
        self.send_response_only(200)
        self.end_headers()


def cluster() -> list[Node]:
    provider, collector, store = address(), address(), S3["AWS_ENDPOINT"].removeprefix("http://")
    start("provider", [TOLLGATE, "simulate-provider", "--listen", provider])
    (WORK / "s3/bills").mkdir(parents=True)
    start("s3", ["rclone", "serve", "s3", "s3", "--addr", store, "--auth-key", "trial-id,trial-secret"])
    backend = ThreadingHTTPServer(("127.0.0.1", 0), Backend)
    threading.Thread(target=backend.serve_forever, daemon=True).start()
    start(
        "collector",
        [next(ROTEL.glob("lib/*/site-packages/rotel/rotel-agent")), "start"],
        # The agent is linked with the library of its environment's Python.
        LD_LIBRARY_PATH=str((ROTEL / "bin/python").resolve().parents[1] / "lib"),
        ROTEL_OTLP_HTTP_ENDPOINT=collector,
        ROTEL_OTLP_GRPC_ENDPOINT=address(),
        ROTEL_OTLP_EXPORTER_ENDPOINT=f"http://127.0.0.1:{backend.server_port}",
        ROTEL_OTLP_EXPORTER_PROTOCOL="http",
    )
    variables = {
        "OPENAI_API_KEY": "any",
        "OPENAI_BASE_URL": f"http://{provider}/v1",
        "ANTHROPIC_API_KEY": "any",
        "ANTHROPIC_BASE_URL": f"http://{address()}",
        "ALICE_KEY": "sk-alice",
        "BOB_KEY": "sk-bob",
        "OTEL_EXPORTER_OTLP_ENDPOINT": f"http://{collector}",
        "TOLLGATE_CONTENT_EXPORT": "s3://bills/content",
        **S3,
    }
    (WORK / "content.yaml").write_text(CONTENT_LOG)
    options = ["-f", ROOT / "node/tests/slow/ledger/company.yaml", "-f", WORK / "content.yaml"]
    options += ["--ledger-export", "s3://bills/llm"]
    first = Node(Path(os.environ.get("TOLLGATE_TEST_DATA", WORK / "one")), *options, **variables)
    return [first, *(Node(WORK / name, *first.join, **variables) for name in ["two", "three"])]


def load(nodes: list[Node], over: threading.Event) -> None:
    calls = [("assistant", "sk-alice"), ("shaky", "sk-alice"), ("assistant", "sk-bob"), (MARKUP, "sk-bob")]
    for node, call in itertools.cycle(itertools.product(nodes, calls)):
        if over.wait(0.04):
            return
        with contextlib.suppress(OSError):
            node.chat(*call)


def prometheus(nodes: list[Node]) -> None:
    config = {
        "global": {"scrape_interval": "2s", "evaluation_interval": "2s"},
        "rule_files": [str(ROOT / "deploy/monitoring/alerts.yaml")],
        "scrape_configs": [{"job_name": "t", "static_configs": [{"targets": [node.admin for node in nodes]}]}],
    }
    (WORK / "prometheus.yml").write_text(json.dumps(config))
    at = address()
    start(
        "prometheus",
        ["prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=tsdb", f"--web.listen-address={at}"],
    )
    panels = json.loads((ROOT / "deploy/monitoring/grafana.json").read_text())["panels"]
    queries = [panel["targets"][0]["expr"].replace("$job", "t").replace("$__rate_interval", "1m") for panel in panels]
    if time.gmtime(time.time() + 600).tm_mday == 1 or time.gmtime().tm_mday == 1:  # A month's forecast starts later.
        queries = [query for query in queries if "tollgate_budget_forecast" not in query]
    for query in [*queries, 'ALERTS{alertname="TollgateBudgetUsedUp",alertstate="firing",budget="default/trial"}']:
        until(query, lambda query=query: get(f"{at}/api/v1/query?query={quote(query)}")["data"]["result"])
    rules = get(f"{at}/api/v1/rules")["data"]["groups"][0]["rules"]
    assert all(rule["health"] == "ok" for rule in rules), rules
    print(f"Prometheus evaluates {len(rules)} rules and has data for {len(panels)} panels")


def console(node: Node) -> None:
    expect.set_options(timeout=60_000)
    with sync_playwright() as playwright:
        page = playwright.chromium.launch(executable_path=shutil.which("chromium")).new_page()
        errors: list[Exception] = []
        page.on("pageerror", lambda error: errors.append(error))
        page.goto(f"http://{node.admin}/")
        expect(page.locator("#incidents")).to_contain_text(MARKUP)
        page.goto(f"http://{node.admin}/?page=budgets")
        expect(page.locator("#budgets")).to_contain_text("refills 3K in 10 min")
        page.goto(f"http://{node.admin}/?page=usage")
        page.select_option("[name=by]", "team")
        page.locator("#spenders").get_by_role("link", name="search").click()
        assert page.url.endswith("?page=usage&by=team&team=search"), page.url
        page.reload()
        expect(page.locator("#spenders a")).to_have_text(["search"])
        page.fill("[name=team]", "serch")
        page.keyboard.press("Enter")
        expect(page.locator("#notes")).to_contain_text("no team matches")
        page.go_back()
        expect(page.locator("[name=team]")).to_have_value("search")
        for width, scheme in itertools.product([1280, 375], ["light", "dark"]):
            page.set_viewport_size({"width": width, "height": 800})
            page.emulate_media(color_scheme=scheme)
            page.goto(f"http://{node.admin}/?range=30&budget=default/monthly&for=team%3Dsearch")
            expect(page.locator("#budgets svg")).to_be_visible()
            page.screenshot(path=WORK / f"{width}-{scheme}.png", full_page=True)
            assert page.evaluate(
                "[...document.querySelectorAll('section')].every(one => one.scrollWidth <= one.clientWidth)"
            )
        assert not errors, errors


def exported(node: Node) -> bool:
    node.type("volume", "close")
    time.sleep(2)
    listed = get(f"{node.admin}/v1/volumes")
    return listed["rows_in_memory"] == 0 and listed["exported"] == len(listed["volumes"])


def backup_to_s3(node: Node) -> None:
    environment = {**S3, "PATH": os.environ["PATH"], "TOLLGATE_BACKUP_PASSPHRASE": "a passphrase for the trial"}
    for words in [("backup", "--admin", node.admin), ("restore", "--data", str(WORK / "restored"))]:
        subprocess.run([TOLLGATE, *words, "s3://bills/backups"], env=environment, check=True)
    query = "v1/ledger?group_by=team&route=chat"
    assert get(f"{Node(WORK / 'restored').admin}/{query}")["rows"] == get(f"{node.admin}/{query}")["rows"]
    print("a cluster restored from the S3 bucket has the same ledger")


def main() -> None:
    print(f"logs and screenshots are in {WORK}")
    nodes, over = cluster(), threading.Event()
    threading.Thread(target=load, args=(nodes, over), daemon=True).start()
    prometheus(nodes)
    console(nodes[2])
    over.set()
    until("the export", lambda: exported(nodes[0]))
    total = get(f"{nodes[1].admin}/v1/ledger?group_by=")["rows"][0]["cost_nano_usd"]
    assert pd.read_parquet(WORK / "s3/bills/llm")["cost_nano_usd"].sum() == total
    print(f"pandas sums the S3 bucket to the ledger's {total} nano-dollars")
    costs = [one.value.int_value for span in spans for one in span.attributes if one.key == "tollgate.cost_nano_usd"]
    assert sum(costs) == get(f"{nodes[1].admin}/v1/ledger?group_by=&route=chat")["rows"][0]["cost_nano_usd"]
    print(f"the collector passed on {len(spans)} spans, whose costs are the ledger's")
    assert any("Hello!" in one.value.string_value for span in spans for one in span.attributes)
    files = until("exported content", lambda: list((WORK / "s3/bills/content").glob("**/*.jsonl.gz")))
    assert "Hello!" in "".join(pd.concat(pd.read_json(file, lines=True) for file in files)["body"])
    print("the spans and the S3 bucket have the prompts")
    backup_to_s3(nodes[1])


main()
