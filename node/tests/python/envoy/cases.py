"""The requests that both gateways get: a name, a path, a body, headers, and the provider's responses."""

import responses as say

CHAT, MESSAGES, EMBEDDINGS = "/v1/chat/completions", "/anthropic/v1/messages", "/v1/embeddings"
ASK = [{"role": "user", "content": "What is the weather in Oslo?"}]
SCHEMA = {
    "type": "object",
    "properties": {"city": {"type": "string"}},
    "required": ["city"],
    "additionalProperties": False,
}
FUNCTION = {"name": "weather", "description": "Looks it up", "parameters": SCHEMA}
TOOLS = [{"type": "function", "function": FUNCTION}]
CALL = {"id": "t1", "type": "function", "function": {"name": "weather", "arguments": '{"city":"Oslo"}'}}
RESULT = {"role": "tool", "tool_call_id": "t1", "content": "sunny"}
CACHED = {"cache_control": {"type": "ephemeral"}}
PNG = (
    "data:image/png;base64,iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAIAAACQd1PeAAAADElEQVR4nGP4z8AAAAMBAQDJ/pLvAAAAAElFTkSuQmCC"
)
THINKS = {"thinking": {"type": "enabled", "budget_tokens": 1024}}
STREAM = {"stream": True, "stream_options": {"include_usage": True}}
GEMINI, CONVERSE = "gemini-2.5-flash", "us.anthropic.claude-sonnet-4-5-20250929-v1:0"
AWS_CLAUDE, GCP_CLAUDE = "anthropic.claude-sonnet-4-5-20250929-v1:0", "claude-sonnet-4-5"

_REASONING = {"reasoningContent": {"reasoningText": {"text": "Look it up.", "signature": "c2ln"}}}
_CONVERSE_CALL = {"toolUse": {"toolUseId": "t1", "name": "weather", "input": say.CITY}}
_GEMINI_CALL = {"functionCall": {"name": "weather", "args": say.CITY}, "thoughtSignature": "c2ln"}
_THOUGHT = {"text": "Look it up.", "thought": True}
_CLAUDE = (say.message(say.TEXT), say.message(say.THINKING, say.TOOL_USE, stop="tool_use"))
# The model of each translating backend, and its responses: text, a tool call after thinking, and a stream.
TRANSLATED = {
    "converse": (
        CONVERSE,
        say.converse({"text": "Sunny."}),
        say.converse(_REASONING, _CONVERSE_CALL, stop="tool_use"),
        say.CONVERSE_STREAM,
    ),
    "aws-claude": (AWS_CLAUDE, *_CLAUDE, say.INVOKE_STREAM),
    "gcp-claude": (GCP_CLAUDE, *_CLAUDE, say.MESSAGE_STREAM),
    "gemini": (
        GEMINI,
        say.whole(say.generated({"text": "Sunny."})),
        say.whole(say.generated(_THOUGHT, _GEMINI_CALL)),
        say.events(say.generated(_THOUGHT, {"text": "Sunny.", "thoughtSignature": "c2ln"})),
    ),
}


def history(**assistant):
    return {
        "messages": [*ASK, {"role": "assistant", "tool_calls": [CALL]} | assistant, RESULT],
        "tools": TOOLS,
    } | THINKS


def user(*parts):
    return {"messages": [{"role": "user", "content": [{"type": "text", "text": "Describe it."}, *parts]}]}


def image(url, **more):
    return user({"type": "image_url", "image_url": {"url": url} | more})


# Chat requests for every translating backend.
FIELDS = {
    "text": {"messages": [{"role": "system", "content": "Be brief."}, *ASK]},
    "developer": {"messages": [{"role": "developer", "content": [{"type": "text", "text": "Be brief."}]}, *ASK]},
    "sampling": {"temperature": 0.5, "stop": ["END"]},
    "top_p": {"top_p": 0.5, "stop": "END"},
    "schema": {"response_format": {"type": "json_schema", "json_schema": {"name": "city", "schema": SCHEMA}}},
    "required": {"tools": TOOLS, "tool_choice": "required"},
    "named": {"tools": TOOLS, "tool_choice": {"type": "function", "function": {"name": "weather"}}},
    "eager": {"tools": [{"type": "function", "function": FUNCTION | {"eager_input_streaming": True}}]},
    "image": image(PNG),
    "cache": {"tools": [{"type": "function", "function": FUNCTION | CACHED}]}
    | user({"type": "text", "text": "Long."} | CACHED),
    "thoughts": {"thinking": THINKS["thinking"] | {"includeThoughts": True}},
    "thinking-part": history(content=[{"type": "thinking", "text": "Look it up.", "signature": "c2ln"}]),
    "thinking-object": history(content={"type": "thinking", "text": "Look it up.", "signature": "c2ln"}),
    "thinking-blocks": history(thinking_blocks=[say.THINKING]),
    "redacted-part": history(content=[{"type": "redacted_thinking", "redactedContent": "c2ln"}]),
}
GEMINI_FIELDS = {
    "guided_choice": {"guided_choice": ["yes", "no"]},
    "guided_json": {"guided_json": SCHEMA},
    "structured-choice": {"structured_outputs": {"choice": ["yes", "no"]}},
    "structured-json": {"structured_outputs": {"json": SCHEMA}},
    "penalties": {"seed": 7, "logprobs": True, "top_logprobs": 2},
    "vendor": {
        "safetySettings": [{"category": "HARM_CATEGORY_HARASSMENT", "threshold": "BLOCK_ONLY_HIGH"}],
        "generationConfig": {"media_resolution": "MEDIA_RESOLUTION_LOW"},
    },
    "search-settings": {
        "tools": [
            {
                "type": "google_search",
                "google_search": {"exclude_domains": ["example.org"], "blocking_confidence": "BLOCK_LOW_AND_ABOVE"},
            }
        ]
    },
    "enterprise-search": {"tools": [{"type": "enterprise_search"}]},
    "detail": {"model": "gemini-3-pro-preview"} | image(PNG, detail="low"),
    "effort": {"model": "gemini-3-pro-preview", "reasoning_effort": "low"},
    "image-url": image("https://example.com/a.png"),
    "image-bucket": image("gs://bucket/a.png"),
    "audio": user({"type": "input_audio", "input_audio": {"data": "c2ln", "format": "wav"}}),
    "audio-url": user({"type": "audio_url", "audio_url": {"url": "https://example.com/a.mp3"}}),
    "video-url": user({"type": "video_url", "video_url": {"url": "https://example.com/a.mp4"}}),
    "choices": {"n": 2},
}


def chat(model, **fields):
    return {"model": model, "messages": ASK, "max_tokens": 2000} | fields


def translations():
    for backend, (model, text, call, stream) in TRANSLATED.items():
        for name, fields in FIELDS.items():
            yield f"{backend}/{name}", CHAT, chat(model) | fields, {}, [text]
        yield f"{backend}/call", CHAT, chat(model, tools=TOOLS, **THINKS), {}, [call]
        yield f"{backend}/stream", CHAT, chat(model, **STREAM, **THINKS), {}, [stream]
        yield f"{backend}/stream-without-usage", CHAT, chat(model, stream=True), {}, [stream]
        yield f"{backend}/error", CHAT, chat(model), {}, [(400, "text/plain", b"no")]
        if backend != "gemini":
            yield f"{backend}/messages", MESSAGES, chat(model, system="Be brief."), {}, [text]
    for name, fields in GEMINI_FIELDS.items():
        yield f"gemini/{name}", CHAT, chat(GEMINI) | fields, {}, [TRANSLATED["gemini"][1]]
    quoted = say.generated({"text": '"yes"'})
    yield "gemini/guided_regex", CHAT, chat(GEMINI, guided_regex="y.s"), {}, [say.whole(quoted)]
    yield (
        "gemini/structured-regex",
        CHAT,
        chat(GEMINI, structured_outputs={"regex": "y.s"}, **STREAM),
        {},
        [say.events(quoted)],
    )
    search = chat(GEMINI, tools=[{"type": "google_search"}])
    yield "gemini/search", CHAT, search, {}, [say.whole(say.GROUNDED)]
    yield "gemini/search-stream", CHAT, search | STREAM, {}, [say.events(say.GROUNDED)]
    flex = say.converse({"text": "Sunny."}, serviceTier={"type": "flex"})
    yield "converse/service_tier", CHAT, chat("amazon.nova-pro-v1:0", service_tier="flex"), {}, [flex]
    effort = chat("amazon.nova-2-lite-v1:0", reasoning_effort="low")
    yield "converse/effort", CHAT, effort, {}, [TRANSLATED["converse"][1]]
    adaptive = chat("claude-sonnet-4-6", thinking={"type": "adaptive", "display": "omitted"}, reasoning_effort="low")
    yield "gcp-claude/adaptive", CHAT, adaptive, {}, [_CLAUDE[0]]
    pdf = {"type": "image_url", "image_url": {"url": "data:application/pdf;base64,c2ln"}}
    yield "gcp-claude/pdf", CHAT, chat(GCP_CLAUDE, **user(pdf)), {}, [_CLAUDE[0]]
    yield "gcp-claude/image-url", CHAT, chat(GCP_CLAUDE, **image("https://example.com/a.png")), {}, [_CLAUDE[0]]
    yield (
        "gcp-claude/serial",
        CHAT,
        chat(GCP_CLAUDE, tools=TOOLS, tool_choice="auto", parallel_tool_calls=False),
        {},
        [_CLAUDE[0]],
    )


def embeddings():
    document = {"task_type": "RETRIEVAL_DOCUMENT", "title": "Norway"}
    model = {"model": "text-embedding-005"}
    yield (
        "embeddings/title",
        EMBEDDINGS,
        model | {"input": "Oslo", "auto_truncate": True} | document,
        {},
        [say.predictions(1)],
    )
    items = [{"content": "Oslo"} | document, {"content": ["Bergen", "Bodø"], "task_type": "RETRIEVAL_QUERY"}]
    yield "embeddings/items", EMBEDDINGS, model | {"input": items}, {}, [say.predictions(3)]
    yield "embeddings/item", EMBEDDINGS, model | {"input": items[0]}, {}, [say.predictions(1)]
    override = {"input": items[:1], "task_type": "CLUSTERING"}
    yield "embeddings/override", EMBEDDINGS, model | override, {}, [say.predictions(1)]
    shorter = {"model": "gemini-embedding-001", "input": "Oslo", "dimensions": 2}
    yield "embeddings/shorter", EMBEDDINGS, shorter, {}, [say.predictions(1, (3, 4))]
    vector = say.whole({"embedding": {"values": [0.6, 0.8]}, "usageMetadata": {"promptTokenCount": 2}})
    newer = {"model": "gemini-embedding-2"}
    yield "embeddings/newer", EMBEDDINGS, newer | {"input": "Oslo", "auto_truncate": True} | document, {}, [vector]
    yield "embeddings/messages", EMBEDDINGS, newer | image(PNG), {}, [vector]
    titan = say.whole({"embedding": [0.6, 0.8], "inputTextTokenCount": 2})
    yield (
        "embeddings/titan",
        EMBEDDINGS,
        {"model": "amazon.titan-embed-text-v2:0", "input": "Oslo", "dimensions": 256},
        {},
        [titan],
    )


def passthrough():
    own = {"authorization": "Bearer client-key"}
    headers = own | {"x-custom": "1", "cookie": "a=b", "openai-organization": "o", "x-tenant-id": "acme"}
    yield "openai/headers", CHAT, chat("gpt-4o"), headers, [say.CHAT]
    yield "openai/stream", CHAT, chat("gpt-4o", **STREAM), {}, [say.CHAT_STREAM]
    yield "openai/stream-without-usage", CHAT, chat("gpt-4o", stream=True), {}, [say.CHAT_STREAM]
    yield "openai/messages", MESSAGES, chat("gpt-4o"), {}, [say.CHAT]
    yield "azure/text", CHAT, chat("azure-deployment"), {}, [say.CHAT]
    yield "anthropic/messages", MESSAGES, chat("claude-opus-4-5"), {"anthropic-version": "2023-06-01"}, [_CLAUDE[0]]
    yield "keyless/client-key", CHAT, chat("keyless"), own, [say.CHAT]
    yield "keyless/unauthorized", CHAT, chat("keyless"), own, [say.failure(401)]
    yield "aws-claude/client-key", MESSAGES, chat(AWS_CLAUDE), {"x-api-key": "client-key"}, [_CLAUDE[0]]


def failures():
    yield "openai/invalid", CHAT, chat("gpt-4o"), {}, [say.failure(400)]
    yield "openai/unauthorized", CHAT, chat("gpt-4o"), {}, [say.failure(401)]
    yield "openai/default-retry", CHAT, chat("gpt-4o"), {}, [say.failure(500), say.CHAT]
    yield "gateway/unknown-model", CHAT, chat("unknown"), {}, [say.CHAT]
    yield "gateway/malformed", CHAT, ["no object"], {}, [say.CHAT]
    yield (
        "retried/recovers",
        CHAT,
        chat("retried"),
        {},
        [say.failure(500), say.failure(429), say.failure(500), say.CHAT],
    )
    yield "retried/other-status", CHAT, chat("retried"), {}, [say.failure(502), say.CHAT]
    yield "retried/gives-up", CHAT, chat("retried"), {}, [say.failure(500)]
    yield "limited/first", CHAT, chat("limited"), {}, [say.CHAT]
    yield "limited/second", CHAT, chat("limited"), {}, [say.CHAT]


CASES = [*translations(), *embeddings(), *passthrough(), *failures()]
