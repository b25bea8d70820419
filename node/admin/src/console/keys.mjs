// The page Keys: each API key with its spend, its limits and its age.
/** @import { Child, Key } from "./types.js" */
/** @import { Report } from "./key_forms.mjs" */

import { get } from "./api.mjs";
import { badge, bar, button, faint, h, notes, replace, table } from "./dom.mjs";
import { callerFilters, filterBar, searchBox } from "./filters.mjs";
import { compact, counted, DAY_MS, day, dollars } from "./format.mjs";
import { askForKey, editKey, resumeKey, revokeKey, showKey, suspendKey } from "./key_forms.mjs";
import { CALLERS, chosen, filters, link, pageQuery, pager, pageUrl } from "./location.mjs";
import { keyName } from "./names.mjs";
import { card, live } from "./panel.mjs";
import { me } from "./session.mjs";
import { action } from "./widgets.mjs";

/** @type {(key: Key) => Child} */
const validity = ({ revoked, lapsed, suspended, not_after_ms }) => {
  if (revoked || lapsed) return badge(revoked ? "revoked" : "lapsed", "bad");
  if (not_after_ms !== null && not_after_ms <= Date.now()) return badge("expired", "bad");
  if (suspended) return badge("suspended", "warn");
  return not_after_ms === null ? faint("does not expire") : `expires ${day(not_after_ms)}`;
};

/** @type {(key: Key) => Child} */
const spend = ({ spent_nano_usd, limits: { budget } }) => {
  if (spent_nano_usd === null) return faint("unknown");
  if (budget === null) return [dollars(spent_nano_usd), " ", faint("this month")];
  const allowed = 1e9 * Number(budget);
  return h("span", {}, bar(allowed ? spent_nano_usd / allowed : 1), ` ${dollars(spent_nano_usd)}`);
};

/** @type {(key: Key) => Child} */
const limitsOf = ({ limits: { budget, period, requests_per_minute, tokens_per_minute, models } }) => {
  const others = [
    requests_per_minute !== null && `${compact(requests_per_minute)} requests/min`,
    tokens_per_minute !== null && `${compact(tokens_per_minute)} tokens/min`,
    models.join(", "),
  ].filter(Boolean);
  if (budget === null && others.length === 0) return faint("none of its own");
  return [
    budget !== null && `${dollars(1e9 * Number(budget))} ${period === "never" ? "in total" : `per ${period}`}`,
    h("div", {}, faint(others.join(", "))),
  ];
};

/** @type {(key: Key) => Child} */
const age = ({ created_ms }) => {
  if (created_ms === null) return faint("unknown");
  const days = Math.floor((Date.now() - created_ms) / DAY_MS);
  return h("span", { title: `created ${day(created_ms)}` }, days < 1 ? "under a day" : counted(days, "day"));
};

/** @type {(key: Key, report: Report) => Child} */
const actions = (key, report) => {
  // The spend is left out, because a button is replaced whenever its subject changes.
  const subject = { ...key, spent_nano_usd: null, last_used: null };
  /** @type {(text: string, act: (key: Key, report: Report) => void) => Child} */
  const offer = (text, act) => action(text, keyName(key), subject, () => act(key, report));
  return [
    offer("Edit", editKey),
    key.suspended ? offer("Resume", resumeKey) : offer("Suspend", suspendKey),
    offer("Revoke", revokeKey),
  ];
};

export const keysPage = () => [me.role !== "member" && filterBar(callerFilters()), keysCard("")];

/**
 * The keys that the URL's filters select. If `team` is not empty, only that team's.
 * @type {(team: string) => HTMLElement}
 */
export const keysCard = (team) => {
  const status = h("div", { role: "status" });
  const mayWrite = me.role !== "read-only";
  const list = live(async () => {
    const { keys, total, next } = await get("/v1/keys", {
      ...filters(CALLERS),
      ...(team && { team }),
      search: chosen("keys_search"),
      ...pageQuery("keys"),
    });
    const rows = keys.map((one) => {
      const name = keyName(one);
      const owners = [one.team, one.user && !name.startsWith(`${one.user}/`) && one.user].filter(Boolean);
      return [
        [
          link(pageUrl("requests", { consumer: one.consumer, key: one.key }), name),
          h("div", {}, faint(owners.join(" · "))),
        ],
        spend(one),
        limitsOf(one),
        age(one),
        [validity(one), h("div", {}, faint(one.last_used ? `last used ${one.last_used.slice(0, 10)}` : "never used"))],
        mayWrite && !one.revoked && actions(one, (messages) => replace(status, notes(messages))),
      ];
    });
    return [
      table(
        [["Key", "text"], "Spend", ["Limits", "wrap"], "Age", "Validity", ["Actions", "actions"]],
        rows,
        "There is no key.",
      ),
      pager("keys", total, { next }),
    ];
  }, 10_000);
  const create = button("New key", () => askForKey(showKey, team), { id: "new-key", class: "primary" });
  return card("keys", "API keys", [status, list], [searchBox("keys"), mayWrite && create]);
};
