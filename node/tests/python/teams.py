"""The console in Chromium. A proxy sends each request to the next of three nodes. Screenshots are kept."""

import csv
import http.client
import itertools
import json
import os
import re
import shlex
import shutil
import subprocess
import threading
import urllib.error
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from console_pages import click, inspect, open_page, press, visit
from playwright.sync_api import expect, sync_playwright
from processes import TOLLGATE, WORK, Node, address, start, until

URL = os.environ["ADMIN_URL"]
MARKUP = "<img src=x onerror=alert(1)>"
PAGES = ["Overview", "Start", "Models", "Teams", "Keys", "Budgets", "Usage", "Requests"]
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
  - {{group: support, role: read-only, readContent: true}}
  - {{group: "lead-*", role: team-admin, team: "*"}}
  - {{group: "team-*", role: member, team: "*"}}
---
kind: Secret
metadata: {{name: openid}}
stringData: {{secret: a secret with spaces & signs}}
---
kind: ContentLog
metadata: {{name: one-team}}
spec: {{match: {{team: zebra-1}}}}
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

        do_GET = do_POST = do_PUT = do_DELETE = forward

    proxy = ThreadingHTTPServer(("127.0.0.1", int(URL.rsplit(":", 1)[1])), Proxy)
    threading.Thread(target=proxy.serve_forever, daemon=True).start()
    return nodes


def status(node, key):
    try:
        node.chat("gpt-5", key)
    except urllib.error.HTTPError as error:
        return error.code
    return 200


def sign_in(page, name):
    page.fill("[name=login]", name)
    page.fill("[name=password]", "any")
    page.get_by_role("button", name="Sign-in").click()
    page.get_by_role("button", name="Continue").click()


def enter(page, name, query=""):
    page.goto(f"{URL}/{query}")
    page.click("#sso")
    sign_in(page, name)
    expect(page.locator("#who")).to_contain_text(f"{name}@example.com")


def developer_starts_alone(page):
    enter(page, "mia")
    expect(page.locator("h1")).to_have_text("Start")
    expect(page.locator("#snippet")).to_contain_text("YOUR_KEY")
    press(page, "Create my key")
    expect(page.locator("#snippet")).to_contain_text("sk-tollgate-")
    command = [*shlex.split(page.inner_text("#snippet pre").replace("\\\n", "")), "--silent", "--noproxy", "*"]
    until("the pasted command to succeed", lambda: "choices" in json.loads(subprocess.check_output(command)))
    press(page, "Send")
    expect(page.locator("#result .badge")).to_have_text("200")
    inspect(page, "developer")
    press(page, "See this request")
    expect(page.locator("#request")).to_contain_text("mia@example.com")
    visit(page, "Models")
    page.fill("[name=models_search]", "gpt-5-mini")
    expect(page.locator("#models tbody tr").first).to_contain_text("$0.25$0.025$2.00")


def support_finds_a_request(page, nodes):
    body = json.dumps({"model": "gpt-5", "max_tokens": 20, "messages": [{"role": "user", "content": MARKUP}]})
    client = http.client.HTTPConnection(nodes[1].listen)
    headers = {"authorization": "Bearer sk-1", "content-type": "application/json", "x-simulate": "400"}
    client.request("POST", "/v1/chat/completions", body, headers)
    response = client.getresponse()
    request_id, reason = response.getheader("x-tollgate-request-id"), json.load(response)["error"]["message"]
    enter(page, "sam")
    page.fill("#find", f" {request_id} ")
    page.keyboard.press("Enter")
    expect(page.locator("#why")).to_contain_text(reason)
    page.get_by_role("button", name="Show the prompt and response").click()
    expect(page.locator("#content pre").first).to_have_text(MARKUP)
    inspect(page, "support")
    visit(page, "Requests")
    page.fill("[name=status]", "4xx")
    page.fill("[name=team]", "zebra-1")
    page.keyboard.press("Enter")
    expect(page.locator("#requests tbody a")).to_have_count(1)
    expect(page.locator("#requests tbody a")).to_have_attribute("title", request_id)
    visit(page, "Audit log")
    expect(page.locator("#audit tbody tr").first).to_contain_text(f"content of {request_id}")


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


def lead_sees_only_their_team(page, nodes):
    enter(page, "lena", "?by=consumer")
    expect(page.locator("#who")).to_have_text("lena@example.com · team-admin")
    expect(page.locator("[name=by]")).to_have_value("consumer")

    visit(page, "Keys")
    page.click("#new-key")
    page.fill("#create [name=owner]", "indexer")
    inspect(page, "new-key")
    page.get_by_role("button", name="Create", exact=True).click()
    expect(page.locator("#created h2")).to_have_text("Created search.indexer/key-1")
    key = page.inner_text("#created pre")
    page.get_by_role("button", name="Done").click()
    until("the key on another node", lambda: status(nodes[2], key) == 200)

    visit(page, "Usage")
    page.select_option("[name=by]", "consumer")
    expect(page.locator("#spenders")).to_contain_text("search.indexer")
    expect(page.locator("#spenders")).to_contain_text(re.compile(r"Input cached.*\d %", re.DOTALL))
    expect(page.locator("#total")).to_contain_text("12 requests")
    with page.expect_download() as download:
        page.click("#csv")
    rows = list(csv.DictReader(download.value.path().read_text("utf-8-sig").splitlines()))
    names = [row["consumer"].removeprefix("default/").replace("-at-", "@") for row in rows]
    assert names == page.locator("#spenders a").all_inner_texts(), rows

    visit(page, "Budgets")
    page.locator("#budgets tr", has_text="mia@").get_by_role("button", name="Grant").click()
    page.fill("#give [name=extra]", "500")
    page.fill("#give [name=reason]", "launch")
    page.get_by_role("button", name="Grant it").click()
    expect(page.locator("#give [role=alert]")).to_contain_text("more than your team has left")
    page.fill("#give [name=extra]", "$5")
    page.get_by_role("button", name="Grant it").click()
    expect(page.locator("#budgets")).to_contain_text("of $15.00")
    expect(page.locator("#budgets button")).to_have_count(1)

    expect(page.locator("#pages a")).to_have_text(PAGES)
    for title in PAGES:
        visit(page, title)
        assert "zebra" not in page.content() and not "".join(page.get_by_role("alert").all_inner_texts()), title

    visit(page, "Keys")
    page.locator("#keys tr", has_text="indexer").get_by_role("button", name="Revoke").click()
    page.get_by_role("button", name="Revoke the key").click()
    until("the key to end on all nodes", lambda: all(status(node, key) == 401 for node in nodes))
    page.select_option("#teams", "ads")
    expect(page.locator("#who")).to_have_text("lena@example.com · member")
    page.click("#sign-out")
    expect(page.locator("#sso")).to_be_visible()
    inspect(page, "sign-in")


def admin_serves_a_customer(page, nodes):
    visit(page, "Keys")
    click(page, "New key")
    page.fill("dialog [name=id]", "cus_Nffr8Fe")
    page.fill("dialog [name=budget]", "50")
    page.fill("dialog [name=rpm]", "60")
    click(page, "Create")
    key = page.inner_text("#created pre")
    click(page, "Done")
    until("the key on all nodes", lambda: all(status(node, key) == 200 for node in nodes))
    page.fill("[name=keys_search]", "cus_Nffr8Fe")
    expect(page.locator("#keys tbody tr")).to_have_text([re.compile(r"\$50.00 per month60 requests/min.*under a day")])
    click(page, "Edit cus_Nffr8Fe")
    page.fill("dialog [name=rpm]", "")
    click(page, "Save")
    expect(page.locator("#keys tbody")).not_to_contain_text("requests/min")
    click(page, "Suspend cus_Nffr8Fe")
    click(page, "Suspend the key")
    expect(page.locator("#keys tbody")).to_contain_text("suspended")
    assert status(nodes[-1], key) == 401

    visit(page, "Usage")
    page.select_option("[name=by]", "key")
    page.fill("[name=key]", "cus_*")
    page.keyboard.press("Enter")
    expect(page.locator("#spenders a")).to_have_text(["cus_Nffr8Fe"])
    for title in ["Overview", "Keys", "Budgets", "Requests", "History", "Audit log"]:
        visit(page, title)
        assert not re.search(r"-at-example|-[0-9a-f]{12}\b|\bspec\.", page.inner_text("main")), page.inner_text("main")

    page.set_viewport_size({"width": 375, "height": 800})
    expect(page.locator("#pages")).to_be_hidden()
    expect(page.locator("#filters")).to_be_hidden()
    click(page, "Menu")
    visit(page, "Overview")
    expect(page.locator("#traffic .figure").first).to_be_in_viewport()
    expect(page.locator("#health")).to_contain_text("healthy")
    page.set_viewport_size({"width": 1280, "height": 800})


def admin_pages_and_filters(page):
    page.goto(URL)
    page.fill("#token", "wrong")
    page.keyboard.press("Enter")
    expect(page.locator("#refusal")).not_to_be_empty()
    page.fill("#token", "root")
    page.keyboard.press("Enter")
    expect(page.locator("h1")).to_have_text("Overview")
    for title in [*PAGES, "Providers", "Guardrails", "MCP servers", "Cluster", "History", "Audit log"]:
        visit(page, title)
        inspect(page, title)
    visit(page, "Keys")
    expect(page.locator("#keys-pager")).to_contain_text("1–15 of 41")
    first_page = page.locator("#keys td.text a").all_inner_texts()
    with page.expect_request(lambda request: "/v1/keys?" in request.url and "after=" in request.url):
        page.locator("#keys-pager").get_by_role("link", name="Next").click()
    expect(page.locator("#keys-pager")).to_contain_text("16–30 of 41")
    assert len({*first_page, *page.locator("#keys td.text a").all_inner_texts()}) == 30
    page.fill("#filters [name=team]", "zebra-7")
    page.keyboard.press("Enter")
    expect(page.locator("#keys td.text a")).to_have_text(["zebra-7/key-1"])
    visit(page, "Usage")
    page.select_option("[name=by]", "team")
    for label in ["16–30", "31–41"]:
        page.locator("#spenders-pager").get_by_role("link", name="Next").click()
        expect(page.locator("#spenders-pager")).to_contain_text(label)
    visit(page, "Budgets")
    expect(page.locator("#budgets-pager")).to_contain_text("1–15 of 42")
    page.fill("[name=budgets_search]", "zebra-39")
    expect(page.locator("#budgets td.text")).to_have_text(["teams, team zebra-39"])
    page.fill("[name=budgets_search]", "")
    page.fill("#filters [name=team]", "zebra-7")
    page.wait_for_timeout(500)  # The search's delayed refresh must not erase what is being typed.
    page.keyboard.press("Enter")
    expect(page.locator("#budgets td.text")).to_have_text(["teams, team zebra-7"])


def admin_lowers_a_limit(page, nodes):
    page.get_by_role("button", name="View teams").click()
    expect(page.locator("#manifest")).to_contain_text("teams.yaml, line")
    page.keyboard.press("Escape")
    page.get_by_role("button", name="New budget").click()
    page.fill("#editor [name=name]", "calls")
    page.select_option("#editor [name=unit]", "requests")
    page.select_option("#editor [name=window]", "")
    page.fill("#editor [name=limit]", "1,000")
    page.fill("#editor [name=team]", "Zebra-7")
    page.keyboard.press("Tab")
    expect(page.locator("#editor [name=team]")).to_have_value("zebra-7")
    page.get_by_role("button", name="Preview").click()
    page.get_by_role("button", name="Apply").click()
    spent = page.locator("#budgets tr", has_text="calls")
    expect(spent).to_contain_text("0 of 1K requests")
    assert [status(node, "sk-7") for node in nodes] == [200] * 3
    expect(spent).to_contain_text("3 of 1K requests")

    page.get_by_role("button", name="Change calls").click()
    page.fill("#editor [name=limit]", "2")
    page.get_by_role("button", name="Preview").click()
    expect(page.locator("#effect")).to_contain_text("1 of 1 bucket in use will have nothing left")
    inspect(page, "editor")
    expect(spent).to_contain_text("3 of 1K requests")
    page.get_by_role("button", name="Apply").click()
    until("the lower limit on all nodes", lambda: all(status(node, "sk-7") in [402, 429] for node in nodes))
    page.get_by_role("button", name="Delete calls").click()
    page.get_by_role("button", name="Delete the budget").click()
    until("the limit to end", lambda: status(nodes[0], "sk-7") == 200)


def admin_undoes_a_change(page, nodes):
    visit(page, "History")
    newest = page.locator("#history tbody tr").first
    expect(newest).to_contain_text("Budget calls deleted")
    newest.get_by_role("button", name="Show").click()
    expect(page.locator("#revision")).to_contain_text("Limit")
    inspect(page, "revision")
    page.keyboard.press("Escape")
    newest.get_by_role("button", name="Undo").click()
    expect(page.locator("#rollback")).to_contain_text("Budget calls created")
    inspect(page, "rollback")
    page.get_by_role("button", name="Roll back").click()
    expect(newest).to_contain_text("rollback")
    until("the limit to return", lambda: status(nodes[0], "sk-7") in [402, 429])


def main():
    print(f"logs and screenshots are in {WORK}")
    nodes, errors = cluster(), []
    for n in range(40):
        nodes[n % 3].chat("gpt-5", f"sk-{n}")
    expect.set_options(timeout=60_000)
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"))
        member_uses_the_cli(open_page(browser, errors), nodes)
        developer_starts_alone(open_page(browser, errors))
        support_finds_a_request(open_page(browser, errors), nodes)
        lead_sees_only_their_team(open_page(browser, errors), nodes)
        page = open_page(browser, errors)
        admin_pages_and_filters(page)
        admin_lowers_a_limit(page, nodes)
        admin_undoes_a_change(page, nodes)
        admin_serves_a_customer(page, nodes)
    assert not errors, errors


main()
