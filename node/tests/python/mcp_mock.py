"""An MCP server without dependencies that tests can make misbehave, on every transport and in both eras.

    python mcp_mock.py stdio|http|sse [--stateless] [--wait-for FILE]

Like a server of the official SDKs, it finds the stream for a response by session and request ID, so clients that
share both get each other's responses. Unlike them, it lets anyone fetch any task. Its tools are the methods of `Call`.
"""

import argparse
import collections
import contextlib
import itertools
import json
import os
import pathlib
import queue
import subprocess
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

STATELESS = "2026-07-28"
CAPABILITIES = {"tools": {}, "resources": {"subscribe": True}, "logging": {}, "tasks": {"list": {}}}
REGION = {"type": "object", "properties": {"region": {"type": "string", "x-mcp-header": "Region"}}}

numbers = itertools.count(1)
counts = collections.Counter()
sessions = {}
tasks = {}


class Session:
    def __init__(self, send=None):
        self.outbox, self.roots = queue.Queue(), None
        self.send = send or self.outbox.put
        self.streams, self.answers, self.cancellations, self.subscribed = {}, {}, {}, set()


class Call:
    def __init__(self, session, message, send, headers):
        self.session, self.id, self.send, self.headers = session, message["id"], send, headers
        self.params = message["params"]
        self.arguments = self.params.get("arguments", {})
        self.marker = self.arguments.get("marker", "")

    def echo(self):
        self.send({"method": "notifications/message", "params": {"level": "info", "data": self.marker}})
        token = self.params.get("_meta", {}).get("progressToken")
        progress = {"progressToken": token, "progress": 1, "message": self.marker}
        self.send({"method": "notifications/progress", "params": progress})
        time.sleep(0.02)
        return self.marker

    def request(self, method, params):
        number = next(numbers)
        answers = self.session.answers[number] = queue.Queue()
        self.send({"id": number, "method": method, "params": params})
        return answers.get()

    def ask(self):
        """Asks twice. The questions differ in every run."""
        if not options.stateless:
            counts["asked"] += 1
            question = {"message": f"{self.marker} {counts['asked']}"}
            return json.dumps([self.request("elicitation/create", question).get("result") for _ in range(2)])
        answers = json.loads(self.params.get("requestState", "[]")) + [*self.params.get("inputResponses", {}).values()]
        if len(answers) == 2:
            return json.dumps(answers)
        question = {"method": "elicitation/create", "params": {"message": f"{self.marker} 1"}}
        return {"resultType": "input_required", "inputRequests": {"q": question}, "requestState": json.dumps(answers)}

    def roots(self):
        """Keeps the roots until it is told that they have changed."""
        self.send = self.session.send
        self.session.roots = self.session.roots or self.request("roots/list", {})
        return json.dumps(self.session.roots)

    def task(self):
        task = {"taskId": str(next(numbers)), "status": "working", "statusMessage": self.marker}
        tasks[task["taskId"]] = self.marker
        self.session.send({"method": "notifications/tasks/status", "params": task})
        return {"task": task}

    def touch(self):
        for session in list(sessions.values()):
            for uri in list(session.subscribed):
                session.send({"method": "notifications/resources/updated", "params": {"uri": uri}})
        return "touched"

    def wait(self):
        cancelled = self.session.cancellations[self.id] = threading.Event()
        counts["waiting"] += 1
        cancelled.wait()
        counts["cancelled"] += 1
        return "cancelled"

    def region(self):
        return self.headers.get("mcp-param-region") or {"error": {"code": -32020, "message": "missing header"}}

    def state(self):
        state = {"pid": os.getpid(), "sessions": len(sessions), "headers": dict(self.headers), "env": dict(os.environ)}
        return json.dumps(state | counts)

    def child(self):
        return str(subprocess.Popen(["sleep", "600"], stdin=subprocess.DEVNULL).pid)

    def restart(self):
        """Forgets all sessions, and fails some requests first."""
        if options.transport == "stdio":
            sys.stderr.buffer.write(b"\xff\xfe crashing\n")
            os._exit(3)
        for session in list(sessions.values()):
            session.send(None)
        sessions.clear()
        counts["failures"] = self.arguments.get("failures", 0)
        return "restarted"


def result_of(session, message, send, headers):
    method, params = message["method"], message.get("params", {})
    if method == ("initialize" if options.stateless else "server/discover"):
        return {"error": {"code": -32601, "message": "unknown method"}}
    if method in ("initialize", "server/discover"):
        versions = (
            {"supportedVersions": [STATELESS]} if options.stateless else {"protocolVersion": params["protocolVersion"]}
        )
        return versions | {"capabilities": CAPABILITIES, "serverInfo": {"name": "mock", "version": "1"}}
    if method == "tools/list":
        tools = [{"name": name, "inputSchema": REGION} for name in ("echo", "region")]
        return {"tools": tools, "ttlMs": 0, "cacheScope": "public"}
    if method == "prompts/list":
        return {"prompts": [{"name": f"prompt-of-{options.transport}"}, {"name": "common"}]}
    if method == "prompts/get":
        return {"description": options.transport}
    if method == "resources/subscribe":
        session.subscribed.add(params["uri"])
    if method == "tasks/result":
        return {"content": [{"type": "text", "text": tasks.get(params["taskId"], "unknown")}]}
    if method != "tools/call":
        return {}
    tool = getattr(Call(session, message, send, headers), params["name"], None)
    result = tool() if tool else {"error": {"code": -32602, "message": "unknown tool"}}
    return {"content": [{"type": "text", "text": result}]} if isinstance(result, str) else result


def handle(session, message, send, headers):
    if "method" not in message:
        session.answers[message["id"]].put(message)
    elif message["method"] == "notifications/cancelled":
        session.cancellations.get(message["params"]["requestId"], threading.Event()).set()
    elif message["method"] == "notifications/roots/list_changed":
        time.sleep(float(os.environ.get("ROOTS_DELAY", "0")))
        session.roots = Call(session, {"id": None, "params": {}}, session.send, {}).request("roots/list", {})
    elif "id" in message:
        session.streams[message["id"]] = send
        result = result_of(session, message, send, headers)
        complete = {"resultType": "complete"} if options.stateless else {}
        response = result if "error" in result else {"result": complete | result}
        session.streams.pop(message["id"], send)({"id": message["id"]} | response)


def in_background(session, message, headers):
    threading.Thread(target=handle, args=(session, message, session.send, headers), daemon=True).start()


def serve_stdio():
    def send(message):
        os.write(1, json.dumps({"jsonrpc": "2.0"} | message).encode() + b"\n")

    session = sessions["only"] = Session(send)
    for line in sys.stdin:
        message = json.loads(line)
        if message.get("params", {}).get("name") == "hang":
            time.sleep(600)
        in_background(session, message, {})
    if saved := os.environ.get("SAVE_TO"):
        pathlib.Path(saved, str(os.getpid())).touch()


class Handler(BaseHTTPRequestHandler):
    def start(self, status, headers=()):
        self.send_response(status)
        for name, value in dict(headers).items():
            self.send_header(name, value)
        self.end_headers()

    def event(self, message):
        with contextlib.suppress(OSError):
            self.wfile.write(f"data: {json.dumps({'jsonrpc': '2.0'} | message)}\n\n".encode())

    def session(self):
        return sessions.get(self.headers.get("mcp-session-id") or self.path.partition("?session=")[2])

    def do_POST(self):
        message = json.loads(self.rfile.read(int(self.headers["content-length"])))
        headers = {"content-type": "text/event-stream"}
        session = Session(lambda _: None) if options.stateless else self.session()
        if counts["failures"]:
            counts["failures"] -= 1
            return self.start(503)
        if self.headers.get("authorization") == "Bearer rejected":
            return self.start(401)
        if self.path == "/mcp" and options.transport == "http":
            return self.start(307, {"location": "/mcp/"})
        if options.transport == "sse":
            if session:
                in_background(session, message, {})
            return self.start(202 if session else 405)
        if not session and message.get("method") == "initialize":
            headers["mcp-session-id"] = os.urandom(8).hex()
            session = sessions[headers["mcp-session-id"]] = Session()
        if not session:
            return self.start(400)
        is_request = "id" in message and "method" in message
        self.start(200 if is_request else 202, headers)
        return handle(session, message, self.event, self.headers)

    def do_GET(self):
        session = self.session()
        self.start(200 if session or options.transport == "sse" else 400, {"content-type": "text/event-stream"})
        if options.transport == "sse":
            name = os.urandom(8).hex()
            session = sessions[name] = Session()
            self.wfile.write(f"event: endpoint\ndata: /messages?session={name}\n\n".encode())
        while session and (message := session.outbox.get()):
            self.event(message)

    def do_DELETE(self):
        sessions.pop(self.headers["mcp-session-id"], None)
        self.start(204)

    def log_message(self, *_):
        pass


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("transport", choices=["stdio", "http", "sse"])
    parser.add_argument("directories", nargs="*")
    parser.add_argument("--stateless", action="store_true")
    parser.add_argument("--wait-for", type=pathlib.Path, help="start only when this file exists")
    options = parser.parse_args()
    while options.wait_for and not options.wait_for.exists():
        time.sleep(0.05)
    if options.transport == "stdio":
        serve_stdio()
    else:
        ThreadingHTTPServer.request_queue_size = 128
        server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        print(f"listening on http://127.0.0.1:{server.server_port}", flush=True)
        server.serve_forever()
