// The console's frame: sign-in, navigation, and the page that the URL selects.
/** @import { Child } from "./types.js" */

import { auditPage } from "./audit.mjs";
import { budgetsPage } from "./budgets.mjs";
import { clusterPage } from "./cluster.mjs";
import { connectionsPage, hasConnections } from "./connections.mjs";
import { button, h, replace } from "./dom.mjs";
import { reasonOf } from "./format.mjs";
import { guardrailsPage } from "./guardrails.mjs";
import { historyPage } from "./history.mjs";
import { keysPage } from "./keys.mjs";
import { CALLERS, chosen, go, pageUrl } from "./location.mjs";
import { mcpServersPage } from "./mcp_servers.mjs";
import { modelsPage } from "./models.mjs";
import { overviewPage } from "./overview.mjs";
import { leavePage } from "./panel.mjs";
import { providersPage } from "./providers.mjs";
import { requestsPage } from "./requests.mjs";
import { account, identify, isAdmin, isSignedIn, me, renew, seesAll, signInForm } from "./session.mjs";
import { hasTraffic, isNewCluster, setupPage } from "./setup.mjs";
import { startPage } from "./start.mjs";
import { teamsPage } from "./teams.mjs";
import { dismissToast, toast } from "./undo.mjs";
import { usagePage } from "./usage.mjs";
import { unfolder } from "./widgets.mjs";

const RETRY_MS = 2000;
/** @type {{ name: string, title: string, group: string, build: () => Child, isShown?: () => boolean }[]} */
const PAGES = [
  {
    name: "setup",
    title: "Setup",
    group: "",
    build: setupPage,
    isShown: () => isAdmin() && (isNew || chosen("page") === "setup"),
  },
  { name: "overview", title: "Overview", group: "", build: overviewPage },
  { name: "start", title: "Start", group: "", build: startPage },
  { name: "providers", title: "Providers", group: "Gateway", build: providersPage, isShown: seesAll },
  { name: "models", title: "Models", group: "Gateway", build: modelsPage },
  { name: "guardrails", title: "Guardrails", group: "Gateway", build: guardrailsPage, isShown: seesAll },
  { name: "mcp-servers", title: "MCP servers", group: "Gateway", build: mcpServersPage, isShown: seesAll },
  { name: "teams", title: "Teams", group: "Access", build: teamsPage },
  { name: "keys", title: "Keys", group: "Access", build: keysPage },
  { name: "connections", title: "Connections", group: "Access", build: connectionsPage, isShown: () => canConnect },
  { name: "budgets", title: "Budgets", group: "Access", build: budgetsPage },
  { name: "usage", title: "Usage", group: "Traffic", build: usagePage },
  { name: "requests", title: "Requests", group: "Traffic", build: requestsPage },
  { name: "cluster", title: "Cluster", group: "Operations", build: clusterPage, isShown: seesAll },
  { name: "history", title: "History", group: "Operations", build: historyPage, isShown: seesAll },
  { name: "audit", title: "Audit log", group: "Operations", build: auditPage, isShown: seesAll },
];

const main = h("main");
const nav = h("nav", { id: "pages", "aria-label": "Pages" });
/** Whether the cluster had no provider or no request when the console was opened. */
let isNew = false;
/** Whether the cluster is new and has had no traffic. */
let startsWithSetup = false;
/** Whether the user had an MCP server to sign in to when the console was opened. */
let canConnect = false;
/** The page, and the request or team, that are shown. */
let shown = "";

/** Links from before the console had pages name only a selection. Without one, each role lands on what it needs. */
const defaultPage = () => {
  const names = [...new URLSearchParams(location.search).keys()];
  if (names.some((name) => name.startsWith("budget"))) return "budgets";
  if (names.some((name) => name.startsWith("keys"))) return "keys";
  if (names.some((name) => ["range", "by", "show", ...CALLERS].includes(name))) return "usage";
  if (startsWithSetup) return "setup";
  return me.role === "member" ? "start" : "overview";
};

const show = () => {
  if (!isSignedIn()) return;
  const pages = PAGES.filter((page) => page.isShown?.() ?? true);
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
    [...Map.groupBy(pages, (one) => one.group)].map(([group, members]) => [
      group !== "" && h("span", { class: "group" }, group),
      members.map(({ name, title }) =>
        h("a", { href: pageUrl(name), "aria-current": name === page.name && "page" }, title),
      ),
    ]),
  );
  const [previous, next] = [shown, `${page.name} ${chosen("id")}`];
  if (previous === next) {
    dispatchEvent(new Event("refresh"));
    return;
  }
  shown = next;
  if (document.body.classList.contains("unfolded"))
    document.querySelector("header")?.querySelector("button.unfolder")?.dispatchEvent(new Event("click"));
  leavePage();
  dismissToast();
  const title = (page.name === "teams" && chosen("id")) || page.title;
  document.title = `${title} · Tollgate`;
  const heading = h("h1", { tabindex: -1 }, title);
  main.replaceChildren(h("div", { class: "page" }, heading, page.build()), toast);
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
  return h(
    "header",
    {},
    skip,
    h("strong", {}, "Tollgate"),
    unfolder("Menu", document.body),
    h("search", {}, h("form", { onsubmit }, id)),
    account(),
  );
};

const start = async () => {
  shown = "";
  leavePage();
  try {
    const refusal = await identify();
    isNew = isAdmin() && (await isNewCluster());
    startsWithSetup = isNew && !(await hasTraffic());
    canConnect = isSignedIn() && (await hasConnections());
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
