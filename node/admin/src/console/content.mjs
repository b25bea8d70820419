// A request's prompt and response. They are fetched only when the user asks, because each read is audited.
/** @import { Child, ContentEntry } from "./types.js" */

import { send } from "./api.mjs";
import { badge, button, faint, h, notes, replace } from "./dom.mjs";
import { reasonOf, words } from "./format.mjs";
import { card } from "./panel.mjs";
import { me } from "./session.mjs";

/** @type {(entry: ContentEntry) => Child} */
const entryOf = ({ direction, extent, body, messages }) => [
  h(
    "h3",
    {},
    direction === "request" ? "Prompt " : "Response ",
    extent !== "whole" && badge(extent === "omitted" ? "not stored: it is no text" : extent, "warn"),
  ),
  messages.map(({ role, parts }) =>
    parts.map((part) => [
      faint([role, part.type !== "text" && words(part.type ?? ""), part.name].filter(Boolean).join(" · ")),
      h("pre", { class: "message" }, part.content ?? part.arguments ?? part.response),
    ]),
  ),
  body && h("details", {}, h("summary", {}, "As it was sent"), h("pre", { class: "message" }, body)),
];

export const content = () => {
  const [entries, next] = [h("div"), h("div")];
  const element = card("content", "Content", [entries, next]);
  element.hidden = true;

  /** @type {(id: string, skip: number | null) => Promise<void>} */
  const load = async (id, skip) => {
    try {
      /** @type {{ entries: ContentEntry[], next: number | null, is_incomplete: boolean }} */
      const page = await (
        await send("GET", `/v1/requests/${encodeURIComponent(id)}/content`, skip ? { skip } : {})
      ).json();
      entries.append(h("div", {}, page.entries.map(entryOf)));
      replace(
        next,
        page.next
          ? button("Show more", () => load(id, page.next), { "data-skip": page.next })
          : page.is_incomplete && notes(["The rest is only in the export."]),
      );
    } catch (error) {
      replace(next, h("p", { class: "error", role: "alert" }, reasonOf(error)));
    }
  };

  /**
   * `isStored` is undefined if the request's record is gone.
   * @type {(id: string, isStored?: boolean) => void}
   */
  const offer = (id, isStored) => {
    if (!element.hidden || !(isStored ?? me.read_content)) return;
    element.hidden = false;
    const action = [
      button("Show the prompt and response", () => load(id, null)),
      " ",
      faint("The audit log records that you read them."),
    ];
    replace(
      next,
      h(
        "p",
        {},
        me.read_content ? action : "The prompt and response are stored. Reading them needs the permission readContent.",
      ),
    );
  };
  return { element, offer };
};
