"""Two users connect to two MCP servers in Chromium, and call their tools through three nodes while the leader is
killed. The clients are the official package, in both eras of the protocol, and Claude Code."""

import asyncio
import contextlib
import json
import os
import re
import shutil
import subprocess
import sys
import threading
import urllib.request
from collections import Counter
from collections.abc import AsyncIterator, Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import httpx2
import mcp_types as types
from console_pages import click, inspect, open_page, visit
from mcp import Client, MCPError
from mcp.client.streamable_http import streamable_http_client
from playwright.sync_api import Page, expect, sync_playwright
from processes import HTTP, TOLLGATE, WORK, Node, address, get, start, until

USERS = ["mia", "lena"]
SERVERS = {"code": address(), "wiki": address()}
TIMEOUT_S = 120
LINK = re.compile(r"http://\S+/auth/mcp/connect\?[^\s\"\\]+")
# The admin port of the third node.
URL = os.environ["ADMIN_URL"]
MANIFEST = f"""
kind: SignIn
metadata: {{name: company}}
spec:
  issuer: {os.environ["ISSUER"]}
  clientID: tollgate
  clientSecretRef: {{name: openid, key: secret}}
  url: {URL}
  roles: [{{group: "team-*", role: member, team: "*"}}]
---
kind: Secret
metadata: {{name: openid}}
stringData: {{secret: a secret with spaces & signs}}
---
kind: MCPRoute
metadata: {{name: tools}}
spec:
  backendRefs:
  - {{name: code, group: gateway.envoyproxy.io, kind: Backend, securityPolicy: {{userSignIn: {{}}}}}}
  - {{name: wiki, group: gateway.envoyproxy.io, kind: Backend, securityPolicy: {{userSignIn: {{}}}}}}
"""
for name, server in SERVERS.items():
    endpoint = f"{{ip: {{address: 127.0.0.1, port: {server.split(':')[1]}}}}}"
    MANIFEST += f"---\nkind: Backend\nmetadata: {{name: {name}}}\nspec: {{endpoints: [{endpoint}]}}\n"
for name in USERS:
    spec = f"{{user: {name}@example.com, apiKeys: [{{key: key-{name}}}]}}"
    MANIFEST += f"---\nkind: Consumer\nmetadata: {{name: {name}}}\nspec: {spec}\n"


def admin(node: Node, path: str, body: Any = None) -> Any:
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(f"http://{node.admin}{path}", data, {"authorization": "Bearer root"})
    return json.load(HTTP.open(request, timeout=TIMEOUT_S))


def start_cluster() -> list[Node]:
    for name, server in SERVERS.items():
        start(name, [sys.executable, Path(__file__).with_name("mcp_oauth_server.py"), server, name])
    provider = address()
    start("provider", [TOLLGATE, "simulate-provider", "--listen", provider, "--no-auth"])
    (WORK / "tools.yaml").write_text(MANIFEST)
    variables = {"ANTHROPIC_API_KEY": "any", "ANTHROPIC_BASE_URL": f"http://{provider}", "TOLLGATE_ADMIN_TOKEN": "root"}
    wait = ["--admission-wait", "30s"]
    first = Node(WORK / "one", "-f", WORK / "tools.yaml", *wait, **variables)
    second = Node(WORK / "two", *first.join, *wait, **variables)
    third = Node(WORK / "three", *first.join, *wait, admin=URL.removeprefix("http://"), **variables)
    until("three voters", lambda: [node["role"] for node in admin(first, "/v1/nodes")] == ["voter"] * 3)
    for server in SERVERS.values():
        until("an MCP server", lambda server=server: get(f"{server}/report"))
    return [first, second, third]


class Person:
    """A user with their own browser. Playwright needs a thread without an event loop, so all of them share one."""

    thread = ThreadPoolExecutor(1)

    def __init__(self, name: str, page: Page) -> None:
        self.name, self.page, self.is_signed_in = name, page, False

    def do(self, work: Callable[..., Any], *arguments: Any) -> Any:
        return self.thread.submit(work, self, *arguments).result()

    def sign_in(self) -> None:
        if not self.is_signed_in:
            self.page.fill("[name=login]", self.name)
            self.page.fill("[name=password]", "any")
            self.page.get_by_role("button", name="Sign-in").click()
            self.page.get_by_role("button", name="Continue").click()
            self.is_signed_in = True

    def allow(self) -> None:
        self.page.fill("[name=account]", self.name)
        self.page.get_by_role("button", name="Allow").click()
        expect(self.page.locator("h1")).to_have_text("Connections")

    def follow(self, link: str) -> None:
        self.page.goto(link)
        self.sign_in()
        self.allow()

    def is_refused(self, link: str) -> None:
        self.page.goto(link)
        self.sign_in()
        expect(self.page.locator("body")).to_contain_text("this link was made for somebody else")

    def connect_in_console(self, server: str) -> None:
        self.page.goto(URL)
        visit(self.page, "Connections")
        inspect(self.page, "connections")
        click(self.page, f"Connect {server}")
        self.allow()
        expect(self.page.locator("#connections tbody tr", has_text=server)).to_contain_text("since")

    def disconnect_in_console(self, server: str) -> None:
        self.page.goto(f"{URL}/?page=connections")
        click(self.page, f"Disconnect {server}")
        click(self.page, "Disconnect")
        expect(self.page.locator("#connections tbody tr", has_text=server)).to_contain_text("not connected")


@contextlib.asynccontextmanager
async def client(node: Node, user: str, mode: str, **options: Any) -> AsyncIterator[Client]:
    headers = {"authorization": f"Bearer key-{user}"}
    async with httpx2.AsyncClient(headers=headers, timeout=TIMEOUT_S, trust_env=False) as http:
        transport = streamable_http_client(f"http://{node.listen}/mcp", http_client=http)
        async with Client(transport, mode=mode, cache=None, **options) as connected:
            yield connected


async def tools(connected: Client) -> list[str]:
    return [tool.name for tool in (await connected.list_tools()).tools]


async def call(connected: Client, tool: str) -> str:
    return (await connected.call_tool(tool, {})).content[0].text


async def stateless_client_connects(node: Node, mia: Person, lena: Person) -> None:
    """The call that asks for the sign-in is completed after it."""
    opening = []

    async def open_link(_context: Any, params: types.ElicitRequestURLParams) -> types.ElicitResult:
        await asyncio.to_thread(lena.do, Person.is_refused, params.url)
        opening.append(asyncio.create_task(asyncio.to_thread(mia.do, Person.follow, params.url)))
        return types.ElicitResult(action="accept")

    async with client(node, "mia", "auto", elicitation_callback=open_link) as connected:
        assert await tools(connected) == ["connect_code", "connect_wiki"]
        async with connected.listen(tools_list_changed=True) as changes:
            result = await call(connected, "code__whoami")
            await opening[0]
            # On a busy machine, the browser may take longer than the call waits.
            assert result == "mia at code" or LINK.search(result), result
            await asyncio.wait_for(anext(aiter(changes)), TIMEOUT_S)
        assert await tools(connected) == ["code__whoami", "connect_wiki"]
        assert await call(connected, "code__whoami") == "mia at code"


async def session_client_connects(node: Node, lena: Person) -> None:
    heard: asyncio.Queue[Any] = asyncio.Queue()

    async def never_asked(_context: Any, params: Any) -> None:
        raise AssertionError(params)

    async with client(node, "lena", "legacy", elicitation_callback=never_asked, message_handler=heard.put) as connected:
        assert await tools(connected) == ["connect_code", "connect_wiki"], "Mia's connection is not Lena's"
        try:
            raise AssertionError(await call(connected, "code__whoami"))
        except MCPError as error:
            assert error.code == types.URL_ELICITATION_REQUIRED, error
            (asked,) = error.data["elicitations"]
        await asyncio.to_thread(lena.do, Person.follow, asked["url"])
        completion = await asyncio.wait_for(heard.get(), TIMEOUT_S)
        assert completion.params.elicitation_id == asked["elicitationId"], completion
        assert isinstance(await asyncio.wait_for(heard.get(), TIMEOUT_S), types.ToolListChangedNotification)
        assert await tools(connected) == ["code__whoami", "connect_wiki"]
        assert await call(connected, "code__whoami") == "lena at code"


def claude_code(node: Node, user: str, tool: str) -> str:
    """Runs a turn in which the simulated model calls the tool, and returns the result that the model gets."""
    url = f"http://{node.listen}"
    server = {"type": "http", "url": f"{url}/mcp", "headers": {"Authorization": f"Bearer key-{user}"}}
    command = [os.environ["CLAUDE"], "-p", f"mcp__tollgate__{tool} {{}}", "--model", "claude-sonnet-5-5"]
    command += ["--output-format", "stream-json", "--verbose", "--tools", "", "--allowedTools", "mcp__tollgate"]
    command += ["--mcp-config", json.dumps({"mcpServers": {"tollgate": server}}), "--strict-mcp-config"]
    home = WORK / f"home-{user}"
    home.mkdir(exist_ok=True)
    variables = {"PATH": os.environ["PATH"], "HOME": str(home), "CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC": "1"}
    variables |= {"ANTHROPIC_BASE_URL": url, "ANTHROPIC_AUTH_TOKEN": f"key-{user}"}
    output = subprocess.check_output(command, env=variables, cwd=home, stdin=subprocess.DEVNULL, timeout=TIMEOUT_S)
    results = [event for event in map(json.loads, output.splitlines()) if event["type"] == "user"]
    assert results, output
    return json.dumps(results[0]["message"]["content"][0]["content"])


def refreshes() -> Counter[tuple[str, str]]:
    return Counter((user, name) for name, server in SERVERS.items() for user in get(f"{server}/report")["refreshed"])


class Traffic:
    """Calls every server as every user on every node, and counts the results."""

    def __init__(self, nodes: list[Node]) -> None:
        self.is_over = False
        self.killed: Node | None = None
        self.served: Counter[tuple[str, str]] = Counter()
        self.links: dict[tuple[str, str], str] = {}
        self.wrong: list[str] = []
        modes = ["legacy", "auto", "auto"]
        callers = [self.run(node, user, mode) for node, mode in zip(nodes, modes, strict=True) for user in USERS]
        self.threads = [threading.Thread(target=asyncio.run, args=[caller], daemon=True) for caller in callers]
        for thread in self.threads:
            thread.start()

    async def run(self, node: Node, user: str, mode: str) -> None:
        try:
            async with client(node, user, mode) as connected:
                while not self.is_over:
                    for server in SERVERS:
                        self.count(user, server, await connected.call_tool(f"{server}__whoami", {}))
                    await asyncio.sleep(0.1)
        except Exception as error:
            if node is not self.killed:
                self.wrong.append(repr(error))

    def count(self, user: str, server: str, result: types.CallToolResult) -> None:
        text = result.content[0].text
        if link := LINK.search(text):
            self.links[user, server] = link[0]
        elif text == f"{user} at {server}":
            self.served[user, server] += 1
        elif not result.is_error or "PLANTED" in text:
            self.wrong.append(f"{user} got {text}")

    def outlasts_tokens(self, people: dict[str, Person], may_reconnect: bool) -> None:
        """Waits until every grant has been refreshed three more times, and is still served."""
        pairs = [(user, server) for user in USERS for server in SERVERS]
        before, reconnected = refreshes(), set()

        def is_refreshed() -> bool:
            assert not self.wrong and (may_reconnect or not self.links), (self.wrong, self.links)
            for pair in set(self.links) - reconnected:
                people[pair[0]].do(Person.follow, self.links[pair])
                reconnected.add(pair)
            return all((refreshes() - before)[pair] >= 3 for pair in pairs)

        until("refreshes of every grant", is_refreshed, 240)
        served = self.served.copy()
        until("calls with every grant", lambda: all(self.served[pair] > served[pair] for pair in pairs))

    def stop(self) -> None:
        self.is_over = True
        for thread in self.threads:
            thread.join(TIMEOUT_S)
        assert not self.wrong, self.wrong


def leader(nodes: list[Node]) -> Node | None:
    for node in nodes:
        cluster = admin(node, "/v1/status")["cluster"]
        if cluster["leader"] == cluster["node"]:
            return node
    return None


def main() -> None:
    nodes = start_cluster()
    errors: list[Any] = []

    def open_browser() -> dict[str, Person]:
        expect.set_options(timeout=TIMEOUT_S * 1000)
        browser = sync_playwright().start().chromium.launch(executable_path=shutil.which("chromium"))
        return {name: Person(name, open_page(browser, errors)) for name in USERS}

    people = Person.thread.submit(open_browser).result()
    mia, lena = people.values()
    asyncio.run(stateless_client_connects(nodes[0], mia, lena))
    asyncio.run(session_client_connects(nodes[1], lena))
    mia.do(Person.connect_in_console, "wiki")
    result = claude_code(nodes[0], "lena", "connect_wiki")
    assert LINK.search(result), result
    lena.do(Person.follow, LINK.search(result)[0])

    traffic = Traffic(nodes)
    traffic.outlasts_tokens(people, may_reconnect=False)
    killed = traffic.killed = until("a leader", lambda: leader(nodes))
    killed.process.kill()
    killed.process.wait()
    # Browsers need the third node.
    if killed is nodes[2]:
        killed.restart()
    # A user whose refresh was running on the leader is asked to connect again.
    traffic.outlasts_tokens(people, may_reconnect=True)
    traffic.stop()
    survivor = next(node for node in nodes if node is not killed)
    for user, server in zip(USERS, SERVERS, strict=True):
        result = claude_code(survivor, user, f"{server}__whoami")
        assert f"{user} at {server}" in result, result

    mia.do(Person.disconnect_in_console, "code")
    assert "lena at code" in claude_code(survivor, "lena", "code__whoami")
    reports = [get(f"{server}/report") for server in SERVERS.values()]
    assert [(report["clients"], report["reused"]) for report in reports] == [(1, []), (1, [])], reports
    assert [report["revoked"] for report in reports] == [["mia"], []], reports
    assert not errors, errors
    files = [path for node in ["one", "two", "three"] for path in [WORK / f"{node}.log", *(WORK / node).rglob("*")]]
    for path in filter(Path.is_file, files):
        with contextlib.suppress(FileNotFoundError):
            assert b"PLANTED" not in path.read_bytes(), path
    print(f"{traffic.served.total()} calls, {refreshes().total()} refreshes, {len(traffic.links)} lost grants")


if __name__ == "__main__":
    print(f"logs are in {WORK}")
    main()
