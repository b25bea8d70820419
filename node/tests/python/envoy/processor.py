"""An external processor, written with Envoy's published protos. The request header `x-case` selects its replies."""

import json
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import grpc
from envoy.service.ext_proc.v3.external_processor_pb2 import ProcessingRequest, ProcessingResponse
from envoy.service.ext_proc.v3.external_processor_pb2_grpc import (
    ExternalProcessorServicer,
    add_ExternalProcessorServicer_to_server,
)

PORT = 9002
type Message = dict[str, Any]
# Turns the body of a message into the replies to it.
type Replies = Callable[[bytes, grpc.ServicerContext], list[Message]]


def header(key: str, value: str, **options: object) -> Message:
    return {"header": {"key": key, "raw_value": value.encode()}, **options}


def change(phase: str, *headers: Message, remove: tuple[str, ...] = (), **fields: object) -> Message:
    return {phase: {"response": {"header_mutation": {"set_headers": headers, "remove_headers": remove}, **fields}}}


def replace(phase: str, body: bytes, *headers: Message, **fields: object) -> Message:
    return change(phase, header("content-length", str(len(body))), *headers, body_mutation={"body": body}, **fields)


def respond(status: int, body: bytes, *headers: Message) -> Message:
    return {"immediate_response": {"status": {"code": status}, "body": body, "headers": {"set_headers": headers}}}


def always(*replies: Message) -> Replies:
    return lambda *_: list(replies)


def pick_model(body: bytes, _: grpc.ServicerContext) -> list[Message]:
    changed = json.dumps(json.loads(body) | {"model": "gpt-picked"}).encode()
    return [replace("request_body", changed, header("x-ai-eg-model", "gpt-picked"), clear_route_cache=True)]


def never(_: bytes, context: grpc.ServicerContext) -> list[Message]:
    ended = threading.Event()
    if context.add_callback(ended.set):
        ended.wait()
    return []


def fail(_: bytes, context: grpc.ServicerContext) -> list[Message]:
    context.abort(grpc.StatusCode.INTERNAL, "broken")


def shout(body: bytes, _: grpc.ServicerContext) -> list[Message]:
    return [change("response_body", body_mutation={"body": body.upper()})]


HEADERS, BODY = "request_headers", "request_body"
REPLACE = "CONTINUE_AND_REPLACE"
# For each case, the replies that differ from "continue unchanged". No reply at all ends the stream.
CASES: dict[str, dict[str, Replies]] = {
    "unchanged": {},
    "pick a model": {BODY: pick_model},
    "set, append and remove headers": {
        HEADERS: always(
            change(
                HEADERS,
                header("x-new", "1"),
                header("x-set", "2"),
                header("x-appended", "3", append={"value": True}),
                remove=("x-removed",),
            )
        )
    },
    "append actions": {
        HEADERS: always(
            change(
                HEADERS,
                header("x-set", "1", append_action="ADD_IF_ABSENT"),
                header("x-new", "2", append_action="OVERWRITE_IF_EXISTS"),
                header("x-appended", "3", append_action="OVERWRITE_IF_EXISTS_OR_ADD"),
            )
        )
    },
    "an empty value": {HEADERS: always(change(HEADERS, header("x-set", "")))},
    "headers with the body": {BODY: always(change(BODY, header("X-New", "1")))},
    "protected headers": {
        HEADERS: always(
            change(
                HEADERS,
                header(":method", "PUT"),
                header(":authority", "other"),
                header("host", "other"),
                header("x-envoy-new", "1"),
                remove=(":path", "host"),
            )
        )
    },
    "an invalid header": {HEADERS: always(change(HEADERS, header("x-new", "1"), header("x-set", "a\nb")))},
    "another path": {HEADERS: always(change(HEADERS, header(":path", "/elsewhere?a=1")))},
    "a routing header": {HEADERS: always(change(HEADERS, header("x-lane", "second")))},
    "route again": {HEADERS: always(change(HEADERS, header("x-lane", "second"), clear_route_cache=True))},
    "a new body": {BODY: always(replace(BODY, b'{"new": 1}'))},
    "a new body without a length": {
        BODY: always(change(BODY, remove=("content-length",), body_mutation={"body": b'{"new": 1}'}))
    },
    "a new body with the old length": {BODY: always(change(BODY, body_mutation={"body": b'{"new": 1}'}))},
    "a body with the headers": {HEADERS: always(change(HEADERS, body_mutation={"body": b'{"new": 1}'}))},
    "replace the request": {HEADERS: always(change(HEADERS, status=REPLACE, body_mutation={"body": b'{"new": 1}'}))},
    "refuse the headers": {HEADERS: always(respond(403, b"no", header("x-why", "policy")))},
    "answer the body": {BODY: always(respond(200, b'{"a": 1}', header("content-type", "application/json")))},
    "answer without a status": {HEADERS: always({"immediate_response": {"body": b"?"}})},
    "change the response": {
        "response_headers": always(change("response_headers", header("x-new", "1"), header(":status", "201"))),
        "response_body": always(replace("response_body", b'{"new": 1}')),
    },
    "clear the response": {
        "response_body": always(
            change("response_body", header("content-length", "0"), body_mutation={"clear_body": True})
        )
    },
    "refuse the response": {"response_body": always(respond(451, b"withheld"))},
    "skip the body": {HEADERS: always({HEADERS: {}, "mode_override": {"request_body_mode": "NONE"}})},
    "stream the response": {
        # With a length, Envoy's client could have its response before the processor gets the last, empty chunk.
        "response_headers": always(
            change("response_headers", remove=("content-length",))
            | {"mode_override": {"response_body_mode": "STREAMED"}}
        ),
        "response_body": shout,
    },
    "ask for more time": {HEADERS: always({"override_message_timeout": {"seconds": 1}}, {HEADERS: {}})},
    "a reply of another kind": {HEADERS: always({BODY: {}})},
    "end the stream": {HEADERS: always()},
    "fail": {HEADERS: fail},
    "fail after a change": {HEADERS: always(change(HEADERS, header("x-new", "1"))), BODY: fail},
    "fail at the response": {"response_headers": fail},
    "time out": {BODY: never},
}


class Processor(ExternalProcessorServicer):
    """Records the messages of each stream."""

    def __init__(self) -> None:
        self.streams: list[list[Message]] = []

    def Process(
        self, messages: Iterator[ProcessingRequest], context: grpc.ServicerContext
    ) -> Iterator[ProcessingResponse]:
        self.streams.append(seen := [])
        case: dict[str, Replies] = {}
        for message in messages:
            phase = message.WhichOneof("request")
            part = getattr(message, phase)
            record = {"phase": phase, "end": part.end_of_stream}
            if message.HasField("protocol_config"):
                record["modes"] = [
                    message.protocol_config.request_body_mode,
                    message.protocol_config.response_body_mode,
                ]
            if phase.endswith("headers"):
                record["headers"] = {one.key: one.raw_value.decode() for one in part.headers.headers}
                case = CASES.get(record["headers"].get("x-case"), case)
            else:
                record["body"] = part.body.decode()
            seen.append(record)
            replies = case.get(phase, always({phase: {}}))(getattr(part, "body", b""), context)
            if not replies:
                return
            for reply in replies:
                yield ProcessingResponse(**reply)


def start() -> tuple[Processor, grpc.Server]:
    processor = Processor()
    server = grpc.server(ThreadPoolExecutor(32))
    add_ExternalProcessorServicer_to_server(processor, server)
    server.add_insecure_port(f"127.0.0.1:{PORT}")
    server.start()
    return processor, server
