// A box that sends one message to a model, with the user's own key or session and so at the cost of their budgets.
/** @import { Child, Model, Trial } from "./types.js" */

import { modelKey, post } from "./api.mjs";
import { badge, faint, h, labelled, replace, select } from "./dom.mjs";
import { counted, dollars, duration, reasonOf } from "./format.mjs";
import { link, pageUrl } from "./location.mjs";

/** A list of the models for chat, which keeps its choice when the models change. */
export const modelChoice = () => {
  const element = select({ name: "trial_model", required: true }, []);
  /** @type {(models: Model[]) => void} */
  const offer = (models) => {
    const [chosen, usable] = [element.value, models.filter((model) => model.mode === "chat")];
    replace(
      element,
      usable.map(({ id }) => h("option", { value: id }, id)),
    );
    element.value =
      (usable.find(({ id }) => id === chosen) ?? usable.find(({ health }) => health !== "unavailable") ?? usable[0])
        ?.id ?? "";
  };
  return { element, offer };
};

/** @type {(label: string) => HTMLElement} */
export const keyField = (label) => {
  const onchange = () => {
    modelKey.value = input.value.replace(/[^!-~]/g, "");
    dispatchEvent(new Event("changed"));
  };
  const input = h("input", { name: "key", type: "password", autocomplete: "off", onchange });
  input.value = modelKey.value;
  return labelled(label, input);
};

/** @type {(trial: Trial) => Child} */
const resultOf = ({ status, request_id, duration_ms, cost_usd, body }) => {
  const figures = [
    duration(1e3 * duration_ms),
    body.usage && counted(body.usage.total_tokens, "token"),
    cost_usd && dollars(1e9 * Number(cost_usd)),
  ];
  return [
    h("pre", { class: "message" }, body.error?.message ?? body.choices?.[0]?.message.content ?? JSON.stringify(body)),
    h(
      "p",
      {},
      badge(status, status < 400 ? "good" : "bad"),
      " ",
      faint(figures.filter(Boolean).join(" · ")),
      " ",
      link(pageUrl("requests", { id: request_id }), "See this request"),
    ),
  ];
};

/** @type {(model: HTMLSelectElement, ...fields: Child[]) => HTMLElement} */
export const trialForm = (model, ...fields) => {
  const prompt = h("textarea", { name: "prompt", rows: 2, required: true }, "Hello!");
  const [result, submit] = [h("div", { id: "result", role: "status" }), h("button", { class: "primary" }, "Send")];
  /** @type {(event: Event) => Promise<void>} */
  const onsubmit = async (event) => {
    event.preventDefault();
    if (submit.ariaDisabled) return;
    if (!model.value) {
      replace(result, h("p", { class: "error" }, "No model is available to you. Create or enter a key first."));
      return;
    }
    submit.ariaDisabled = "true";
    replace(result, faint("Waiting for the model…"));
    /** @type {Promise<Trial>} */
    const trial = post(`/v1/models/try`, { model: model.value, prompt: prompt.value });
    replace(result, await trial.then(resultOf, (error) => h("p", { class: "error" }, reasonOf(error))));
    submit.ariaDisabled = null;
  };
  return h(
    "form",
    { onsubmit },
    fields,
    labelled("Message", prompt),
    h("p", {}, submit, " ", faint("It counts toward your own budgets.")),
    result,
  );
};
