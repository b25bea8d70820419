// Modal dialogs. The browser keeps the focus in them, and returns it when they close.
/** @import { Child } from "./types.js" */

import { button, h } from "./dom.mjs";
import { reasonOf } from "./format.mjs";

/** @type {(id: string, title: string, content: Child) => HTMLDialogElement} */
export const open = (id, title, content) => {
  /** @type {HTMLDialogElement} */
  const dialog = h("dialog", { id, "aria-labelledby": `${id}-title` }, h("h2", { id: `${id}-title` }, title), content);
  document.body.append(dialog);
  dialog.showModal();
  // The `close` event can come much later. Until then, the dialog's IDs and secrets would stay in the document.
  new MutationObserver(() => dialog.remove()).observe(dialog, { attributeFilter: ["open"] });
  return dialog;
};

/**
 * Opens a form. `submit` gets its values. The dialog stays open if that fails or returns false.
 * @param {{ id: string, title: string, confirm: string | HTMLButtonElement }} options
 * @param {Child} fields
 * @param {(values: Record<string, string>) => Promise<unknown>} submit
 */
export const ask = ({ id, title, confirm }, fields, submit) => {
  const alert = h("p", { class: "error", role: "alert" });
  const primary = typeof confirm === "string" ? h("button", { class: "primary" }, confirm) : confirm;
  /** @type {(event: Event) => Promise<void>} */
  const onsubmit = async (event) => {
    event.preventDefault();
    // A disabled button would lose the focus.
    if (primary.ariaDisabled) return;
    [primary.ariaDisabled, alert.textContent] = ["true", ""];
    try {
      const values = Object.fromEntries([...new FormData(form)].map(([name, value]) => [name, String(value).trim()]));
      if ((await submit(values)) !== false) {
        dialog.close();
        dispatchEvent(new Event("changed"));
      }
    } catch (error) {
      alert.textContent = reasonOf(error);
    }
    primary.ariaDisabled = null;
  };
  const form = h(
    "form",
    { onsubmit },
    fields,
    alert,
    h(
      "div",
      { class: "buttons" },
      button("Cancel", () => dialog.close()),
      primary,
    ),
  );
  const dialog = open(id, title, form);
};
