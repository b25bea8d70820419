// The page Teams: all teams that the user may see, with their size, models, spend and budget.
/** @import { Child, LedgerRow, Team } from "./types.js" */

import { get } from "./api.mjs";
import { badge, button, faint, table } from "./dom.mjs";
import { searchBox } from "./filters.mjs";
import { count } from "./format.mjs";
import { chosen, link, pageQuery, pager, pageUrl } from "./location.mjs";
import { card, live } from "./panel.mjs";
import { isAdmin } from "./session.mjs";
import { allowedModels, currentLimit, limitText, spendByTeam, teamPage } from "./team.mjs";
import { createTeam } from "./team_forms.mjs";
import { importUsers } from "./team_import.mjs";
import { cost } from "./usage.mjs";
import { emptyState } from "./widgets.mjs";

export const teamsPage = () => {
  if (chosen("id")) return teamPage(chosen("id"));
  const controls = isAdmin() && [
    button("Import users", () => importUsers("")),
    button("New team", () => createTeam(), { class: "primary" }),
  ];
  return card("team-list", "All teams", live(list, 10_000), [searchBox("teams"), controls]);
};

const list = async () => {
  const search = chosen("teams_search");
  const spending = spendByTeam({});
  const { teams, total, next } = await get("/v1/teams", { search, ...pageQuery("teams") });
  if (total === 0 && !search) {
    return emptyState("No teams yet", "A team gives its members and services a shared budget and a list of models.");
  }
  const spend = await spending;
  const rows = teams.map((team) => rowOf(team, spend && (spend.get(team.name) ?? [])));
  return [
    table(
      [
        ["Team", "text"],
        ["Members", "number"],
        ["Keys", "number"],
        ["Allowed models", "text"],
        ["Budget", "wrap"],
        ["Spend this month", "number"],
      ],
      rows,
      "No team matches.",
    ),
    pager("teams", total, { next }),
  ];
};

/** @type {(team: Team, spend: LedgerRow[] | null) => Child[]} */
const rowOf = (team, spend) => [
  [link(pageUrl("teams", { id: team.name }), team.name), " ", team.resource?.is_invalid && badge("invalid", "bad")],
  count(team.member_count),
  count(team.key_count),
  allowedModels(team, 3),
  budgetOf(team),
  spend ? cost(spend) : faint("unknown"),
];

/** @type {(team: Team) => Child} */
const budgetOf = ({ budget, member_budget }) => {
  if (budget) return currentLimit(budget);
  return member_budget ? `${limitText(member_budget)} for each member` : faint("none");
};
