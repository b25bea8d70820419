// The page of one team: its settings, limits, balances, members, keys and spend.
/** @import { Child, LedgerRow, Limit, Override, Query, Team } from "./types.js" */

import { get } from "./api.mjs";
import { teamBalances } from "./budgets.mjs";
import { badge, button, facts, faint, h, notes, table } from "./dom.mjs";
import { searchBox } from "./filters.mjs";
import { count, dollars } from "./format.mjs";
import { keysCard } from "./keys.mjs";
import { chosen, link, pageQuery, pager, pageUrl } from "./location.mjs";
import { consumerName } from "./names.mjs";
import { card, live } from "./panel.mjs";
import { isAdmin } from "./session.mjs";
import { editLimits, editTeam, lastDayOf, overrideLimit, removeOverride, removeTeam } from "./team_forms.mjs";
import { importUsers } from "./team_import.mjs";
import { cost, range, spend } from "./usage.mjs";
import { action, chips, emptyState, figure, readOnly, sourceName } from "./widgets.mjs";

const REFRESH_MS = 10_000;

/** @type {(limit: Limit) => string} */
export const limitText = ({ limit, every }) => `${dollars(limit)} ${every ? `per ${every}` : "in total"}`;

/**
 * The limit that applies to the whole team now. A temporary override wins over a lasting one.
 * @type {(budget: Limit) => Child}
 */
export const currentLimit = (budget) => {
  const overrides = budget.overrides.filter(({ user }) => user === null);
  const override = overrides.find(({ until_ms }) => until_ms !== null) ?? overrides[0];
  if (!override) return limitText(budget);
  return [limitText({ ...budget, limit: override.limit }), " ", badge("override", "plain")];
};

/** @type {(team: Team, max?: number) => Child} */
export const allowedModels = ({ models }, max) => (models.length > 0 ? chips(models, max) : faint("all"));

/**
 * This month's ledger rows of each team. Null if the ledger is unavailable, which must not hide the teams.
 * @type {(filters: Query) => Promise<Map<string, LedgerRow[]> | null>}
 */
export const spendByTeam = (filters) =>
  get("/v1/ledger", { ...range("month").query, ...filters, group_by: "team", freshness: "replica" }).then(
    ({ rows }) => Map.groupBy(rows, (row) => String(row.team ?? "")),
    () => null,
  );

/** @type {(name: string) => Promise<Team | undefined>} */
const findTeam = async (name) => (await get("/v1/teams", { team: name })).teams[0];

/** @type {(name: string) => Child} */
export const teamPage = (name) => {
  const rest = h("div", { class: "stack" });
  const top = live(async () => {
    const team = await findTeam(name);
    rest.hidden = !team;
    if (!team) return emptyState("There is no such team", "It may have been removed, or your role does not see it.");
    const spent = await spendByTeam({ team: name });
    const figures = h(
      "div",
      { class: "figures" },
      figure("Spend this month", spent ? cost(spent.get(name) ?? []) : "unknown"),
      figure("Budget", team.budget ? currentLimit(team.budget) : "none"),
      figure("Members", count(team.member_count)),
      figure("Keys", count(team.key_count)),
    );
    return h(
      "div",
      { class: "stack" },
      figures,
      h("div", { class: "columns halves" }, settingsCard(team), limitsCard(team)),
    );
  }, REFRESH_MS);
  rest.append(
    card("budgets", "Balances", teamBalances(name), link(pageUrl("budgets", { team: name }), "All balances")),
    membersCard(name),
    keysCard(name),
    spendCard(name),
  );
  return [h("p", { class: "crumb" }, link(pageUrl("teams"), "All teams")), top, rest];
};

/** @type {(team: Team) => HTMLElement} */
const settingsCard = (team) => {
  const { resource } = team;
  const labels = Object.entries(team.labels).map(([name, value]) => `${name} = ${value}`);
  const aliases = Object.entries(team.model_aliases).map(([alias, model]) => `${alias} → ${model}`);
  const content = facts([
    ["Allowed models", allowedModels(team)],
    ["Model aliases", aliases.length > 0 ? chips(aliases) : faint("none")],
    ["Labels", labels.length > 0 ? chips(labels) : faint("none")],
    ["Defined by", resource ? sourceName(resource.source) : faint("its members and keys only")],
  ]);
  const buttons = isAdmin() && [
    action("Edit", "the team", team, editTeam),
    resource && action("Remove", "the team", team, removeTeam),
  ];
  const problem =
    resource?.is_invalid &&
    notes(["The Team resource is invalid, so the team's requests are refused. The Cluster page names the problem."]);
  return card(
    "settings",
    "Settings",
    [problem, content],
    resource && !resource.is_editable ? readOnly(resource.source) : buttons,
  );
};

/** @type {(team: Team) => HTMLElement} */
const limitsCard = (team) => {
  const rows = [
    ...limitRows(team, team.budget, "The whole team"),
    ...limitRows(team, team.member_budget, "Each member"),
  ];
  const content = table(
    [
      ["For", "wrap"],
      ["Limit", "wrap"],
      ["Actions", "actions"],
    ],
    rows,
    "The team has no limit of its own. Other Budgets that apply are under Balances.",
  );
  const limits = [team.budget, team.member_budget];
  const buttons = isAdmin() && [
    limits.some((limit) => !limit || limit.is_editable) && action("Set limits", "of the team", team, editLimits),
    limits.some((limit) => limit?.is_editable) && action("Override", "a limit", team, overrideLimit),
  ];
  return card("team-limits", "Limits", content, buttons);
};

/** @type {(team: Team, limit: Limit | null, title: string) => Child[][]} */
const limitRows = (team, limit, title) => {
  if (!limit) return [];
  /** @type {(override: Override) => Child[]} */
  const overrideRow = (override) => {
    const { user, until_ms } = override;
    const label = `the ${until_ms === null ? "lasting" : "temporary"} override for ${user ?? "the team"}`;
    return [
      [user ?? title, " ", badge("override", "plain")],
      [
        limitText({ ...limit, limit: override.limit }),
        until_ms !== null && h("div", {}, faint(`through ${lastDayOf(until_ms)} (UTC)`)),
      ],
      isAdmin() && limit.is_editable && action("Remove", label, override, () => removeOverride(team.name, override)),
    ];
  };
  const base = [title, [limitText(limit), " ", !limit.is_editable && readOnly(limit.source)], null];
  return [base, ...limit.overrides.map(overrideRow)];
};

/** @type {(team: string) => HTMLElement} */
const membersCard = (team) => {
  const list = live(async () => {
    const search = chosen("members_search");
    const query = { team, search, ...pageQuery("members") };
    const { members, total, next } = await get("/v1/teams/members", query);
    const rows = members.map(({ user, consumers, key_count }) => [
      [
        link(pageUrl("usage", { range: "month", team, user }), user),
        " ",
        faint(
          consumers
            .map((consumer) => consumerName({ consumer, user }))
            .filter((name) => name !== user)
            .join(", "),
        ),
      ],
      count(key_count),
    ]);
    return [
      table(
        [
          ["User", "text"],
          ["Keys", "number"],
        ],
        rows,
        search ? "No member matches." : "No members yet. A person joins with their first key, or through an import.",
      ),
      pager("members", total, { next }),
    ];
  }, REFRESH_MS);
  const importButton = isAdmin() && button("Import users", () => importUsers(team));
  return card("members", "Members", list, [searchBox("members"), importButton]);
};

/** @type {(team: string) => HTMLElement} */
const spendCard = (team) => {
  /** @type {(selection: Record<string, string>) => string} */
  const urlOf = (selection) => pageUrl("usage", { range: "month", team, ...selection });
  const chart = live(async (width) => {
    const view = await spend({ rangeName: "month", by: "model", unit: "cost", rows: [0, 7], urlOf, team }, width);
    return view.groups > 0 ? view.content : h("p", { class: "empty" }, "No usage is recorded this month.");
  }, REFRESH_MS);
  return card("spend", ["Spend ", faint("this month")], chart, link(urlOf({}), "All usage"));
};
