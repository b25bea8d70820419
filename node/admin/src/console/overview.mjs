// The page Overview: errors and latency, the spend, the budgets that need attention, and what has gone wrong lately.

import { get } from "./api.mjs";
import { fullest } from "./budgets.mjs";
import { nodes } from "./cluster.mjs";
import { faint, notes } from "./dom.mjs";
import { unanswered } from "./format.mjs";
import { incidentTable } from "./incidents.mjs";
import { CALLERS, filters, link, pageUrl } from "./location.mjs";
import { card, live } from "./panel.mjs";
import { me, seesAll } from "./session.mjs";
import { spend } from "./usage.mjs";
import { providerHealth, recentTraffic } from "./vitals.mjs";

export const overviewPage = () => {
  const by = seesAll() ? "team" : me.role === "team-admin" ? "consumer" : "model";
  /** @type {(selection: Record<string, string>) => string} */
  const urlOf = (selection) => pageUrl("usage", { range: "30", ...selection });
  const recent = live(
    async (width) => (await spend({ rangeName: "30", by, unit: "cost", rows: [0, 7], urlOf }, width)).content,
    10_000,
  );
  const incidents = live(async () => {
    const found = await get("/v1/incidents", { since: "24h", ...filters(CALLERS) });
    return [notes(unanswered(found.unanswered)), incidentTable(found.incidents, found.more)];
  });
  return [
    card("traffic", ["Traffic ", faint("last hour")], recentTraffic(), link(pageUrl("requests"), "All requests")),
    seesAll() && card("health", "Provider health", providerHealth(), link(pageUrl("providers"), "All providers")),
    card("spend", ["Spend ", faint("last 30 days")], recent, link(pageUrl("usage", { range: "30", by }), "All usage")),
    card("budgets", ["Budgets ", faint("most used")], fullest(), link(pageUrl("budgets"), "All budgets")),
    card(
      "incidents",
      ["Incidents ", faint("last 24 hours")],
      incidents,
      link(pageUrl("requests", { kind: "any" }), "All such requests"),
    ),
    seesAll() && nodes(),
  ];
};
