"""Prints the names in an official SDK's request and usage types, one `kind name` pair per line.

`TEST_SDK` is `openai`, `anthropic` or `gemini`. `sdk_types.rs` checks that the gateway classifies every name.
"""

import os
import sys
from collections.abc import Iterator
from importlib import import_module
from typing import Literal, get_args, get_origin, get_type_hints

from pydantic import BaseModel
from typing_extensions import is_typeddict

Names = Iterator[tuple[str, str]]

# The members of an item or part that the gateway reads as further parts.
NESTED_PARTS = ("content", "output")
# Options of google-genai that configure the SDK and are never sent.
GEMINI_CLIENT_OPTIONS = {
    "automatic_continuation",
    "automatic_function_calling",
    "http_options",
    "should_return_http_response",
}
# Options that the SDK moves into `generationConfig`, although its `GenerationConfig` type lacks them.
GEMINI_GENERATION_OPTIONS = {"image_config"}
# Options that the SDK sends under another name.
GEMINI_WIRE_NAMES = {"generation_output_config": "outputConfig"}


def leaves(annotation: object) -> Iterator[object]:
    """Yields the classes and literal types inside unions, lists and aliases."""
    if get_origin(annotation) is Literal or (isinstance(annotation, type) and not get_origin(annotation)):
        yield annotation
    elif hasattr(annotation, "__value__"):
        yield from leaves(annotation.__value__)
    else:
        for argument in get_args(annotation):
            yield from leaves(argument)


def type_tags(annotation: object, nested: tuple[str, ...] = ()) -> Iterator[str]:
    """Yields the `type` values of the objects in `annotation`, and of those in their `nested` members."""
    pending, seen = list(leaves(annotation)), set()
    while pending:
        leaf = pending.pop()
        if is_typeddict(leaf) and leaf not in seen:
            seen.add(leaf)
            members = get_type_hints(leaf)
            yield from (tag for literal in leaves(members.get("type")) for tag in get_args(literal))
            pending += [inner for name in nested for inner in leaves(members.get(name))]


def counts(annotation: object, path: str = "") -> Names:
    """Yields the dotted path of every number in a usage type."""
    for leaf in leaves(annotation):
        if leaf in (int, float):
            yield "usage", path
        elif isinstance(leaf, type) and issubclass(leaf, BaseModel):
            leaf.model_rebuild()
            for name, field in leaf.model_fields.items():
                yield from counts(field.annotation, f"{path}.{field.alias or name}".removeprefix("."))


def request(params: type, *prompts: str) -> Names:
    """Yields the fields and tool types of a request, and the content types in its `prompts` fields."""
    fields = get_type_hints(params)
    yield from (("field", name) for name in fields)
    yield from (("tool", tag) for tag in type_tags(fields.get("tools")))
    yield from (("content", tag) for name in prompts for tag in type_tags(fields[name], NESTED_PARTS))


def openai() -> Names:
    chat = import_module("openai.types.chat.completion_create_params")
    legacy = import_module("openai.types.completion_create_params")
    responses = import_module("openai.types.responses.response_create_params")
    yield from request(chat.CompletionCreateParamsStreaming, "messages")
    yield from request(legacy.CompletionCreateParamsStreaming)
    yield from request(responses.ResponseCreateParamsStreaming, "input")
    yield from counts(import_module("openai.types").CompletionUsage)
    response = import_module("openai.types.responses").Response
    response.model_rebuild()
    yield from counts(response.model_fields["usage"].annotation)
    yield from counts(response.model_fields["tool_usage"].annotation, "tool_usage")


def anthropic() -> Names:
    for package, prefix in [("anthropic.types", ""), ("anthropic.types.beta", "Beta")]:
        params = import_module(f"{package}.message_create_params")
        yield from request(params.MessageCreateParamsStreaming, "messages", "system")
        for usage in ["Usage", "MessageDeltaUsage"]:
            yield from counts(getattr(import_module(package), prefix + usage))


def gemini() -> Names:
    types = import_module("google.genai.types")
    # The SDK's config mixes the request's top-level fields with those of its `generationConfig`.
    not_top_level = GEMINI_CLIENT_OPTIONS | GEMINI_GENERATION_OPTIONS | set(types.GenerationConfig.model_fields)
    for name, field in types.GenerateContentConfig.model_fields.items():
        if name not in not_top_level:
            yield "field", GEMINI_WIRE_NAMES.get(name, field.alias)
    yield from (("tool", field.alias) for field in types.Tool.model_fields.values())
    yield from (("part", field.alias) for field in types.Part.model_fields.values())
    yield from counts(types.GenerateContentResponseUsageMetadata)


if __name__ == "__main__":
    walk = {"openai": openai, "anthropic": anthropic, "gemini": gemini}[os.environ["TEST_SDK"]]
    sys.stdout.writelines(f"{kind} {name}\n" for kind, name in sorted(set(walk())))
