// Small parts that the pages of resources share.
/** @import { Child } from "./types.js" */

import { button, faint, h } from "./dom.mjs";
import { count } from "./format.mjs";

/** @type {Record<string, string>} */
const SOURCES = {
  api: "the console or CLI",
  files: "a file",
  kubernetes: "Kubernetes",
  environment: "the environment",
};

/** @type {(source: string) => string} */
export const sourceName = (source) => SOURCES[source] ?? source;

/** @type {(source: string) => HTMLElement} */
export const readOnly = (source) => faint(`read-only, from ${sourceName(source)}`);

/**
 * A button that acts on `subject`. A refresh keeps elements that look the same, so the button also carries the
 * subject's data. Otherwise it could open a form with old values.
 * @type {<T>(text: string, name: string, subject: T, act: (subject: T) => unknown) => HTMLElement}
 */
export const action = (text, name, subject, act) =>
  button(text, () => act(subject), { "aria-label": `${text} ${name}`, "data-subject": JSON.stringify(subject) });

/**
 * The first names of a list, and how many more there are.
 * @type {(names: string[], max?: number) => HTMLElement}
 */
export const chips = (names, max = Infinity) =>
  h(
    "span",
    { class: "chips" },
    names.slice(0, max).map((name) => h("span", { class: "chip" }, name)),
    names.length > max && faint(`+${count(names.length - max)} more`),
  );

/** @type {(title: string, text: Child, control?: Child) => HTMLElement} */
export const emptyState = (title, text, control = null) =>
  h("div", { class: "empty-state" }, h("strong", {}, title), h("p", {}, text), control);

/**
 * A button that shows and hides `target` on a narrow screen, where it would push the content down.
 * @type {(text: string, target: HTMLElement) => HTMLElement}
 */
export const unfolder = (text, target) => {
  const toggle = () => {
    control.ariaExpanded = String(target.classList.toggle("unfolded"));
  };
  const control = button(text, toggle, { class: "unfolder", "aria-expanded": "false" });
  return control;
};

/** @type {(label: string, value: Child) => HTMLElement} */
export const figure = (label, value) => h("div", { class: "figure" }, faint(label), h("strong", {}, value));
