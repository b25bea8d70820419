// The console's frame: sign-in, navigation, and the page that the URL selects.
/** @import { Child } from "./types.js" */

import { auditPage } from "./audit.mjs";
import { budgetsPage } from "./budgets.mjs";
import { clusterPage } from "./cluster.mjs";
import { button, h, replace } from "./dom.mjs";
import { reasonOf } from "./format.mjs";
import { historyPage } from "./history.mjs";
import { keysPage } from "./keys.mjs";
import { CALLERS, chosen, go, pageUrl } from "./location.mjs";
import { modelsPage } from "./models.mjs";
import { overviewPage } from "./overview.mjs";
import { leavePage } from "./panel.mjs";
import { requestsPage } from "./requests.mjs";
import { account, identify, isSignedIn, me, renew, seesAll, signInForm } from "./session.mjs";
import { startPage } from "./start.mjs";
import { usagePage } from "./usage.mjs";

const RETRY_MS = 2000;
/** @type {{ name: string, title: string, build: () => Child, needsAll?: boolean }[]} */
const PAGES = [
  { name: "overview", title: "Overview", build: overviewPage },
  { name: "start", title: "Start", build: startPage },
  { name: "models", title: "Models", build: modelsPage },
  { name: "usage", title: "Usage", build: usagePage },
  { name: "requests", title: "Requests", build: requestsPage },
  { name: "keys", title: "Keys", build: keysPage },
  { name: "budgets", title: "Budgets", build: budgetsPage },
  { name: "cluster", title: "Cluster", build: clusterPage, needsAll: true },
  { name: "history", title: "History", build: historyPage, needsAll: true },
  { name: "audit", title: "Audit log", build: auditPage, needsAll: true },
];

const [main, nav] = [h("main"), h("nav", { id: "pages", "aria-label": "Pages" })];
/** The page and request that are shown. */
let shown = "";

/** Links from before the console had pages name only a selection. Without one, each role lands on what it needs. */
const defaultPage = () => {
  const names = [...new URLSearchParams(location.search).keys()];
  if (names.some((name) => name.startsWith("budget"))) return "budgets";
  if (names.some((name) => name.startsWith("keys"))) return "keys";
  if (names.some((name) => ["range", "by", "show", ...CALLERS].includes(name))) return "usage";
  return me.role === "member" ? "start" : "overview";
};

const show = () => {
  if (!isSignedIn()) return;
  const pages = PAGES.filter((page) => seesAll() || !page.needsAll);
  const page = pages.find(({ name }) => name === chosen("page")) ?? pages.find(({ name }) => name === defaultPage());
  if (!page) return;
  // A filter's change must stay on this page.
  if (location.search && page.name !== chosen("page"))
    history.replaceState(
      null,
      "",
      pageUrl(page.name, { ...Object.fromEntries(new URLSearchParams(location.search)), page: page.name }),
    );
  replace(
    nav,
    pages.map(({ name, title }) =>
      h("a", { href: pageUrl(name), "aria-current": name === page.name && "page" }, title),
    ),
  );
  const [previous, next] = [shown, `${page.name} ${chosen("id")}`];
  if (previous === next) {
    dispatchEvent(new Event("refresh"));
    return;
  }
  shown = next;
  leavePage();
  document.title = `${page.title} · Tollgate`;
  const heading = h("h1", { tabindex: -1 }, page.title);
  main.replaceChildren(h("div", { class: "page" }, heading, page.build()));
  if (previous) {
    heading.focus();
    scrollTo(0, 0);
  }
};

const header = () => {
  const id = h("input", {
    id: "find",
    type: "search",
    placeholder: "Find a request by its ID",
    "aria-label": "Find a request by its ID",
    required: true,
  });
  /** @type {(event: Event) => void} */
  const onsubmit = (event) => {
    event.preventDefault();
    go(pageUrl("requests", { id: id.value.trim() }));
    id.value = "";
  };
  const skip = button("Skip to the page", () => main.querySelector("h1")?.focus(), { class: "skip" });
  return h("header", {}, skip, h("strong", {}, "Tollgate"), h("search", {}, h("form", { onsubmit }, id)), account());
};

const start = async () => {
  shown = "";
  leavePage();
  try {
    const refusal = await identify();
    document.body.replaceChildren(...(isSignedIn() ? [header(), nav, main] : [signInForm(refusal, start)]));
    show();
  } catch (error) {
    document.body.replaceChildren(
      h(
        "main",
        { class: "sign-in" },
        h("h1", {}, "Tollgate"),
        h("p", { class: "error", role: "alert" }, reasonOf(error)),
      ),
    );
    setTimeout(start, RETRY_MS);
  }
};

addEventListener("changed", show);
addEventListener("popstate", show);
addEventListener("signed-out", () => {
  if (isSignedIn() && !document.querySelector("dialog[open]") && !renew()) start();
});
addEventListener("click", (event) => {
  const href = event.target instanceof Element ? event.target.closest("a")?.getAttribute("href") : null;
  if (!href?.startsWith("?") || event.ctrlKey || event.metaKey || event.shiftKey) return;
  event.preventDefault();
  go(href);
});
start();
