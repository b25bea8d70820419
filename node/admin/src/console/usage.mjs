// The page Usage: spend over time, the largest spenders, and the same as CSV.
/** @import { Child, LedgerRow } from "./types.js" */

import { get, send } from "./api.mjs";
import { columns } from "./charts.mjs";
import { button, faint, h, notes, table } from "./dom.mjs";
import { saveCsv } from "./download.mjs";
import { callerFilters, choiceFilter, filterBar, textFilter } from "./filters.mjs";
import { compact, counted, DAY_MS, day, dollars, reasonOf, shortName, words } from "./format.mjs";
import { CALLERS, changed, chosen, filters, link, PAGE_ROWS, pageOf, pager } from "./location.mjs";
import { consumerName, keyName } from "./names.mjs";
import { card, live } from "./panel.mjs";
import { seesAll } from "./session.mjs";

const MAX_SERIES = 7;
const FILTERS = [...CALLERS, "key", "backend"];
const GROUPS = [
  "model",
  "served_model",
  "team",
  "user",
  "consumer",
  "key",
  "organization",
  "backend",
  "route",
  "region",
  "tags",
];
/** @type {[string, string][]} */
const RANGES = [
  ["today", "today"],
  ["yesterday", "yesterday"],
  ["7", "7 days"],
  ["30", "30 days"],
  ["month", "this month"],
  ["last-month", "last month"],
  ["year", "12 months"],
];

/**
 * A time range as API parameters, with its time slots.
 * @param {string} name
 */
export const range = (name) => {
  const today = new Date(day(Date.now()));
  /** @type {(offset: number) => number} */
  const days = (offset) => today.getTime() + offset * DAY_MS;
  /** @type {(offset: number) => number} */
  const months = (offset) => Date.UTC(today.getUTCFullYear(), today.getUTCMonth() + offset);
  /** @type {Map<string, [number, number, "hour" | "day" | "month"]>} */
  const known = new Map([
    ["yesterday", [days(-1), days(0), "hour"]],
    ["7", [days(-6), days(1), "day"]],
    ["30", [days(-29), days(1), "day"]],
    ["month", [months(0), months(1), "day"]],
    ["last-month", [months(-1), months(0), "day"]],
    ["year", [months(-11), months(1), "month"]],
  ]);
  const [since, until, period] = known.get(name) ?? [days(0), days(1), "hour"];
  /** @type {(iso: string) => string} */
  const slot = (iso) =>
    ({ hour: `${iso.slice(11, 13) || "00"}:00`, day: iso.slice(5, 10), month: iso.slice(0, 7) })[period];
  const slots = new Set();
  for (let time = since; time < until; time += period === "hour" ? DAY_MS / 24 : DAY_MS)
    slots.add(slot(new Date(time).toISOString()));
  const [first = "", end = ""] = [since, until].map((time) => new Date(time).toISOString().slice(0, 10));
  /** @type {(row: LedgerRow) => string} */
  const slotOf = (row) => slot(row.hour ?? row.day ?? "");
  return { query: { since: first, until: end, time_zone: chosen("time_zone") }, period, slots: [...slots], slotOf };
};

/** @type {(rows: LedgerRow[], measure: string) => number} */
export const total = (rows, measure) =>
  rows.reduce(
    (sum, row) =>
      sum + (measure === "tokens" ? row.usage.total : measure === "requests" ? row.requests : row.cost_nano_usd),
    0,
  );

/**
 * Requests without a price do not count as free.
 * @type {(rows: LedgerRow[]) => string}
 */
export const cost = (rows) => {
  const known = dollars(total(rows, "cost")) + (rows.some((row) => row.provisional_requests) ? " (provisional)" : "");
  const unpriced = rows.reduce((sum, row) => sum + row.unpriced_requests, 0);
  return unpriced === 0 ? known : unpriced >= total(rows, "requests") ? "unknown" : `${known} + unknown`;
};

/**
 * The part of the input tokens that providers have read from their prompt caches.
 * @type {(rows: LedgerRow[]) => string}
 */
const cachedShare = (rows) => {
  const input = rows.reduce((sum, row) => sum + row.usage.input, 0);
  const cached = rows.reduce((sum, row) => sum + row.usage.cached_input, 0);
  return input > 0 ? `${Math.round((100 * cached) / input)} %` : "";
};

/**
 * What the response cache has saved. Empty if it has answered none of the requests.
 * @type {(rows: LedgerRow[]) => string}
 */
const savings = (rows) => {
  const hits = rows.reduce((sum, row) => sum + (row.saved?.requests ?? 0), 0);
  const saved = rows.reduce((sum, row) => sum + (row.saved?.cost_nano_usd ?? 0), 0);
  return hits > 0 ? `${dollars(saved)} in ${counted(hits, "hit")}` : "";
};

/**
 * The filters that select a row's group. A key's name is unique only within its consumer.
 * @type {(row: LedgerRow, by: string) => Record<string, string>}
 */
const selectionOf = (row, by) =>
  Object.fromEntries((by === "key" ? ["consumer", "key"] : [by]).map((name) => [name, String(row[name] ?? "")]));

/** @type {(selection: Record<string, string>, by: string, user: string) => string} */
const labelOf = (selection, by, user) => {
  const { consumer = "", key } = selection;
  if (by === "key" && key) return keyName({ consumer, key, user });
  if (by === "key" || by === "consumer") return consumerName({ consumer });
  return ["backend", "route"].includes(by) ? shortName(selection[by] ?? "") : (selection[by] ?? "");
};

/**
 * A chart and a table of the groups that have used the most.
 * @param {{ rangeName: string, by: string, unit: string, rows: [first: number, end: number], urlOf: (selection: Record<string, string>) => string, team?: string }} view
 * @param {number} width
 */
export const spend = async ({ rangeName, by, unit, rows: [first, end], urlOf, team }, width) => {
  const { query, period, slots, slotOf } = range(rangeName);
  const common = { ...query, ...filters(FILTERS), ...(team && { team }), freshness: "replica" };
  // One more than the page needs shows whether there is a next page.
  const top = await get("/v1/ledger", {
    ...common,
    group_by: `${by === "key" ? "key,user" : by},${period}`,
    top: end + 1,
  });
  const groups = [...Map.groupBy(top.rows, (row) => JSON.stringify(selectionOf(row, by)))].map(
    ([selection, rows], rank) => ({
      /** @type {Record<string, string>} */
      selection: JSON.parse(selection),
      name: labelOf(JSON.parse(selection), by, String(rows[0]?.user ?? "")),
      rows,
      kind: rank < MAX_SERIES ? `c${rank}` : "rest",
    }),
  );
  const all = groups.length <= end ? top : await get("/v1/ledger", { ...common, group_by: period });
  /** @type {(rows: LedgerRow[]) => number[]} */
  const values = (rows) =>
    slots.map((slot) =>
      total(
        rows.filter((row) => slotOf(row) === slot),
        unit,
      ),
    );
  const series = groups
    .slice(0, MAX_SERIES)
    .map(({ name, kind, rows }) => ({ name: name || "none", kind, values: values(rows) }));
  const rest = values(all.rows).map((value, slot) =>
    series.reduce((left, one) => left - (one.values[slot] ?? 0), value),
  );
  const saved = savings(all.rows);
  /** @type {[string, "number"][]} */
  const savedHeading = saved ? [["Saved", "number"]] : [];
  const lines = groups
    .slice(first, end)
    .map(({ name, selection, kind, rows }) => [
      [
        h("span", { class: `swatch ${kind}` }),
        name && [...CALLERS, "key"].includes(by) ? link(urlOf(selection), name) : name || faint("none"),
      ],
      compact(total(rows, "requests")),
      compact(total(rows, "tokens")),
      cachedShare(rows),
      cost(rows),
      ...(saved ? [savings(rows)] : []),
    ]);
  const title = words(by).replace(/^./, (letter) => letter.toUpperCase());
  /** @type {Child} */
  const content = [
    h("p", { id: "total", class: "lead" }, `${cost(all.rows)}, ${counted(total(all.rows, "requests"), "request")}`),
    saved !== "" && h("p", { id: "saved" }, `The response cache saved ${saved}.`),
    h(
      "div",
      { id: "notes" },
      notes([...top.unmatched, ...top.notes, ...(top.missing_regions ?? []).map((one) => one.message)]),
    ),
    groups.length > 0 &&
      columns({ title: `${unit} over time, by ${words(by)}`, unit, width }, slots, [
        ...series,
        { name: "all others", kind: "rest", values: rest },
      ]),
    groups.length > MAX_SERIES && h("p", {}, h("span", { class: "swatch rest" }), faint("all others")),
    h(
      "div",
      { id: "spenders" },
      table(
        [
          [title, "text"],
          ["Requests", "number"],
          ["Tokens", "number"],
          ["Input cached", "number"],
          ["Cost", "number"],
          ...savedHeading,
        ],
        lines,
        "No usage is recorded.",
      ),
    ),
  ];
  return { content, groups: groups.length };
};

/** @type {(groups: string[], alert: HTMLElement) => Promise<void>} */
const download = async (groups, alert) => {
  const { query } = range(chosen("range"));
  try {
    const response = await send("GET", "/v1/ledger", {
      ...query,
      ...filters(FILTERS),
      group_by: groups.join(),
      format: "csv",
    });
    saveCsv(`tollgate-${groups.join("-")}-${query.since}.csv`, await response.blob());
    alert.textContent = "";
  } catch (error) {
    alert.textContent = reasonOf(error);
  }
};

export const usagePage = () => {
  const alert = h("p", { class: "error", role: "alert" });
  const body = live(async (width) => {
    const [by, end] = [chosen("by"), pageOf("spenders") * PAGE_ROWS];
    /** @type {(selection: Record<string, string>) => string} */
    const urlOf = (selection) => changed({ ...selection, spenders_page: "" });
    const { content, groups } = await spend(
      { rangeName: chosen("range"), by, unit: chosen("show"), rows: [end - PAGE_ROWS, end], urlOf },
      width,
    );
    return [content, pager("spenders", groups, { isOpenEnded: true })];
  });
  return [
    filterBar(
      choiceFilter("Time range", "range", RANGES),
      choiceFilter(
        "Group by",
        "by",
        GROUPS.map((name) => [name, words(name)]),
      ),
      choiceFilter("Chart", "show", ["cost", "tokens", "requests"]),
      callerFilters(),
      textFilter("Key name", "key"),
      textFilter("Model", "model"),
      seesAll() && textFilter("Backend", "backend"),
      textFilter("Time zone", "time_zone"),
    ),
    card(
      "spend",
      "Spend",
      [alert, body],
      [
        button("Download CSV", () => download([chosen("by")], alert), { id: "csv" }),
        button("CSV by day", () => download([chosen("by"), "day"], alert)),
      ],
    ),
  ];
};
