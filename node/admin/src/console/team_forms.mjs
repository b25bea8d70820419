// The forms that create, change and remove a team, its limits and their overrides.
/** @import { Child, Limit, Override, Team } from "./types.js" */

import { get } from "./api.mjs";
import { preview } from "./diff.mjs";
import { h, labelled, notes, select } from "./dom.mjs";
import { formatPairs, hint, input, itemsOf, linesField, parsePairs, sideBySide, textField, textOf } from "./fields.mjs";
import { chosen, go, pageUrl } from "./location.mjs";
import { reviewWithPrices } from "./price_form.mjs";
import { posting, review } from "./review.mjs";
import { suggesting, suggestingFrom } from "./suggestions.mjs";
import { readOnly } from "./widgets.mjs";
import { wizard } from "./wizard.mjs";

/** @type {[string, string][]} */
const PERIODS = ["day", "week", "month", "year"].map((period) => [period, `every ${period}`]);
const MAX_SUGGESTED_MEMBERS = 20;

/**
 * The last UTC day before an end time.
 * @type {(untilMs: number) => string}
 */
export const lastDayOf = (untilMs) => new Date(untilMs - 1).toISOString().slice(0, 10);

export const createTeam = () =>
  wizard("team-form", "New team", {
    content: [
      textField("Name", "name", { required: true, placeholder: "research" }),
      modelsField([]),
      limitFields(null, null),
      h("details", {}, h("summary", {}, "Model aliases and labels"), pairFields({}, {})),
    ],
    confirm: "Review",
    submit: (values) => {
      const name = textOf(values, "name");
      const body = { name, is_new: true, ...settingsOf(values), ...changedLimits(values, null, null) };
      return reviewWithPrices({
        write: posting("/v1/teams", body),
        saved: `Created the team ${name}.`,
        onSaved: () => chosen("page") === "teams" && go(pageUrl("teams", { id: name })),
      });
    },
  });

/** @type {(team: Team) => unknown} */
export const editTeam = ({ name, models, model_aliases, labels }) =>
  wizard("team-form", `Edit ${name}`, {
    content: [modelsField(models), pairFields(model_aliases, labels)],
    confirm: "Review",
    submit: (values) =>
      reviewWithPrices({
        write: posting("/v1/teams", { name, ...settingsOf(values) }),
        saved: `Saved the team ${name}.`,
      }),
  });

/** @type {(team: Team) => unknown} */
export const editLimits = ({ name, budget, member_budget }) =>
  wizard("team-form", `Limits of ${name}`, {
    content: [limitFields(budget, member_budget), hint("Clear a field to remove its limit.")],
    confirm: "Review",
    submit: (values) => {
      const body = { name, ...changedLimits(values, budget, member_budget) };
      return reviewWithPrices({ write: posting("/v1/teams", body), saved: `Saved the limits of ${name}.` });
    },
  });

/** @type {(team: Team) => unknown} */
export const overrideLimit = ({ name, budget, member_budget }) => {
  /** @type {(search: string) => Promise<string[]>} */
  const members = async (search) => {
    const found = await get("/v1/teams/members", { team: name, search, limit: MAX_SUGGESTED_MEMBERS });
    return found.members.map((member) => member.user);
  };
  const user = input("user", budget?.is_editable ? { placeholder: "the whole team" } : { required: true });
  const today = new Date().toISOString().slice(0, 10);
  return wizard("team-form", `Override a limit of ${name}`, {
    content: [
      member_budget?.is_editable && suggestingFrom("Member", user, members),
      sideBySide(
        textField("New limit in USD", "limit", { required: true, inputmode: "decimal" }),
        textField("Last day (optional)", "until", { type: "date", min: today }),
      ),
      hint("The override replaces the usual limit, which returns after the last day."),
    ],
    confirm: "Review",
    submit: (values) => {
      const body = {
        team: name,
        user: textOf(values, "user") || undefined,
        limit: textOf(values, "limit"),
        until: textOf(values, "until") || undefined,
      };
      return review({ write: posting("/v1/teams/override", body), saved: "Saved the override." });
    },
  });
};

/** @type {(team: string, override: Override) => unknown} */
export const removeOverride = (team, { user, until_ms }) => {
  // With an end, only the temporary override is removed. Without one, a temporary override goes too.
  const until = until_ms === null ? undefined : new Date(until_ms).toISOString();
  const write = posting("/v1/teams/override", { team, user: user ?? undefined, limit: "", until });
  const step = review({ write, saved: "Removed the override.", confirm: "Remove the override" });
  return wizard("team-form", `Remove the override for ${user ?? team}`, step);
};

/** @type {(team: Team) => unknown} */
export const removeTeam = ({ name }) => {
  const step = review({
    write: posting("/v1/teams/remove", { name }),
    describe: (result) => [notes(["The team's keys keep working, without its limits."]), preview(result)],
    saved: `Removed the team ${name}.`,
    confirm: "Remove the team",
    onSaved: () => go(pageUrl("teams")),
  });
  return wizard("team-form", `Remove ${name}`, step);
};

/** @type {(models: string[]) => Child} */
const modelsField = (models) => [
  suggesting(
    "Allowed models",
    input("models", { value: models.join(", "), placeholder: "all", multiple: true }),
    "model",
  ),
  hint("Names or patterns such as gpt-6*, separated by commas. They bind every key and sign-in of the team."),
];

/** @type {(aliases: Record<string, string>, labels: Record<string, string>) => Child} */
const pairFields = (aliases, labels) => [
  linesField("Model aliases, one on each line", "model_aliases", formatPairs(aliases), "fast = gpt-6-luna"),
  linesField("Labels, one on each line", "labels", formatPairs(labels), "cost-center = 4200"),
];

/** @type {(values: FormData) => object} */
const settingsOf = (values) => ({
  models: itemsOf(textOf(values, "models")),
  model_aliases: parsePairs(textOf(values, "model_aliases"), "Model aliases"),
  labels: parsePairs(textOf(values, "labels"), "Labels"),
});

/** @type {(budget: Limit | null, memberBudget: Limit | null) => Child} */
const limitFields = (budget, memberBudget) => [
  limitField("Team budget", "budget", budget),
  limitField("Limit for each member", "member_budget", memberBudget),
];

/** @type {(label: string, name: string, old: Limit | null) => Child} */
const limitField = (label, name, old) => {
  if (old && !old.is_editable) return h("p", {}, `${label}: `, readOnly(old.source));
  const { limit, every } = formValuesOf(old);
  return sideBySide(
    textField(`${label} in USD`, name, { value: limit, placeholder: "no limit", inputmode: "decimal" }),
    labelled("Resets", select({ name: `${name}_every` }, PERIODS, every)),
  );
};

/** @type {(old: Limit | null) => { limit: string, every: string }} */
const formValuesOf = (old) => ({
  limit: old ? (old.limit / 1e9).toLocaleString("en", { useGrouping: false, maximumFractionDigits: 9 }) : "",
  every: old?.every ?? "month",
});

/**
 * A limit that the admin has not touched is left out, so it keeps what the form cannot show.
 * @type {(values: FormData, budget: Limit | null, memberBudget: Limit | null) => object}
 */
const changedLimits = (values, budget, memberBudget) => {
  /** @type {(name: string, old: Limit | null) => object | undefined} */
  const changed = (name, old) => {
    const before = formValuesOf(old);
    const limit = textOf(values, name);
    const every = textOf(values, `${name}_every`);
    const isSame = limit === before.limit && (every === before.every || limit === "");
    return values.has(name) && !isSame ? { limit, every } : undefined;
  };
  return { budget: changed("budget", budget), member_budget: changed("member_budget", memberBudget) };
};
