"""Sends the same requests through Envoy AI Gateway and Tollgate, and compares what the provider and the client receive.

Every difference must match a rule in `deliberate.py`, whose words must be on the migration page.
"""

import json
import os
import re
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import stage
from cases import CASES
from deliberate import RULES

PAGE = Path(__file__).parents[4] / "deploy/docs/from-envoy-ai-gateway.md"
# They differ between any two runs, or only frame the message.
VOLATILE = re.compile(
    r".*\.headers\.(date|content-length|transfer-encoding|x-amz-date|x-amz-content-sha256)|client\.body\.created"
)


def flatten(value, path, into):
    """Empty values count as absent, and a text counts as a list of one text part."""
    if isinstance(value, str) and re.search(r"provider.*\.(messages\.\d+.*\.content|system)$", path):
        value = [{"type": "text", "text": value}]
    if isinstance(value, str) and path.endswith((".arguments", ".jsonSchema.schema")):
        value = json.loads(value)
    if isinstance(value, dict | list):
        for key, item in value.items() if isinstance(value, dict) else enumerate(value):
            flatten(item, f"{path}.{key}".lstrip("."), into)
    elif value and not VOLATILE.fullmatch(path):
        into[path] = round(value, 5) if isinstance(value, float) else value
    return into


def merge(whole, chunk, is_delta=False):
    """Adds a chunk of a chat stream to the earlier ones, as an SDK does."""
    for key, value in chunk.items():
        if key == "choices":
            value = dict(enumerate(value))
        if isinstance(value, dict):
            merge(whole.setdefault(key, {}), value, is_delta or key == "delta")
        elif is_delta and key != "role" and isinstance(value, str):
            whole[key] = whole.get(key, "") + value
        elif value is not None:
            whole[key] = value


def parse(headers, text):
    if "event-stream" in headers.get("content-type", ""):
        whole = {"done": "[DONE]" in text}
        for data in re.findall(r"^data: (\{.*)$", text, re.M):
            merge(whole, json.loads(data))
        return whole
    try:
        return json.loads(text)
    except ValueError:
        return text


def exchange(path, body, headers, script):
    stage.Provider.script[:], stage.Provider.received[:] = script, []
    status, headers, text = stage.request(path, body, headers)
    sent = stage.Provider.received[0] if stage.Provider.received else {}
    if sent.get("headers", {}).get("authorization", "").startswith("AWS4"):
        sent["headers"]["authorization"] = (
            sent["headers"]["authorization"].partition(",")[0].replace(time.strftime("%Y%m%d", time.gmtime()), "")
        )
    client = {"status": status, "headers": headers, "body": parse(headers, text)}
    return flatten({"attempts": len(stage.Provider.received), "provider": sent, "client": client}, "", {})


def use_mcp():
    headers = {"accept": "application/json, text/event-stream", "x-tenant-id": "acme"}
    client = {
        "protocolVersion": "2025-06-18",
        "capabilities": {"sampling": {}},
        "clientInfo": {"name": "c", "version": "1"},
    }
    for method, params in [("initialize", client), ("tools/list", {}), ("tools/call", {"name": "provider__echo"})]:
        message = {"jsonrpc": "2.0", "id": 1, "method": method, "params": params}
        status, received, text = stage.request("/mcp", message, headers)
        assert status == 200 and '"result"' in text, text
        headers.setdefault("mcp-session-id", received.get("mcp-session-id"))
    stage.request("/mcp", {"jsonrpc": "2.0", "method": "notifications/initialized"}, headers)


def metrics():
    """The metrics with their labels, their buckets, and the values of the labels that dashboards select by."""
    found = {}
    text = stage.request("/metrics", port=stage.ADMIN_PORT)[2]
    for name, labels in re.findall(r"^((?:gen_ai|mcp)\w+)\{(.*)\}", text, re.M):
        for label, value in re.findall(r'(\w+)="([^"]+)"', labels):
            is_free = label.endswith("_model") and value != "unknown"
            found[f"{name}.{label}" + ("" if is_free else f"={float(value) if label == 'le' else value}")] = True
    return found


def observe(command, folder):
    with stage.running(command, folder):
        seen = {name: exchange(*case) for name, *case in CASES}
        use_mcp()
        time.sleep(1)
        return seen | {"metrics": metrics()}


def main():
    subprocess.check_call(["ip", "link", "set", "lo", "up"])
    stage.start_provider()
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        stage.write_configuration(folder)
        theirs = observe(stage.envoy_command(folder), folder)
        ours = observe(stage.tollgate_command(os.environ["TEST_BINARY"], folder), folder)
    problems, used = [], set()
    for case, expected in theirs.items():
        # Tollgate has more metrics.
        for path in sorted(expected.keys() | (ours[case].keys() if case != "metrics" else set())):
            if expected.get(path) != ours[case].get(path):
                line = f"{case} {path}: {json.dumps(expected.get(path))} -> {json.dumps(ours[case].get(path))}"
                rule = next((rule for rule in RULES if re.fullmatch(rule[1], line)), None)
                used.add(rule)
                problems += [] if rule else [line]
    page = PAGE.read_text()
    problems += [f"no such difference: {rule}" for rule in RULES if rule not in used]
    problems += [f"not on the migration page: {words}" for words, _ in RULES if words not in page]
    print("\n".join(problems) or f"{len(CASES)} requests compared")
    return bool(problems)


if __name__ == "__main__":
    if "--isolated" not in sys.argv:  # Envoy AI Gateway has fixed ports, and listens on all addresses.
        os.execvp("unshare", ["unshare", "-rn", sys.executable, __file__, "--isolated"])
    sys.exit(main())
