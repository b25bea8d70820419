"""A mock of OpenAI's chat completions that records what it bills.

It bills a request in full on arrival, even if the node dies before the response ends.
"""

import json
import threading
import time
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from ports import HOST
from workload import MODEL, Request, cost_of, plan_request

STREAM_CHUNKS = 4


@dataclass(frozen=True)
class Charge:
    request: Request
    # This is less than the request planned if the node has lowered the output cap.
    output_tokens: int

    def cost(self) -> int:
        return cost_of(self.request.input_tokens, self.output_tokens)

    def finish_reason(self) -> str:
        return "length" if self.output_tokens < self.request.output_tokens else "stop"

    def usage(self) -> dict[str, int]:
        return {
            "prompt_tokens": self.request.input_tokens,
            "completion_tokens": self.output_tokens,
            "total_tokens": self.request.input_tokens + self.output_tokens,
        }


class Provider(ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, seed: int) -> None:
        super().__init__((HOST, 0), Handler)
        self.seed = seed
        self.charges: list[Charge] = []
        self.address = f"{HOST}:{self.server_port}"
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Provider

    def handle(self) -> None:
        # A killed node resets its connections.
        with suppress(ConnectionError):
            super().handle()

    def log_message(self, format: str, *args: object) -> None:
        """Logs nothing."""

    def do_POST(self) -> None:
        length = int(self.headers["content-length"])
        data = self.rfile.read(length)
        if len(data) < length:
            raise ConnectionResetError
        body = json.loads(data)

        number = int(body["messages"][0]["content"].split()[0])
        request = plan_request(self.server.seed, number)
        cap = body.get("max_completion_tokens") or body["max_tokens"]
        charge = Charge(request=request, output_tokens=min(request.output_tokens, cap))
        self.server.charges.append(charge)

        # A node may request a stream although its client did not.
        if body.get("stream"):
            self.send_stream(charge)
        else:
            self.send_whole(charge)

    def send_whole(self, charge: Charge) -> None:
        time.sleep(charge.request.duration_s)
        message = {"role": "assistant", "content": " word" * charge.output_tokens}
        choice = {"index": 0, "message": message, "finish_reason": charge.finish_reason()}
        fields = {"object": "chat.completion", "choices": [choice], "usage": charge.usage()}
        data = encode(charge, fields).encode()
        self.send_response(200)
        self.send_header("content-type", "application/json")
        self.send_header("content-length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)

    def send_stream(self, charge: Charge) -> None:
        self.send_response(200)
        self.send_header("content-type", "text/event-stream")
        self.send_header("transfer-encoding", "chunked")
        self.end_headers()

        chunk = {"object": "chat.completion.chunk"}
        for _ in range(STREAM_CHUNKS):
            time.sleep(charge.request.duration_s / STREAM_CHUNKS)
            delta = {"role": "assistant", "content": " word" * (charge.output_tokens // STREAM_CHUNKS)}
            self.send_event(encode(charge, {**chunk, "choices": [{"index": 0, "delta": delta}]}))
        last_choice = {"index": 0, "delta": {}, "finish_reason": charge.finish_reason()}
        self.send_event(encode(charge, {**chunk, "choices": [last_choice]}))
        self.send_event(encode(charge, {**chunk, "choices": [], "usage": charge.usage()}))
        self.send_event("[DONE]")
        self.wfile.write(b"0\r\n\r\n")

    def send_event(self, data: str) -> None:
        event = f"data: {data}\n\n".encode()
        self.wfile.write(b"%x\r\n%b\r\n" % (len(event), event))


def encode(charge: Charge, fields: Mapping[str, object]) -> str:
    """Adds the fields that all responses and chunks have."""
    return json.dumps({"id": f"chatcmpl-{charge.request.number}", "created": 1, "model": MODEL, **fields})
