// The page Setup: the four steps from an empty node to a first request. Progress is read from the cluster's state.
/** @import { Child, Model } from "./types.js" */

import { get, modelKey } from "./api.mjs";
import { badge, button, copyable, faint, h, labelled, notes, replace } from "./dom.mjs";
import { counted } from "./format.mjs";
import { askForKey } from "./key_forms.mjs";
import { link, pageUrl } from "./location.mjs";
import { card, live } from "./panel.mjs";
import { setPrice } from "./price_form.mjs";
import { addProvider } from "./provider_form.mjs";
import { SNIPPETS } from "./snippets.mjs";
import { createTeam } from "./team_forms.mjs";
import { keyField, modelChoice, trialForm } from "./trial.mjs";
import { range } from "./usage.mjs";

const STEP_COUNT = 4;
/** The built-in model reaches no provider, so it says nothing about the setup. */
const DEMO_MODEL = "tollgate-demo";

/** Whether the cluster lacks a provider or a first request. If it cannot tell, it is not new. */
export const isNewCluster = async () => {
  try {
    const providers = await realProviders();
    return providers.length === 0 || !(await hasServedRequest());
  } catch {
    return false;
  }
};

/** Whether callers have sent requests, even failed ones. An admin then needs to see the incidents first. */
export const hasTraffic = async () => {
  try {
    const { requests } = await get("/v1/requests", { limit: 20 });
    return requests.some((request) => request.model !== DEMO_MODEL);
  } catch {
    return true;
  }
};

const realProviders = async () => {
  const { providers } = await get("/v1/providers");
  return providers.filter((provider) => !provider.models.includes(DEMO_MODEL));
};

/** The request log has a request at once, and the ledger keeps it for longer. */
const hasServedRequest = async () => {
  const query = { ...range("year").query, group_by: "model", freshness: "replica" };
  const { rows } = await get("/v1/ledger", query);
  if (rows.some((row) => row.model !== DEMO_MODEL && row.usage.total > 0)) return true;
  const { requests } = await get("/v1/requests", { status: "2xx", limit: 20 });
  return requests.some((request) => request.model !== DEMO_MODEL && request.usage !== null);
};

export const setupPage = () => {
  createdKey = "";
  const provider = stepCard("step-provider", 1, "Connect a provider");
  const team = stepCard("step-team", 2, "Create a team");
  const key = stepCard("step-key", 3, "Create a key");
  const request = stepCard("step-request", 4, "Send the first request");
  const trial = firstRequest();
  request.element.append(trial.element);

  const summary = live(async () => {
    const providers = await realProviders();
    const teams = await get("/v1/teams", { limit: 1 });
    const keys = await get("/v1/keys", { limit: 1 });
    const hasRequest = await hasServedRequest();
    const done = [providers.length > 0, teams.total > 0, keys.total > 0, hasRequest];
    const next = done.indexOf(false);
    /** @type {(index: number) => StepState} */
    const stateOf = (index) => (done[index] ? "done" : index === next ? "next" : "later");

    provider.show(stateOf(0), {
      text: "Choose a hosted API, a cloud account or your own server, and pick its models.",
      result: link(pageUrl("providers"), counted(providers.length, "provider")),
      action: button("Add a provider", () => addProvider()),
    });
    team.show(stateOf(1), {
      text: "A team has a budget and a list of models, which bind all of its keys.",
      result: link(pageUrl("teams"), counted(teams.total, "team")),
      action: button("New team", () => createTeam()),
    });
    const teamName = teams.total === 1 ? (teams.teams[0]?.name ?? "") : "";
    key.show(stateOf(2), {
      text: "Applications and people call Tollgate with their own key, and never see the provider's.",
      result: [link(pageUrl("keys"), counted(keys.total, "key")), newKey()],
      action: button("New key", () => askForKey(useKey, teamName), { "data-team": teamName }),
    });
    request.show(stateOf(3), {
      text: "Send it from here, or from your terminal.",
      result: link(pageUrl("requests"), "See the request log"),
      action: null,
    });
    trial.element.hidden = providers.length === 0;
    await trial.refresh();
    return progress(done.filter(Boolean).length);
  }, 2000);
  return h("div", { class: "stack setup" }, summary, provider.element, team.element, key.element, request.element);
};

/** @type {(doneCount: number) => Child} */
const progress = (doneCount) => {
  const finished = [
    "Tollgate is ready. ",
    link(pageUrl("overview"), "Go to the overview"),
    ", or ",
    link(pageUrl("models"), "add a fallback"),
    ".",
  ];
  const text = doneCount === STEP_COUNT ? finished : "Four steps lead from an empty node to a team's first request.";
  return [
    h("p", { id: "progress" }, text, " ", faint(`${doneCount} of ${STEP_COUNT} done`)),
    h("progress", { value: doneCount, max: STEP_COUNT, "aria-label": "Finished steps" }),
  ];
};

/** @typedef {"done" | "next" | "later"} StepState */

/** @type {(id: string, number: number, title: string) => { element: HTMLElement, show: (state: StepState, parts: { text: string, result: Child, action: HTMLElement | null }) => void }} */
const stepCard = (id, number, title) => {
  const body = h("div");
  const controls = h("div");
  const element = card(id, [h("span", { class: "step-number" }, number), title], body, controls);
  return {
    element,
    show: (state, { text, result, action }) => {
      element.dataset.state = state;
      action?.classList.toggle("primary", state === "next");
      replace(controls, action);
      replace(body, h("div", {}, state === "done" ? [badge("done", "good"), " ", result] : faint(text)));
    },
  };
};

/** The key that was created on this page. It is shown until the user leaves the page. */
let createdKey = "";
/** @type {string[]} */
let keyWarnings = [];

/** @type {(added: { key: string, warnings: string[] }) => void} */
const useKey = ({ key, warnings }) => {
  createdKey = key;
  keyWarnings = warnings;
  modelKey.value = key;
  dispatchEvent(new Event("changed"));
};

const newKey = () =>
  createdKey !== "" && [
    h("p", {}, "Copy the key now. It is not shown again."),
    copyable("the key", createdKey),
    notes(keyWarnings),
  ];

const firstRequest = () => {
  const choice = modelChoice();
  const key = keyField("API key");
  const priceNote = h("div");
  const command = h("div", { id: "snippet" });
  /** @type {{ url: string, models: Model[] }} */
  let offered = { url: "", models: [] };

  const showChoice = () => {
    const model = choice.element.value;
    const isUnpriced = offered.models.some(({ id, prices }) => id === model && prices === null);
    const fix = button("Set a price", () => setPrice(model));
    const note = h("p", { class: "note" }, `${model} has no price, so a budget in dollars refuses it. `, fix);
    replace(priceNote, isUnpriced && note);
    const lines = SNIPPETS.curl?.({ url: offered.url, key: modelKey.value || "YOUR_KEY", model: model || "MODEL" });
    replace(command, copyable("the command", (lines ?? []).join("\n")));
  };
  const refresh = async () => {
    const list = await get("/v1/models");
    offered = list;
    key.hidden = !list.needs_key || createdKey !== "";
    choice.offer(list.models.filter(({ id }) => id !== DEMO_MODEL));
    showChoice();
  };
  choice.element.addEventListener("change", showChoice);

  const form = trialForm(choice.element, labelled("Model", choice.element), priceNote, key);
  const terminal = h("details", {}, h("summary", {}, "From a terminal"), command);
  return { element: h("div", { class: "first-request", hidden: true }, form, terminal), refresh };
};
