"""Teams in Chromium. A proxy sends each request to the next of three nodes. Screenshots stay in the work folder."""

import http.client
import itertools
import json
import os
import shutil
import subprocess
import threading
import urllib.error
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from playwright.sync_api import expect, sync_playwright
from processes import TOLLGATE, WORK, Node, address, start, until

URL = os.environ["ADMIN_URL"]
MANIFEST = f"""
kind: SignIn
metadata: {{name: company}}
spec:
  issuer: {os.environ["ISSUER"]}
  clientID: tollgate
  clientSecretRef: {{name: openid, key: secret}}
  url: {URL}
  roles:
  - {{group: platform, role: admin}}
  - {{group: "lead-*", role: team-admin, team: "*"}}
  - {{group: "team-*", role: member, team: "*"}}
---
kind: Secret
metadata: {{name: openid}}
stringData: {{secret: a secret with spaces & signs}}
---
kind: Budget
metadata: {{name: teams}}
spec: {{per: [team], limit: 100 USD, window: {{every: year}}}}
---
kind: Budget
metadata: {{name: people}}
spec: {{match: {{user: "*"}}, per: [user], limit: 10 USD, window: {{every: year}}}}
""" + "".join(
    f"---\nkind: Consumer\nmetadata: {{name: zebra-{n}}}\nspec: {{team: zebra-{n}, apiKeys: [{{key: sk-{n}}}]}}\n"
    for n in range(40)
)


def cluster():
    provider = address()
    start("provider", [TOLLGATE, "simulate-provider", "--listen", provider])
    (WORK / "teams.yaml").write_text(MANIFEST)
    variables = {"OPENAI_API_KEY": "any", "OPENAI_BASE_URL": f"http://{provider}/v1", "TOLLGATE_ADMIN_TOKEN": "root"}
    wait = ["--admission-wait", "30s"]
    first = Node(WORK / "one", "-f", WORK / "teams.yaml", *wait, **variables)
    nodes = [first] + [Node(WORK / name, *first.join, *wait, **variables) for name in ["two", "three"]]
    turns = itertools.cycle(nodes)

    class Proxy(BaseHTTPRequestHandler):
        def forward(self):
            node = http.client.HTTPConnection(next(turns).admin)
            body = self.rfile.read(int(self.headers.get("content-length", 0)))
            node.request(self.command, self.path, body, dict(self.headers))
            response = node.getresponse()
            self.send_response_only(response.status)
            for name, value in response.getheaders():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(response.read())

        do_GET = do_POST = forward

    proxy = ThreadingHTTPServer(("127.0.0.1", int(URL.rsplit(":", 1)[1])), Proxy)
    threading.Thread(target=proxy.serve_forever, daemon=True).start()
    return nodes


def status(node, key):
    try:
        node.chat("gpt-5", key)
    except urllib.error.HTTPError as error:
        return error.code
    return 200


def open_page(browser, errors):
    page = browser.new_context(viewport={"width": 1280, "height": 800}).new_page()
    page.set_default_timeout(60_000)
    page.on("pageerror", lambda error: errors.append(error))
    # The provider's pages import a font.
    page.route("https://**", lambda route: route.abort())
    return page


def sign_in(page, name):
    page.fill("[name=login]", name)
    page.fill("[name=password]", "any")
    page.get_by_role("button", name="Sign-in").click()
    page.get_by_role("button", name="Continue").click()


def screenshots(page, name):
    for width in [375, 1280]:
        page.set_viewport_size({"width": width, "height": 800})
        page.evaluate("show()")
        expect(page.locator("main .stale")).to_have_count(0)
        page.screenshot(path=WORK / f"{name}-{width}.png", full_page=True)
        assert page.evaluate(
            "[...document.querySelectorAll('body, section')].every(e => e.scrollWidth <= e.clientWidth)"
        )


def member_uses_the_cli(page, nodes):
    environment = {"HOME": str(WORK), "BROWSER": "true", "PATH": os.environ["PATH"]}
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    for options in [[], ["--no-browser"]]:
        with subprocess.Popen(
            [TOLLGATE, "login", "--admin", URL, *options], env=environment, text=True, **pipes
        ) as cli:
            try:
                page.context.clear_cookies()
                page.goto(next(line for line in cli.stderr if line.startswith("http")).strip())
                sign_in(page, "mia")
                expect(page.locator("body")).to_contain_text("Paste this code" if options else "your terminal")
                output, errors = cli.communicate(page.inner_text("body").split()[-1] + "\n", timeout=60)
            finally:
                cli.kill()
        assert output == "Signed in as mia@example.com: member, team search.\n", errors
    # The provider accepts each refresh token once, and agents ask for tokens at the same time.
    file = WORK / ".config/tollgate/sessions.json"
    for node in nodes:
        file.write_text(json.dumps({URL: json.loads(file.read_text())[URL] | {"received_ms": 0}}))
        commands = [subprocess.Popen([TOLLGATE, "token"], env=environment, text=True, **pipes) for _ in range(3)]
        for token, errors in [command.communicate(timeout=60) for command in commands]:
            assert status(node, token.strip()) == 200, errors


def lead_uses_the_dashboard(page, nodes):
    page.goto(f"{URL}/?by=consumer")
    expect(page.locator("#sso")).to_be_visible()
    page.screenshot(path=WORK / "sign-in.png")
    page.click("#sso")
    sign_in(page, "lena")
    expect(page.locator("#who")).to_have_text("lena@example.com · team-admin")
    assert page.url == f"{URL}/?by=consumer", page.url

    page.click("#new-key")
    page.fill("#create [name=owner]", "indexer")
    page.screenshot(path=WORK / "new-key.png")
    page.get_by_role("button", name="Create", exact=True).click()
    expect(page.locator("#created-name")).to_have_text("search.indexer/key-1")
    key = page.input_value("#secret")
    page.click("#done")
    until("the key on another node", lambda: status(nodes[2], key) == 200)
    expect(page.locator("#spenders")).to_contain_text("search.indexer")
    expect(page.locator("#total")).to_contain_text("10 requests")

    page.locator("#budgets tr", has_text="mia@").get_by_role("button", name="Grant").click()
    page.fill("#give [name=amount]", "500")
    page.fill("#give [name=reason]", "launch")
    page.get_by_role("button", name="Grant it").click()
    expect(page.locator("#give [role=alert]")).to_contain_text("more than your team has left")
    page.fill("#give [name=amount]", "$5")
    page.get_by_role("button", name="Grant it").click()
    expect(page.locator("#budgets")).to_contain_text("of $15.00")
    expect(page.locator("#budgets button")).to_have_count(1)
    screenshots(page, "lead")

    with page.expect_download() as download:
        page.click("#csv")
    report = download.value.path().read_text("utf-8-sig")
    assert "search.indexer" in report and "mia@example.com" in report, report
    assert "zebra" not in report + page.inner_text("body")

    page.locator("#keys tr", has_text="indexer").get_by_role("button", name="Revoke").click()
    page.get_by_role("button", name="Revoke the key").click()
    until("the key to end on all nodes", lambda: all(status(node, key) == 401 for node in nodes))
    page.select_option("#teams", "ads")
    expect(page.locator("#who")).to_have_text("lena@example.com · member")
    page.click("#sign-out")
    expect(page.locator("#sso")).to_be_visible()


def admin_pages_and_filters(page):
    page.goto(URL)
    page.fill("#token", "wrong")
    page.keyboard.press("Enter")
    expect(page.locator("#refusal")).not_to_be_empty()
    page.fill("#token", "root")
    page.keyboard.press("Enter")
    expect(page.locator("#budgets-pager")).to_contain_text("1–15 of 42")
    screenshots(page, "admin")
    page.locator("#keys-pager").get_by_role("link", name="next").click()
    expect(page.locator("#keys-pager")).to_contain_text("16–30 of 40")
    page.select_option("[name=by]", "team")
    for label in ["16–30", "31–41"]:
        page.locator("#spenders-pager").get_by_role("link", name="next").click()
        expect(page.locator("#spenders-pager")).to_contain_text(label)
    page.fill("[name=budgets_search]", "zebra-39")
    expect(page.locator("#budgets td.text")).to_have_text(["default/teams, team=zebra-39"])
    page.fill("[name=budgets_search]", "")
    page.fill("#filters [name=team]", "zebra-7")
    page.wait_for_timeout(500)  # The search's delayed refresh must not erase what is being typed.
    page.keyboard.press("Enter")
    expect(page.locator("#budgets td.text")).to_have_text(["default/teams, team=zebra-7"])
    expect(page.locator("#keys td.text")).to_have_text(["zebra-7/key-1"])
    expect(page.locator("#incidents")).to_have_text("none")
    expect(page.locator("#total")).to_contain_text(", 1 requests")


def main():
    print(f"logs and screenshots are in {WORK}")
    nodes, errors = cluster(), []
    for n in range(40):
        nodes[n % 3].chat("gpt-5", f"sk-{n}")
    expect.set_options(timeout=60_000)
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"))
        member_uses_the_cli(open_page(browser, errors), nodes)
        lead_uses_the_dashboard(open_page(browser, errors), nodes)
        admin_pages_and_filters(open_page(browser, errors))
    assert not errors, errors


main()
