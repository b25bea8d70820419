"""A client with the official package that does what the official MCP conformance suite asks of clients, OAuth aside.

    conformance client --scenario NAME --command "python mcp_drive.py [--gateway PROGRAM MANIFEST]"

The suite plays a server for each scenario and adds its URL to the command. What it says in variables is followed:

    MCP_CONFORMANCE_PROTOCOL_VERSION    a revision with sessions, or one without
    MCP_CONFORMANCE_CONTEXT             JSON; its `toolCalls` are the calls to make

Without such, each tool is called, with arguments made up from its schema, and each prompt and resource is read. The client
answers whatever it is asked on the way.

With a gateway, a `tollgate` of its own stands between: it has the manifest, in which SERVER_PORT and SERVER_PATH stand for
the suite's server, and is asked at /mcp.
"""

import argparse
import asyncio
import contextlib
import json
import os
import pathlib
import subprocess
import tempfile
import urllib.parse
import warnings

import mcp_types as types
import pydantic
from mcp import Client
from mcp.shared.exceptions import MCPDeprecationWarning, MCPError
from mcp_types.version import MODERN_PROTOCOL_VERSIONS

from expect import eventually

warnings.filterwarnings("ignore", category=MCPDeprecationWarning)

# The suite gives up after 30 s, and would leave the gateway behind.
TIMEOUT_S = 20

MADE_UP = {"string": "word", "integer": 2, "number": 2.5, "boolean": True, "array": [], "object": {}, "null": None}


def made_up(schema):
    """A value for each property: its default, its first choice, or any of its type."""
    return {
        name: part.get("default", part.get("enum", [MADE_UP.get(part.get("type"))])[0])
        for name, part in schema.get("properties", {}).items()
    }


async def fill_in(_context, params):
    """A user who leaves the form as it is and sends it off."""
    return types.ElicitResult(action="accept", content=made_up(params.requested_schema))


async def think(_context, _params):
    return types.CreateMessageResult(
        role="assistant", content=types.TextContent(text="Paris"), model="made-up", stop_reason="endTurn"
    )


async def show_roots(_context):
    return types.ListRootsResult(roots=[types.Root(uri="file:///work", name="work")])


async def say(what, answer):
    """Prints an answer. A server may say no, or answer without a `resultType`, which the package does not read."""
    try:
        print(f"{what}: {(await answer).model_dump_json(by_alias=True, exclude_none=True)}", flush=True)
    except (MCPError, pydantic.ValidationError) as error:
        print(f"{what}: {error}", flush=True)


def call_of(tool, tools):
    """A call of a tool. One that wants a schema gets that of the first tool, as the client has it."""
    arguments = made_up(tool.input_schema)
    if "schema" in arguments:
        arguments["schema"] = tools[0].input_schema
    return {"name": tool.name, "arguments": arguments}


async def drive(url, revision, calls):
    """Uses all that the server at `url` offers, or makes these calls of its tools."""
    client = Client(
        url,
        mode="auto" if revision in MODERN_PROTOCOL_VERSIONS else "legacy",
        read_timeout_seconds=TIMEOUT_S,
        client_info=types.Implementation(name="mcp_drive", version="1.0.0"),
        elicitation_callback=fill_in,
        sampling_callback=think,
        list_roots_callback=show_roots,
    )
    async with client:
        print(f"speaks {client.protocol_version}", flush=True)
        tools = (await client.list_tools()).tools
        for call in calls or [call_of(tool, tools) for tool in tools]:
            await say(call["name"], client.call_tool(call["name"], call["arguments"]))
        if client.server_capabilities.prompts:
            for prompt in (await client.list_prompts()).prompts:
                arguments = {argument.name: "word" for argument in prompt.arguments or []}
                await say(prompt.name, client.get_prompt(prompt.name, arguments))
        if client.server_capabilities.resources:
            for resource in (await client.list_resources()).resources:
                await say(resource.uri, client.read_resource(resource.uri))


@contextlib.contextmanager
def gateway(program, manifest, server):
    """The URL of a gateway in front of the server."""
    parts = urllib.parse.urlsplit(server)
    text = pathlib.Path(manifest).read_text()
    text = text.replace("SERVER_PORT", str(parts.port)).replace("SERVER_PATH", parts.path or "/")
    with tempfile.TemporaryDirectory() as folder:
        file, log = pathlib.Path(folder, "manifest.yaml"), pathlib.Path(folder, "output")
        file.write_text(text)
        flags = "--listen 127.0.0.1:0 --admin 127.0.0.1:0 --cluster 127.0.0.1:0 --access-log off"
        variables = {**os.environ, "TOLLGATE_DATA": f"{folder}/data", "NO_COLOR": "1"}
        with log.open("w") as output:
            process = subprocess.Popen(
                [program, "run", *flags.split(), "-f", file], env=variables, stdout=output, stderr=output
            )

        def announced():
            assert process.poll() is None, log.read_text()
            return log.read_text().partition("clients on ")[2].split()

        try:
            yield f"{eventually(announced, log.read_text)[0]}/mcp"
        finally:
            process.kill()
            process.wait()


def main():
    parser = argparse.ArgumentParser(description="An MCP client for the conformance suite")
    parser.add_argument("--gateway", nargs=2, metavar=("PROGRAM", "MANIFEST"), help="put between client and server")
    parser.add_argument("url")
    options = parser.parse_args()
    revision = os.environ.get("MCP_CONFORMANCE_PROTOCOL_VERSION", MODERN_PROTOCOL_VERSIONS[-1])
    calls = json.loads(os.environ.get("MCP_CONFORMANCE_CONTEXT", "{}")).get("toolCalls")
    between = gateway(*options.gateway, options.url) if options.gateway else contextlib.nullcontext(options.url)
    with between as url:
        asyncio.run(drive(url, revision, calls))


if __name__ == "__main__":
    main()
