// The page Budgets: the balance and forecast of each bucket, grants, and the Budget resources.
/** @import { Bucket, Child } from "./types.js" */

import { get, post } from "./api.mjs";
import { limits } from "./budget_editor.mjs";
import { burnDown } from "./charts.mjs";
import { ask } from "./dialog.mjs";
import { badge, bar, button, copyable, faint, h, labelled, notes, table } from "./dom.mjs";
import { callerFilters, filterBar, searchBox, textFilter } from "./filters.mjs";
import { amount, period, when, words } from "./format.mjs";
import { CALLERS, changed, chosen, filters, link, pageQuery, pager, pageUrl } from "./location.mjs";
import { bucketName, budgetName } from "./names.mjs";
import { card, live } from "./panel.mjs";
import { me, seesAll } from "./session.mjs";

/** @type {(bucket: Bucket) => string} */
const nameOf = (bucket) => {
  const [, consumer, apiKey] = bucket.api_key?.match(/^(.*)\/(.*)$/) ?? [];
  const name = budgetName(bucket.budget, { consumer, apiKey });
  return bucket.api_key && bucket.for === "everybody" ? name : `${name}, ${bucketName(bucket.for)}`;
};

/** @type {(bucket: Bucket) => string} */
const renewal = ({ refill, counts, is_rate, from_ms, until_ms, enforcement }) => {
  const mode = typeof enforcement === "object" ? ", bounded" : enforcement === "Shadow" ? ", shadow" : "";
  if (refill) return `refills ${amount(counts, refill.amount)} in ${period(refill.every_ms)}${mode}`;
  if (!until_ms) return `never resets${mode}`;
  return `resets ${is_rate ? `every ${period(until_ms - from_ms)}` : when(until_ms)}${mode}`;
};

/** @type {(bucket: Bucket) => Child} */
const outlook = ({ is_rate, left, runs_out_ms, forecast }) => {
  if (is_rate) return null;
  if (left === 0) return badge("exhausted", "bad");
  return runs_out_ms
    ? badge(`runs out ${when(runs_out_ms)}`, "warn")
    : forecast !== null && badge("within budget", "good");
};

/**
 * A team admin can give only to a user, consumer or key. The node checks the rest.
 * @type {(bucket: Bucket) => boolean}
 */
const mayGive = (bucket) =>
  me.role === "admin" ||
  (me.role === "team-admin" &&
    /(^|, )(user|consumer|apiKey|endUser)=/.test(bucket.for) &&
    !bucket.for.split(", ").includes(`user=${me.user}`));

/** @type {(bucket: Bucket) => void} */
const give = (bucket) => {
  const [id, isCost] = [crypto.getRandomValues(new Uint32Array(2)).join("-"), bucket.counts === "cost"];
  const fields = [
    labelled(
      `Extra ${isCost ? "USD" : words(bucket.counts)} for this window`,
      h("input", { name: "extra", required: true }),
    ),
    labelled("Reason", h("input", { name: "reason", required: true })),
  ];
  ask({ id: "give", title: `Grant to ${nameOf(bucket)}`, confirm: "Grant it" }, fields, ({ extra = "", reason }) =>
    post(`/v1/budgets/give`, {
      budget: bucket.budget,
      id,
      reason,
      ...(bucket.for !== "everybody" && { for: bucket.for }),
      amount: isCost && /^[\d.,]+$/.test(extra) ? `${extra} USD` : extra,
    }),
  );
};

/** @type {(bucket: Bucket) => Child} */
const spending = ({ counts, spent, forfeited, allowed }) => {
  const unit = counts === "cost" ? "" : ` ${words(counts)}`;
  const total = `${amount(counts, spent)} of ${amount(counts, allowed)}${unit}`;
  if (!forfeited) return total;
  const parts = `${amount(counts, spent - forfeited)} used, ${amount(counts, forfeited)} forfeited`;
  return h("div", {}, total, h("div", {}, faint(parts)));
};

/** @type {(buckets: Bucket[]) => Child} */
const forfeitHelp = (buckets) =>
  buckets.some((one) => one.forfeited > 0) && [
    notes(["Forfeited amounts were leased to nodes that were lost, and count as spent. An admin can return them:"]),
    copyable("the command that returns forfeited amounts", "tollgate budget return-forfeits"),
  ];

/**
 * @param {Bucket[]} buckets
 * @param {(values: Record<string, string>) => string} urlOf The URL that shows a bucket's chart.
 */
const bucketTable = (buckets, urlOf) => {
  const rows = buckets.map((one) => {
    const share = one.allowed ? one.spent / one.allowed : 1;
    return [
      one.is_rate ? nameOf(one) : link(urlOf({ budget: one.budget, for: one.for }), nameOf(one)),
      h("span", {}, bar(share), ` ${(100 * share).toFixed(1)} %`),
      spending(one),
      faint(renewal(one)),
      outlook(one),
      mayGive(one) && button("Grant", () => give(one), { "aria-label": `Grant to ${nameOf(one)}` }),
    ];
  });
  return table(
    [["Bucket", "text"], "Used", "Spent", ["Window", "wrap"], ["Forecast", "wrap"], ["Actions", "actions"]],
    rows,
    "No budget applies.",
  );
};

/** The buckets that are closest to their limit. */
export const fullest = () =>
  live(async () => {
    const { buckets } = await get("/v1/budgets/forecast", { unused: !seesAll(), limit: 5 });
    return bucketTable(buckets, (values) => pageUrl("budgets", values));
  });

/** @type {(team: string) => HTMLElement} */
export const teamBalances = (team) =>
  live(async () => {
    const { buckets } = await get("/v1/budgets/forecast", { unused: true, team, limit: 5 });
    if (buckets.length === 0)
      return h("p", { class: "empty" }, "No balance yet. A team has one once it has a budget and a key.");
    return bucketTable(buckets, (values) => pageUrl("budgets", { team, ...values }));
  });

const balances = () =>
  live(async (width) => {
    const query = {
      unused: true,
      ...filters(CALLERS),
      search: chosen("budgets_search"),
      ...pageQuery("budgets"),
    };
    const { buckets, total, next, now_ms } = await get("/v1/budgets/forecast", query);
    const shown =
      buckets.find((one) => one.budget === chosen("budget") && one.for === chosen("for")) ??
      buckets.find((one) => !one.is_rate);
    const chart = shown && [
      h("h3", {}, `Remaining balance of ${nameOf(shown)} `, faint("The dashed line is the forecast.")),
      burnDown(shown, now_ms, width),
    ];
    return [bucketTable(buckets, changed), pager("budgets", total, { next }), forfeitHelp(buckets), chart];
  });

export const budgetsPage = () => [
  seesAll() && limits(),
  me.role !== "member" && filterBar(callerFilters(), textFilter("Model", "model")),
  card("budgets", ["Balances ", faint("most used first")], balances(), searchBox("budgets")),
];
