"""What the tests of the console share: opening, visiting and inspecting its pages in Chromium."""

import os
from pathlib import Path

from playwright.sync_api import expect
from processes import WORK


def open_page(browser, errors):
    page = browser.new_context(viewport={"width": 1280, "height": 800}).new_page()
    page.set_default_timeout(60_000)
    page.on("pageerror", lambda error: errors.append(error))
    page.on("console", lambda message: "Content Security Policy" in message.text and errors.append(message.text))
    # The provider's pages import a font.
    page.route("https://**", lambda route: route.abort())
    return page


def visit(page, title):
    page.locator("#pages").get_by_role("link", name=title).click()
    expect(page.locator("h1")).to_have_text(title)
    expect(page.locator("[aria-busy]")).to_have_count(0)


def inspect(page, name):
    """What is shown fits a desktop and a phone, in both themes, and axe-core finds nothing serious in it."""
    if not page.evaluate("'axe' in window"):
        page.evaluate(Path(os.environ["AXE"]).read_text())
    for width, scheme in [(375, "dark"), (1280, "light")]:
        page.set_viewport_size({"width": width, "height": 800})
        page.emulate_media(color_scheme=scheme)
        expect(page.locator("[aria-busy]")).to_have_count(0)
        page.screenshot(path=WORK / f"{name}-{width}.png", full_page=True)
        boxes = "[...document.querySelectorAll('html, section, dialog')]"
        assert not page.evaluate(f"{boxes}.filter(e => e.scrollWidth > e.clientWidth).map(e => e.id)"), (name, width)
        found = page.evaluate("axe.run()")["violations"]
        serious = [(one["id"], one["nodes"][0]["html"]) for one in found if one["impact"] in ["serious", "critical"]]
        assert not serious, (name, width, serious)
    assert not "".join(page.get_by_role("alert").all_inner_texts()), name


def press(page, label):
    """Reaches a control with the Tab key, and presses it."""
    name = "document.activeElement.ariaLabel ?? document.activeElement.textContent"
    for _ in range(60):
        page.keyboard.press("Tab")
        if page.evaluate(name) == label:
            return page.keyboard.press("Enter")
    raise AssertionError(f"the keyboard does not reach {label}")


def enter_with_token(page, node, token):
    page.goto(f"http://{node.admin}/")
    page.fill("#token", token)
    page.keyboard.press("Enter")
    expect(page.locator("#who")).to_be_visible()


def click(page, label):
    """Clicks a button of the open dialog, or else of the page."""
    # One selector for both, because a dialog may still open or close while the click waits for its button.
    scope = page.locator("dialog, body:not(:has(dialog))")
    scope.get_by_role("button", name=label, exact=True).click()


def save(page, expected, button="Save"):
    """Saves a form whose review shows `expected`."""
    expect(page.locator("#review")).to_contain_text(expected)
    click(page, button)
    expect(page.locator("#review")).to_have_count(0)
