// The page History: the revisions of the configuration, and their rollback.
/** @import { Child, Revision } from "./types.js" */

import { get, send } from "./api.mjs";
import { open } from "./dialog.mjs";
import { fieldDiffs } from "./diff.mjs";
import { button, faint, h, notes, table } from "./dom.mjs";
import { choiceFilter, filterBar, textFilter } from "./filters.mjs";
import { count, reasonOf, when } from "./format.mjs";
import { filters, PAGE_ROWS, pageOf, pager } from "./location.mjs";
import { readable } from "./names.mjs";
import { card, live } from "./panel.mjs";
import { me } from "./session.mjs";
import { rollBack } from "./undo.mjs";

const SOURCES = ["files", "api", "kubernetes", "keys", "rollback"];
/** How many changes a row names. */
const MAX_NAMED = 3;

/** @type {(title: string, error: unknown) => void} */
const showError = (title, error) => showText(title, h("p", { class: "error", role: "alert" }, reasonOf(error)));

/** @type {(title: string, content: Child) => void} */
const showText = (title, content) => {
  const close = button("Close", () => dialog.close());
  const dialog = open("revision", title, [content, h("div", { class: "buttons" }, close)]);
  dialog.classList.add("wide");
};

/** @type {(number: number) => Promise<void>} */
const showRevision = async (number) => {
  const title = `Revision ${number}`;
  try {
    /** @type {Revision} */
    const { changes, total } = await (await send("GET", `/v1/history/${number}`)).json();
    const rest = total > changes.length ? [`tollgate history ${number} shows all ${count(total)} changes.`] : [];
    showText(title, [fieldDiffs(changes), notes(rest)]);
  } catch (error) {
    showError(title, error);
  }
};

/** @type {(revision: Revision) => string} */
const summary = ({ changes, total }) => {
  const named = changes.slice(0, MAX_NAMED).map(({ resource, action }) => `${readable(resource)} ${action}`);
  return [...named, ...(total > named.length ? [`${count(total - named.length)} more`] : [])].join(", ");
};

/** @type {(revision: Revision) => Child} */
const actions = ({ revision, source }) => {
  /** @type {(text: string, label: string, onclick: (label: string) => unknown) => Child} */
  const action = (text, label, onclick) => button(text, () => onclick(label), { "aria-label": label });
  const isAdmin = me.role === "admin";
  return [
    action("Show", `Show revision ${revision}`, () => showRevision(revision)),
    isAdmin &&
      source !== "keys" &&
      action("Undo", `Undo revision ${revision}`, (title) => rollBack(title, { only: revision })),
    isAdmin && action("Return", `Return to revision ${revision}`, (title) => rollBack(title, { to: revision })),
  ];
};

export const historyPage = () => {
  const list = live(async () => {
    const end = pageOf("history") * PAGE_ROWS;
    const { revisions } = await get("/v1/history", { ...filters(["resource", "source"]), limit: end + 1 });
    const rows = revisions
      .slice(end - PAGE_ROWS, end)
      .map((one) => [String(one.revision), faint(when(one.at_ms)), one.by, one.source, summary(one), actions(one)]);
    return [
      table(
        ["Revision", "Time", ["By", "wrap"], "Source", ["Changes", "text"], ["Actions", "actions"]],
        rows,
        "No revision matches.",
      ),
      pager("history", revisions.length, { isOpenEnded: true }),
    ];
  }, 10_000);
  return [
    filterBar(textFilter("Resource", "resource"), choiceFilter("Source", "source", [["", "All"], ...SOURCES])),
    card("history", ["Revisions ", faint("newest first")], list),
  ];
};
