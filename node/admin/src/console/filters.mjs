// Controls whose values are parameters of the URL.
/** @import { Child } from "./types.js" */

import { h, labelled, select } from "./dom.mjs";
import { input } from "./fields.mjs";
import { changed, chosen, go } from "./location.mjs";
import { onChange } from "./panel.mjs";
import { me } from "./session.mjs";
import { isNameKind, suggesting } from "./suggestions.mjs";
import { unfolder } from "./widgets.mjs";

/** A search of 100,000 keys takes longer than a keystroke. */
const TYPING_MS = 250;

/**
 * The URL with a control's value. Every list starts again at its first page.
 * @type {(control: HTMLInputElement | HTMLSelectElement) => string}
 */
const withValue = ({ name, value }) => {
  const positions = [...new URLSearchParams(location.search).keys()].filter(
    (key) => key.endsWith("_page") || key.endsWith("_after") || key === "before",
  );
  return changed({ ...Object.fromEntries(positions.map((key) => [key, ""])), [name]: value.trim() });
};

/** @type {<C extends HTMLInputElement | HTMLSelectElement>(control: C) => C} */
const following = (control) => {
  let shown = chosen(control.name);
  control.value = shown;
  onChange(() => {
    // What is being typed stays, unless the URL's own value has changed.
    if (shown !== chosen(control.name) && control.value.trim() !== chosen(control.name))
      control.value = chosen(control.name);
    shown = chosen(control.name);
  });
  return control;
};

/** @type {<C extends HTMLInputElement | HTMLSelectElement>(control: C) => C} */
const bound = (control) => {
  control.addEventListener("change", () => go(withValue(control)));
  return following(control);
};

/**
 * A filter by team, user, consumer, model or backend offers the known names.
 * @type {(label: string, name: string, type?: string) => HTMLElement}
 */
export const textFilter = (label, name, type = "text") => {
  const control = bound(input(name, { type, placeholder: "all" }));
  return isNameKind(name) ? suggesting(label, control, name) : labelled(label, control);
};

/** @type {(label: string, name: string, step: string) => HTMLElement} */
export const minimumFilter = (label, name, step) =>
  labelled(label, bound(input(name, { type: "number", min: 0, step, placeholder: "any" })));

/** @type {(label: string, name: string, options: (string | [string, string])[]) => HTMLElement} */
export const choiceFilter = (label, name, options) => labelled(label, bound(select({ name }, options)));

/** The filters by caller that make sense for the user's role. */
export const callerFilters = () => [
  (me.role === "admin" || me.role === "read-only") && textFilter("Team", "team"),
  me.role !== "member" && textFilter("User", "user"),
  textFilter("Consumer", "consumer"),
];

/** @type {(...controls: Child[]) => HTMLElement} */
export const filterBar = (...controls) => {
  const bar = h("div", { id: "filters", role: "group", "aria-label": "Filters" }, controls);
  // A filter that hides rows must not be out of sight.
  const toggle = unfolder("Filters", bar);
  const label = () => {
    const selected = new URLSearchParams(location.search);
    const active = [...bar.querySelectorAll("[name]")].filter((one) => selected.get(one.getAttribute("name") ?? ""));
    toggle.textContent = active.length > 0 ? `Filters (${active.length})` : "Filters";
  };
  label();
  onChange(label);
  return h("div", { class: "filter-bar" }, toggle, bar);
};

/** @type {(list: string) => HTMLElement} */
export const searchBox = (list) => {
  const box = following(
    h("input", {
      name: `${list}_search`,
      type: "search",
      placeholder: "Search",
      "aria-label": `Search ${list}`,
      autocapitalize: "none",
    }),
  );
  let timer = 0;
  box.addEventListener("input", () => {
    history.replaceState(null, "", withValue(box));
    clearTimeout(timer);
    timer = setTimeout(() => dispatchEvent(new Event("changed")), TYPING_MS);
  });
  return box;
};
