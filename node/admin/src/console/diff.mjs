// Shows a change to the configuration: the values that differ, and what callers would notice.
/** @import { BudgetEffect, ChangeResult, Child, ResourceChange } from "./types.js" */

import { badge, copyable, faint, h, notes, table } from "./dom.mjs";
import { amount, count, counted } from "./format.mjs";
import { bucketName, fieldName, readable } from "./names.mjs";

/** An import may change thousands of resources. */
const MAX_RESOURCES = 20;

/** @type {Record<string, "good" | "bad">} */
const TONES = { created: "good", deleted: "bad" };

/** @type {(change: ResourceChange) => Child} */
const resourceDiff = ({ resource, action, fields = [] }) => {
  const rows = fields.map(({ path, before, after }) => [
    h("span", { title: path }, fieldName(path)),
    before === null ? faint("none") : h("del", {}, before),
    after === null ? faint("none") : h("ins", {}, after),
  ]);
  return h(
    "div",
    { class: "diff" },
    h("h3", {}, readable(resource), " ", badge(action, TONES[action] ?? "plain")),
    table(
      [
        ["Field", "wrap"],
        ["Before", "wrap"],
        ["After", "wrap"],
      ],
      rows,
      "No value differs.",
    ),
  );
};

/** @type {(changes: ResourceChange[]) => Child} */
export const fieldDiffs = (changes) => changes.map(resourceDiff);

/** @type {(result: ChangeResult) => ResourceChange[]} */
export const changesOf = ({ resources }) => resources.filter(({ action }) => action !== "unchanged");

/** @type {(effect: BudgetEffect) => Child} */
export const budgetEffect = ({ counts, limit_before, limit, buckets, exhausted, fullest }) => {
  const rows = fullest.map((one) => [
    bucketName(one.for),
    amount(counts, one.spent),
    amount(counts, one.allowed_before),
    [amount(counts, one.allowed), " ", one.spent >= one.allowed && badge("exhausted", "bad")],
  ]);
  const summary =
    limit_before === null
      ? `Each bucket may use ${amount(counts, limit)}. Usage counts from now on, unless a budget had this name before.`
      : `The limit goes from ${amount(counts, limit_before)} to ${amount(counts, limit)}, and what is spent stays.`;
  return [
    limit_before !== limit && h("p", {}, summary),
    exhausted > 0 && notes([`${exhausted} of ${counted(buckets, "bucket")} in use will have nothing left.`]),
    buckets > 0 &&
      table(
        [
          ["Bucket", "text"],
          ["Spent", "number"],
          ["Allowed now", "number"],
          ["Allowed after", "number"],
        ],
        rows,
        "",
      ),
  ];
};

/** @type {(result: ChangeResult) => Child} */
export const effectList = ({ effects }) => {
  const sentences = (effects?.summary ?? []).map((sentence) => h("li", {}, sentence));
  return sentences.length > 0 && h("ul", { class: "effects", "aria-label": "Effects" }, sentences);
};

/**
 * The result of a dry run. Warnings and effects come first, because a diff may be long.
 * @type {(result: ChangeResult) => Child}
 */
export const preview = (result) => {
  const { warnings, budgets = [], manual_steps = [] } = result;
  const changes = changesOf(result);
  const omitted = changes.length - MAX_RESOURCES;
  return [
    notes(warnings),
    effectList(result),
    budgets.filter((budget) => budget.buckets > 0).map(budgetEffect),
    fieldDiffs(changes.slice(0, MAX_RESOURCES)),
    omitted > 0 && h("p", {}, faint(`And ${count(omitted)} more.`)),
    manual_steps.map(({ resource, owner, manifest }) => [
      h("p", {}, `${resource} belongs to ${owner}. ${manifest ? "Put this manifest back there:" : "Delete it there."}`),
      manifest && copyable(`the manifest of ${resource}`, manifest),
    ]),
  ];
};
