// A part of a page that loads its content, and keeps it up to date while it is shown.
/** @import { Child } from "./types.js" */

import { h, replace } from "./dom.mjs";
import { reasonOf } from "./format.mjs";

/** Ends the panels and filters of the current page. */
let current = new AbortController();

export const leavePage = () => {
  current.abort();
  current = new AbortController();
};

/**
 * Calls `listener` whenever the URL or any data changes, until the user leaves the page.
 * @type {(listener: () => void) => void}
 */
export const onChange = (listener) => addEventListener("refresh", listener, { signal: current.signal });

/** @type {(id: string, title: Child, body: Child, controls?: Child) => HTMLElement} */
export const card = (id, title, body, controls = null) =>
  h(
    "section",
    { id, tabindex: -1, "aria-labelledby": `${id}-title` },
    h("div", { class: "title" }, h("h2", { id: `${id}-title` }, title), controls),
    body,
  );

/**
 * An element with what `load` returns. It waits at least ten times as long as the last load took, so that a large cluster
 * is not kept busy.
 * @type {(load: (width: number) => Promise<Child>, intervalMs?: number) => HTMLElement}
 */
export const live = (load, intervalMs = 3000) => {
  const [alert, body, { signal }] = [
    h("p", { class: "error", role: "alert" }),
    h("div", { class: "body", "aria-busy": "true" }),
    current,
  ];
  let [timer, newest] = [0, 0];
  const refresh = async () => {
    clearTimeout(timer);
    const [turn, begun] = [++newest, Date.now()];
    if (signal.aborted) return;
    const isPaused = (document.hidden || !getSelection()?.isCollapsed) && !body.hasAttribute("aria-busy");
    const result = isPaused
      ? null
      : await load(body.clientWidth).then(
          (content) => ({ content, error: "" }),
          (error) => ({ content: null, error: reasonOf(error) }),
        );
    if (turn !== newest) return;
    if (result) {
      // After a failure, the old content stays unless it is for another selection.
      if (!result.error || body.hasAttribute("aria-busy")) replace(body, result.content);
      replace(alert, result.error || null);
      body.removeAttribute("aria-busy");
    }
    if (intervalMs < Infinity)
      timer = setTimeout(refresh, Math.max(intervalMs, (result?.error ? 1 : 10) * (Date.now() - begun)));
  };
  onChange(() => {
    body.setAttribute("aria-busy", "true");
    refresh();
  });
  // The element has its width once the page is built.
  queueMicrotask(refresh);
  return h("div", {}, alert, body);
};
