// The page Audit log: who changed or read what, and when.

import { get } from "./api.mjs";
import { faint, h, table } from "./dom.mjs";
import { filterBar, textFilter } from "./filters.mjs";
import { when } from "./format.mjs";
import { chosen, filters, PAGE_ROWS, pageOf, pager } from "./location.mjs";
import { readable, readableDetail } from "./names.mjs";
import { card, live } from "./panel.mjs";

export const auditPage = () => {
  const list = live(async () => {
    const end = pageOf("audit") * PAGE_ROWS;
    const { changes } = await get("/v1/audit", {
      ...filters(["resource", "since", "until", "time_zone"]),
      by: chosen("operator"),
      limit: end + 1,
    });
    const rows = changes
      .slice(end - PAGE_ROWS, end)
      .map((one) => [
        faint(when(one.at_ms)),
        one.by,
        one.action,
        readable(one.resource),
        h("span", { title: one.detail }, readableDetail(one.detail)),
      ]);
    return [
      table(["Time", ["By", "wrap"], "Action", ["Resource", "text"], ["Detail", "text"]], rows, "No change matches."),
      pager("audit", changes.length, { isOpenEnded: true }),
    ];
  }, 10_000);
  return [
    filterBar(
      textFilter("Resource", "resource"),
      textFilter("By", "operator"),
      textFilter("From", "since", "datetime-local"),
      textFilter("Until", "until", "datetime-local"),
    ),
    card("audit", ["Changes ", faint("newest first")], list),
  ];
};
