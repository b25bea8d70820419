"""Reads the response cache's savings in the console at ADMIN. The team `search` has had two hits, and `sales` none."""

import os
import shutil

from playwright.sync_api import expect, sync_playwright

expect.set_options(timeout=60_000)
with sync_playwright() as playwright:
    page = playwright.chromium.launch(executable_path=shutil.which("chromium")).new_page()
    page.goto(f"http://{os.environ['ADMIN']}/?page=usage&by=team")
    expect(page.locator("#saved")).to_have_text("The response cache saved $0.00005 in 2 hits.")
    rows = page.locator("#spenders tr")
    expect(rows.filter(has_text="search")).to_contain_text("$0.00005 in 2 hits")
    expect(rows.filter(has_text="sales")).not_to_contain_text("hit")

    page.goto(f"http://{os.environ['ADMIN']}/?page=usage&by=team&team=sales")
    expect(page.locator("#total")).to_contain_text("1 request")
    expect(page.locator("#spenders")).not_to_contain_text("Saved")
