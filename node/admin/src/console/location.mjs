// The user's page and selections, which are in the URL so that a view can be shared.
/** @import { Child, Query } from "./types.js" */

import { faint, h } from "./dom.mjs";

/** @type {Record<string, string>} */
const DEFAULTS = {
  range: "today",
  by: "model",
  show: "cost",
  time_zone: Intl.DateTimeFormat().resolvedOptions().timeZone,
};
export const CALLERS = ["team", "user", "consumer", "model"];
export const PAGE_ROWS = 15;

/** @type {(name: string) => string} */
export const chosen = (name) => new URLSearchParams(location.search).get(name) || DEFAULTS[name] || "";

/** @type {(names: string[]) => Record<string, string>} */
export const filters = (names) => Object.fromEntries(names.filter(chosen).map((name) => [name, chosen(name)]));

/** @type {(values: Record<string, string>) => string} */
const urlOf = (values) => `?${new URLSearchParams(Object.entries(values).filter(([, value]) => value))}`;

/**
 * The current URL with changes. An empty value removes its parameter.
 * @type {(changes: Record<string, string>) => string}
 */
export const changed = (changes) => urlOf({ ...Object.fromEntries(new URLSearchParams(location.search)), ...changes });

/**
 * The URL of another page. Only the time zone is kept.
 * @type {(page: string, values?: Record<string, string>) => string}
 */
export const pageUrl = (page, values = {}) =>
  urlOf({ page, time_zone: new URLSearchParams(location.search).get("time_zone") ?? "", ...values });

/** @type {(url: string) => void} */
export const go = (url) => {
  history.pushState(null, "", url);
  dispatchEvent(new Event("changed"));
};

/** @type {(href: string, ...children: Child[]) => HTMLElement} */
export const link = (href, ...children) => h("a", { href }, children);

/**
 * The page of the list `name`. The first is 1.
 * @type {(name: string) => number}
 */
export const pageOf = (name) => Math.max(1, Math.floor(Number(chosen(`${name}_page`))) || 1);

/**
 * The parameters that request the current page of the list `name` from the admin API.
 * @param {string} name
 * @returns {Query}
 */
export const pageQuery = (name) => {
  const after = chosen(`${name}_after`);
  if (after) return { limit: PAGE_ROWS, after };
  return { limit: PAGE_ROWS, page: pageOf(name) };
};

/**
 * The items of the list `name` that are on its current page.
 * @type {<T>(name: string, all: T[]) => T[]}
 */
export const onPage = (name, all) => all.slice((pageOf(name) - 1) * PAGE_ROWS, pageOf(name) * PAGE_ROWS);

/**
 * Links to the neighbouring pages of a list. If `isOpenEnded`, there may be more rows than `total`.
 * `next` is the cursor of a list that the admin API pages.
 * @type {(name: string, total: number, options?: { isOpenEnded?: boolean, next?: string }) => Child}
 */
export const pager = (name, total, { isOpenEnded = false, next = "" } = {}) => {
  const [page, last] = [pageOf(name), Math.max(1, Math.ceil(total / PAGE_ROWS))];
  /** @type {(text: string, to: number, after?: string) => Child} */
  const step = (text, to, after = "") => {
    const url = changed({ [`${name}_page`]: to > 1 ? `${to}` : "", [`${name}_after`]: after });
    const exists = after || (to >= 1 && to <= last);
    return exists ? link(url, text) : faint(text);
  };
  const rows = [(page - 1) * PAGE_ROWS + 1, Math.min(total, page * PAGE_ROWS)]
    .map((row) => row.toLocaleString("en"))
    .join("–");
  const label = page <= last && (isOpenEnded ? rows : `${rows} of ${total.toLocaleString("en")}`);
  const steps = [step("Previous", Math.min(page - 1, last)), h("span", {}, label), step("Next", page + 1, next)];
  return (
    (last > 1 || page > 1) && h("nav", { id: `${name}-pager`, class: "pager", "aria-label": `Pages of ${name}` }, steps)
  );
};
