"""Providers' responses, as status, content type and body."""

import base64
import json
import struct
import zlib

CITY = {"city": "Oslo"}


def whole(body, status=200):
    return status, "application/json", json.dumps(body).encode()


def events(*items, end=""):
    def name(item):
        return f"event: {item['type']}\n" if "type" in item else ""

    return (
        200,
        "text/event-stream",
        ("".join(f"{name(item)}data: {json.dumps(item)}\n\n" for item in items) + end).encode(),
    )


def frames(*items):
    """Amazon's event stream, from pairs of an event type and its payload."""
    stream = b""
    for kind, payload in items:
        fields = {":message-type": "event", ":event-type": kind, ":content-type": "application/json"}
        head = b"".join(
            struct.pack(f"B{len(k)}sB", len(k), k.encode(), 7) + struct.pack(">H", len(v)) + v.encode()
            for k, v in fields.items()
        )
        body = json.dumps(payload).encode()
        frame = struct.pack(">II", len(head) + len(body) + 16, len(head))
        frame += struct.pack(">I", zlib.crc32(frame)) + head + body
        stream += frame + struct.pack(">I", zlib.crc32(frame))
    return 200, "application/vnd.amazon.eventstream", stream


def failure(status):
    return whole({"error": {"message": "no", "type": "invalid_request_error"}}, status)


_CHAT = {"id": "chat-1", "created": 1, "model": "gpt-4o"}
_CHAT_USAGE = {"prompt_tokens": 30, "completion_tokens": 7, "total_tokens": 37}
_CHOICE = {"index": 0, "message": {"role": "assistant", "content": "Sunny."}, "finish_reason": "stop"}
CHAT = whole(_CHAT | {"object": "chat.completion", "choices": [_CHOICE], "usage": _CHAT_USAGE})
_CHUNK = _CHAT | {"object": "chat.completion.chunk"}
CHAT_STREAM = events(
    _CHUNK | {"choices": [{"index": 0, "delta": {"role": "assistant", "content": "Sun"}}]},
    _CHUNK | {"choices": [{"index": 0, "delta": {"content": "ny."}, "finish_reason": "stop"}]},
    _CHUNK | {"choices": [], "usage": _CHAT_USAGE},
    end="data: [DONE]\n\n",
)

_MESSAGE = {"id": "msg_1", "type": "message", "role": "assistant", "model": "claude", "stop_sequence": None}
_MESSAGE_USAGE = {
    "input_tokens": 30,
    "output_tokens": 7,
    "cache_read_input_tokens": 5,
    "cache_creation_input_tokens": 3,
}
TEXT = {"type": "text", "text": "Sunny."}
THINKING = {"type": "thinking", "thinking": "Look it up.", "signature": "c2ln"}
TOOL_USE = {"type": "tool_use", "id": "t1", "name": "weather", "input": CITY}


def message(*blocks, stop="end_turn"):
    return whole(_MESSAGE | {"content": blocks, "stop_reason": stop, "usage": _MESSAGE_USAGE})


_MESSAGE_EVENTS = [
    {"type": "message_start", "message": _MESSAGE | {"content": [], "usage": _MESSAGE_USAGE | {"output_tokens": 0}}},
    {"type": "content_block_start", "index": 0, "content_block": {"type": "thinking", "thinking": "", "signature": ""}},
    {"type": "content_block_delta", "index": 0, "delta": {"type": "thinking_delta", "thinking": "Look it up."}},
    {"type": "content_block_delta", "index": 0, "delta": {"type": "signature_delta", "signature": "c2ln"}},
    {"type": "content_block_stop", "index": 0},
    {"type": "content_block_start", "index": 1, "content_block": {"type": "text", "text": ""}},
    {"type": "content_block_delta", "index": 1, "delta": {"type": "text_delta", "text": "Sunny."}},
    {"type": "content_block_stop", "index": 1},
    {"type": "message_delta", "delta": {"stop_reason": "end_turn"}, "usage": {"output_tokens": 7}},
    {"type": "message_stop"},
]
MESSAGE_STREAM = events(*_MESSAGE_EVENTS)
INVOKE_STREAM = frames(
    *(("chunk", {"bytes": base64.b64encode(json.dumps(one).encode()).decode()}) for one in _MESSAGE_EVENTS)
)

_CONVERSE_USAGE = {"inputTokens": 30, "outputTokens": 7, "totalTokens": 37}


def converse(*blocks, stop="end_turn", **more):
    output = {"message": {"role": "assistant", "content": blocks}}
    return whole({"output": output, "stopReason": stop, "usage": _CONVERSE_USAGE} | more)


CONVERSE_STREAM = frames(
    ("messageStart", {"role": "assistant"}),
    ("contentBlockDelta", {"contentBlockIndex": 0, "delta": {"reasoningContent": {"text": "Look it up."}}}),
    ("contentBlockDelta", {"contentBlockIndex": 0, "delta": {"reasoningContent": {"signature": "c2ln"}}}),
    ("contentBlockStop", {"contentBlockIndex": 0}),
    ("contentBlockDelta", {"contentBlockIndex": 1, "delta": {"text": "Sunny."}}),
    ("contentBlockStop", {"contentBlockIndex": 1}),
    ("messageStop", {"stopReason": "end_turn"}),
    ("metadata", {"usage": _CONVERSE_USAGE}),
)


def generated(*parts, **more):
    candidate = {"content": {"role": "model", "parts": parts}, "finishReason": "STOP"} | more
    usage = {"promptTokenCount": 30, "candidatesTokenCount": 7, "totalTokenCount": 37}
    return {"candidates": [candidate], "usageMetadata": usage, "modelVersion": "gemini", "responseId": "r1"}


GROUNDED = generated(
    {"text": "Sunny."},
    safetyRatings=[{"category": "HARM_CATEGORY_HATE_SPEECH", "probability": "NEGLIGIBLE"}],
    groundingMetadata={
        "webSearchQueries": ["weather Oslo"],
        "groundingChunks": [{"web": {"uri": "https://example.com/oslo", "title": "Oslo"}}],
        "groundingSupports": [{"segment": {"endIndex": 6, "text": "Sunny."}, "groundingChunkIndices": [0]}],
    },
)


def predictions(count, values=(0.6, 0.8)):
    one = {"embeddings": {"values": values, "statistics": {"token_count": 2, "truncated": True}}}
    return whole({"predictions": [one] * count})
