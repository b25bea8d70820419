"""The console's forms for teams in Chromium, in a cluster with 2,000 teams from a file."""

import csv
import re
import shutil
import subprocess

from console_pages import click, enter_with_token, inspect, open_page, save, visit
from playwright.sync_api import expect, sync_playwright
from processes import TOLLGATE, WORK, Node, address, start, until

MARKUP = "<img src=x>"
FORMULA = "=1+1"
MANIFEST = """
kind: Team
metadata: {name: from-git}
spec: {limitedTo: {models: ["gpt-5*"]}}
---
kind: Guardrail
metadata: {name: privacy}
spec: {rules: [{name: mail, detect: [email], action: Mask}]}
---
kind: MCPRoute
metadata: {name: tools}
spec: {backendRefs: [{name: files, group: gateway.envoyproxy.io, kind: Backend}]}
---
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: Backend
metadata: {name: files}
spec: {endpoints: [{ip: {address: 127.0.0.1, port: PORT}}]}
""" + "".join(
    f"---\nkind: Consumer\nmetadata: {{name: app-{n}}}\nspec: {{team: team-{n}, apiKeys: [{{key: sk-{n}}}]}}\n"
    for n in range(2000)
)


def start_node():
    provider = address()
    start("provider", [TOLLGATE, "simulate-provider", "--listen", provider])
    (WORK / "teams.yaml").write_text(MANIFEST.replace("PORT", address().split(":")[1]))
    variables = {"OPENAI_API_KEY": "any", "OPENAI_BASE_URL": f"http://{provider}/v1", "TOLLGATE_ADMIN_TOKEN": "root"}
    return Node(WORK / "node", "-f", WORK / "teams.yaml", **variables)


def open_team(page, name):
    visit(page, "Teams")
    page.fill("[name=teams_search]", name)
    page.get_by_role("link", name=name, exact=True).click()
    expect(page.locator("h1")).to_have_text(name)
    expect(page.locator("#settings")).to_be_visible()


def lists_and_suggestions_are_bounded(page):
    visit(page, "Teams")
    expect(page.locator("#teams-pager")).to_contain_text("1–15 of 2,001")
    inspect(page, "teams")
    visit(page, "Requests")
    page.fill("#filters [name=team]", "team-1")
    options = page.locator("#filters .field:has([name=team]) option")
    expect(options).to_have_count(20)
    page.fill("#filters [name=team]", "team-1999")
    expect(options).to_have_count(1)
    page.fill("#filters [name=team]", "")
    expect(page.locator("#requests tbody tr")).to_have_count(20)
    for name in ["min-duration-ms", "min-cost"]:
        page.fill(f"[name={name}]", "600000")
        page.keyboard.press("Enter")
        expect(page.locator("#requests")).to_contain_text("No request matches")
        page.fill(f"[name={name}]", "0")
        page.keyboard.press("Enter")
        expect(page.locator("#requests tbody tr")).to_have_count(20)


def resources_from_files_are_read_only(page):
    open_team(page, "from-git")
    expect(page.locator("#settings")).to_contain_text("read-only, from a file")
    expect(page.locator("#settings button")).to_have_count(0)
    visit(page, "Providers")
    expect(page.locator("#providers")).to_contain_text("read-only")
    expect(page.locator("#providers tbody tr").first.locator("button")).to_have_text(["Test", "Disable"])
    visit(page, "MCP servers")
    expect(page.locator("#mcp-servers tbody tr")).to_contain_text(re.compile("files.*tools.*active.*a file"))
    inspect(page, "mcp-servers")


def markup_stays_text_and_a_change_is_undone(page):
    visit(page, "Teams")
    click(page, "New team")
    page.fill("dialog [name=name]", MARKUP)
    page.fill("dialog [name=budget]", "100")
    page.fill("dialog [name=member_budget]", "10")
    click(page, "Review")
    click(page, "Back")
    expect(page.locator("dialog [name=budget]")).to_have_value("100")
    click(page, "Review")
    save(page, MARKUP)
    expect(page.locator("h1")).to_have_text(MARKUP)
    expect(page.locator("#toast")).to_contain_text(MARKUP)

    click(page, "Set limits of the team")
    page.fill("dialog [name=budget]", "40")
    click(page, "Review")
    expect(page.locator("#review")).to_contain_text("Limit")
    expect(page.locator("#team-limits")).to_contain_text("$100.00 per month")
    inspect(page, "review-limit")
    save(page, "40")
    expect(page.locator("#team-limits")).to_contain_text("$40.00 per month")
    click(page, "Undo")
    click(page, "Roll back")
    expect(page.locator("#team-limits")).to_contain_text("$100.00 per month")
    expect(page.locator("img")).to_have_count(0)


def raise_has_an_end_date(page):
    click(page, "Override a limit")
    page.fill("dialog [name=user]", "ann@example.com")
    page.fill("dialog [name=limit]", "25")
    page.fill("dialog [name=until]", "2099-01-31")
    click(page, "Review")
    save(page, "ann@example.com")
    expect(page.locator("#team-limits tr", has_text="ann@")).to_contain_text("$25.00 per monththrough 2099-01-31")
    inspect(page, "team")
    click(page, "Remove the temporary override for ann@example.com")
    save(page, "ann@example.com", "Remove the override")
    expect(page.locator("#team-limits")).not_to_contain_text("ann@")


def choose_csv(page, text):
    # Excel's "Unicode text" is UTF-16, which only survives if the page sends the bytes unchanged.
    page.set_input_files("[name=file]", {"name": "users.csv", "mimeType": "text/csv", "buffer": text.encode("utf-16")})
    click(page, "Preview")


def users_are_imported_after_a_preview(page, node):
    click(page, "Import users")
    choose_csv(page, "email,team\r\nann@example.com,\r\n,sales\r\n")
    expect(page.locator("dialog [role=alert]")).to_contain_text(re.compile("line 3", re.IGNORECASE))
    choose_csv(page, f"email,team\r\nann@example.com,\r\nbob@example.com,{FORMULA}\r\n")
    expect(page.locator("#review")).to_contain_text("2 users: 2 created")
    expect(page.locator("#members")).to_contain_text("No members yet")
    inspect(page, "import-preview")
    save(page, "bob@example.com", "Import")
    expect(page.locator("#imported")).to_contain_text("Created 2 keys")
    inspect(page, "imported")
    with page.expect_download() as download:
        click(page, "Download CSV")
    rows = list(csv.DictReader(download.value.path().read_text("utf-8-sig").splitlines()))
    assert [row["team"] for row in rows] == [MARKUP, f"'{FORMULA}"], rows
    until("the imported key", lambda: node.chat("gpt-5", rows[0]["key"]) is None)
    click_and_read = "async button => { button.click(); await null; return document.body.innerHTML; }"
    assert rows[0]["key"] not in page.get_by_role("button", name="Done").evaluate(click_and_read)
    expect(page.locator("#members")).to_contain_text("ann@example.com")
    assert rows[0]["key"] not in page.content()


def text_is_tried_against_a_guardrail(page):
    visit(page, "Guardrails")
    click(page, "Try privacy")
    page.keyboard.type(f"{MARKUP} from ann@example.com")
    click(page, "Check the text")
    expect(page.locator("#result .badge")).to_have_text("masked")
    expect(page.locator("#result pre")).to_contain_text(MARKUP)
    inspect(page, "guardrails")


def member_sees_no_forms(page, node):
    options = ["--role", "member", "--team", MARKUP, "--user", "ann@example.com"]
    environment = {"TOLLGATE_ADMIN_TOKEN": "root", "HOME": str(WORK)}
    command = [TOLLGATE, "token", "create", "ann", *options, "--admin", node.admin]
    enter_with_token(page, node, subprocess.check_output(command, env=environment, text=True).strip())
    expect(page.locator("#pages")).not_to_contain_text("Providers")
    visit(page, "Teams")
    expect(page.locator("#team-list tbody a")).to_have_text([MARKUP])
    expect(page.locator("#team-list button")).to_have_count(0)
    open_team(page, MARKUP)
    inspect(page, "team-as-member")
    expect(page.locator("#settings, #team-limits, #members").locator("button")).to_have_count(0)
    visit(page, "Models")
    expect(page.locator("#routing")).to_have_count(0)


def team_is_edited_and_removed(page):
    open_team(page, MARKUP)
    click(page, "Edit the team")
    page.fill("dialog [name=model_aliases]", "fast = gpt-5-mini")
    page.fill("dialog [name=labels]", "cost-center")
    click(page, "Review")
    expect(page.locator("dialog [role=alert]")).to_contain_text("expected name = value")
    page.fill("dialog [name=labels]", "cost-center = 4200")
    click(page, "Review")
    save(page, "4200")
    expect(page.locator("#settings")).to_contain_text("fast → gpt-5-mini")
    click(page, "Remove the team")
    save(page, "deleted", "Remove the team")
    expect(page.locator("h1")).to_have_text("Teams")


def main():
    print(f"logs and screenshots are in {WORK}")
    node = start_node()
    for n in range(20):
        node.chat("gpt-5", f"sk-{n}")
    errors = []
    expect.set_options(timeout=60_000)
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"))
        page = open_page(browser, errors)
        enter_with_token(page, node, "root")
        lists_and_suggestions_are_bounded(page)
        resources_from_files_are_read_only(page)
        markup_stays_text_and_a_change_is_undone(page)
        raise_has_an_end_date(page)
        users_are_imported_after_a_preview(page, node)
        text_is_tried_against_a_guardrail(page)
        member_sees_no_forms(open_page(browser, errors), node)
        team_is_edited_and_removed(page)
    assert not errors, errors


main()
