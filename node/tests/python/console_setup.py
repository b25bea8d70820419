"""A new user goes from an empty node to a team's budgeted call with a fallback, in Chromium and without YAML."""

import contextlib
import os
import re
import shutil
import socket
import socketserver
import threading

from console_pages import click, enter_with_token, inspect, open_page, press, save, visit
from playwright.sync_api import expect, sync_playwright
from processes import WORK, Node, address, until

KEY = os.environ["LLAMA_KEY"]
MODEL = "tiny-random"


class Relay(socketserver.ThreadingTCPServer):
    """Passes connections on to a server, until `cut` makes that server unreachable."""

    daemon_threads = True

    def __init__(self, url):
        self.target = ("127.0.0.1", int(url.rsplit(":", 1)[1]))
        self.clients = []
        super().__init__(("127.0.0.1", 0), None)
        self.url = f"http://127.0.0.1:{self.server_address[1]}"
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def finish_request(self, client, _):
        self.clients.append(client)
        with socket.create_connection(self.target) as server:
            threading.Thread(target=copy, args=(server, client), daemon=True).start()
            copy(client, server)

    def cut(self):
        self.shutdown()
        self.server_close()
        for client in self.clients:
            with contextlib.suppress(OSError):
                client.shutdown(socket.SHUT_RDWR)


def copy(source, sink):
    with contextlib.suppress(OSError):
        while data := source.recv(65_536):
            sink.sendall(data)
        sink.shutdown(socket.SHUT_WR)


def try_connection(page, url, key):
    page.fill("[name='value.url']", f"{url}/v1")
    page.fill("dialog [type=password]", key)
    click(page, "Test the connection")


def choose_own_server(page, name):
    page.check("[name=preset][value=url]")
    click(page, "Next")
    page.fill("dialog [name=name]", name)


def set_missing_price(page, model):
    expect(page.locator("dialog .note")).to_contain_text(f"needs a price for {model}")
    page.fill("dialog [name=input]", "10")
    page.fill("dialog [name=output]", "20")
    inspect(page, "price")
    click(page, "Review the price")
    expect(page.locator("#review")).to_contain_text(f"PriceList price-{model} created")
    click(page, "Save and continue")


def connect_provider(page, url):
    expect(page.locator("#progress")).to_contain_text("0 of 4")
    press(page, "Add a provider")
    expect(page.locator(".tiles")).to_be_visible()
    inspect(page, "presets")
    choose_own_server(page, "primary")
    try_connection(page, f"http://{address()}", KEY)
    expect(page.locator("#test")).to_contain_text("refused")
    try_connection(page, url, "sk-wrong")
    expect(page.locator("#test")).to_contain_text("401")
    inspect(page, "wrong-key")
    try_connection(page, url, KEY)
    expect(page.get_by_role("checkbox", name=MODEL)).to_be_checked()
    inspect(page, "pick-models")
    click(page, "Review")
    page.get_by_text("Manifest for Git").click()
    expect(page.locator(".manifest")).to_contain_text("kind: AIServiceBackend")
    assert KEY not in page.content()
    inspect(page, "review-provider")
    save(page, "AIServiceBackend primary created")
    page.reload()
    expect(page.locator("#progress")).to_contain_text("1 of 4")


def create_team_and_key(page):
    expect(page.locator("#step-request")).to_contain_text(f"{MODEL} has no price")
    click(page, "New team")
    page.fill("dialog [name=name]", "research")
    page.fill("dialog [name=budget]", "250")
    inspect(page, "new-team")
    click(page, "Review")
    set_missing_price(page, MODEL)
    save(page, "Team research created")
    expect(page.locator("#progress")).to_contain_text("2 of 4")
    click(page, "New key")
    expect(page.locator("dialog [name=team]")).to_have_value("research")
    page.fill("dialog [name=owner]", "notebook")
    click(page, "Create")
    expect(page.locator("#step-key pre")).to_contain_text("sk-tollgate-")
    return page.inner_text("#step-key pre")


def send_first_request(page):
    click(page, "Send")
    expect(page.locator("#result .badge")).to_have_text("200")
    expect(page.locator("#progress")).to_contain_text("4 of 4")
    inspect(page, "setup-done")


def add_fallback(page):
    visit(page, "Providers")
    click(page, "Add a provider")
    choose_own_server(page, "spare")
    try_connection(page, os.environ["FALLBACK"], KEY)
    page.get_by_role("checkbox", name=MODEL).uncheck()
    page.fill("[name=other_models]", "spare-model")
    click(page, "Review")
    set_missing_price(page, "spare-model")
    save(page, "AIServiceBackend spare created")
    visit(page, "Models")
    click(page, f"Edit {MODEL}")
    click(page, "Add a fallback")
    inspect(page, "routing-form")
    click(page, "Review")
    save(page, "spare")
    expect(page.locator("#routing tr", has_text=MODEL).locator(".target").last).to_contain_text("sparefallback")
    inspect(page, "routing")


def fallback_serves_within_the_budget(page):
    page.select_option("[name=trial_model]", MODEL)
    click(page, "Send")
    expect(page.locator("#result .badge")).to_have_text("200")
    page.get_by_role("link", name="See this request").click()
    expect(page.locator("#request")).to_contain_text("spare")
    visit(page, "Teams")
    page.get_by_role("link", name="research").click()
    expect(page.locator("#budgets")).to_contain_text(re.compile(r"\$0\.0*[1-9]\d* of \$250\.00"))
    inspect(page, "team")


def add_alias_with_a_canary(page):
    visit(page, "Models")
    click(page, "New alias")
    page.fill("dialog [name=name]", "fast")
    click(page, "Add a canary")
    for field in page.locator("dialog [name=model]").all():
        field.fill(MODEL)
    click(page, "Review")
    save(page, "fast")
    alias = page.locator("#routing tr", has_text="fast")
    expect(alias.locator(".target")).to_contain_text(["90 %", "10 %"])
    # A provider's list has its aliases and fallbacks too, which saving that list must not alter.
    visit(page, "Providers")
    click(page, "Edit spare")
    click(page, "Review")
    expect(page.locator("dialog")).to_contain_text("This changes nothing.")
    click(page, "Close")
    visit(page, "Models")
    click(page, "Remove fast")
    save(page, "fast", "Remove the name")
    expect(alias).to_have_count(0)


def maintain_providers(page, node, key):
    # One failure does not change a backend's health.
    for _ in range(5):
        node.chat(MODEL, key)
    visit(page, "Providers")
    primary = page.locator("#providers tr", has_text="primary")
    expect(primary).to_contain_text(re.compile("degraded|down"))
    inspect(page, "providers")
    click(page, "Disable primary")
    click(page, "Disable the provider")
    expect(primary).to_contain_text("disabled")
    click(page, "Enable primary")
    click(page, "Enable the provider")
    expect(primary).not_to_contain_text("disabled")

    click(page, "Rotate key spare")
    page.fill("dialog [type=password]", "sk-next")
    click(page, "Test and review")
    expect(page.locator("#test")).to_contain_text("401")
    page.check("[name=ignores_failure]")
    click(page, "Test and review")
    save(page, "API key(hidden)")
    click(page, "Test spare")
    expect(page.locator("dialog .outcome")).to_contain_text("401")
    click(page, "Close")

    click(page, "Edit spare")
    page.fill("[name=other_models]", "second-model")
    click(page, "Review")
    set_missing_price(page, "second-model")
    save(page, "Rules")
    expect(page.locator("#providers")).to_contain_text("second-model")
    click(page, "Remove primary")
    save(page, "AIServiceBackend primary deleted", "Remove the provider")
    expect(primary).to_have_count(0)
    stored = page.evaluate("JSON.stringify([{...localStorage}, {...sessionStorage}, location.href])")
    assert "sk-" not in stored, stored


def failed_requests_come_before_the_setup(page):
    node = Node(WORK / "failing", TOLLGATE_ADMIN_TOKEN="root")
    with contextlib.suppress(OSError):
        node.chat("unknown")
    until("the logged request", lambda: "unknown" in node.type("requests", "--admin-token", "root"))
    enter_with_token(page, node, "root")
    expect(page.locator("h1")).to_have_text("Overview")
    visit(page, "Setup")


def main():
    print(f"logs and screenshots are in {WORK}")
    node = Node(WORK / "node", TOLLGATE_ADMIN_TOKEN="root")
    primary = Relay(os.environ["PRIMARY"])
    errors = []
    expect.set_options(timeout=60_000)
    with sync_playwright() as playwright:
        page = open_page(playwright.chromium.launch(executable_path=shutil.which("chromium")), errors)
        enter_with_token(page, node, "root")
        expect(page.locator("h1")).to_have_text("Setup")
        for title in ["Providers", "Models", "Guardrails", "MCP servers", "Teams", "Setup"]:
            visit(page, title)
            inspect(page, f"empty-{title}")
        connect_provider(page, primary.url)
        key = create_team_and_key(page)
        send_first_request(page)
        add_fallback(page)
        primary.cut()
        fallback_serves_within_the_budget(page)
        add_alias_with_a_canary(page)
        maintain_providers(page, node, key)
        failed_requests_come_before_the_setup(page)
    assert not errors, errors


main()
