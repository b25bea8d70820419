// Creates users from a CSV file, with a preview, and shows their new keys once.
/** @import { Child, ImportedUser, ImportResult } from "./types.js" */

import { open } from "./dialog.mjs";
import { effectList, preview } from "./diff.mjs";
import { badge, button, faint, h, labelled, notes, table } from "./dom.mjs";
import { csv, saveCsv } from "./download.mjs";
import { checkbox, hint, input, textOf } from "./fields.mjs";
import { count, counted } from "./format.mjs";
import { posting, review } from "./review.mjs";
import { suggesting } from "./suggestions.mjs";
import { wizard } from "./wizard.mjs";

const MAX_FILE_BYTES = 4 << 20;
const MAX_SHOWN_USERS = 50;

/** @type {(team: string) => unknown} */
export const importUsers = (team) =>
  wizard("import", "Import users", {
    content: [
      labelled("CSV file", h("input", { name: "file", type: "file", accept: ".csv,.tsv,.txt", required: true })),
      hint("The first row names the columns: email, and optionally team. Up to 10,000 rows."),
      suggesting("Team for rows without one", input("team", { value: team }), "team"),
      checkbox("Create a key for each user who has none", "creates_keys", { checked: true }),
    ],
    confirm: "Preview",
    submit: async (values) => {
      const body = {
        csv_base64: await base64Of(/** @type {File} */ (values.get("file"))),
        team: textOf(values, "team") || undefined,
        creates_keys: values.has("creates_keys"),
      };
      return review({
        write: posting("/v1/teams/users", body),
        describe,
        confirm: "Import",
        saved: "Imported the users.",
        // The next dialog opens once this one has returned the focus.
        onSaved: (result) => setTimeout(() => showKeys(result.users.filter((user) => user.key))),
      });
    },
  });

/**
 * The node detects the encoding, so it gets the bytes unchanged.
 * @type {(file: File) => Promise<string>}
 */
const base64Of = async (file) => {
  if (file.size > MAX_FILE_BYTES) throw new Error("The file is larger than 4 MiB. Split it, and import each part.");
  const bytes = new Uint8Array(await file.arrayBuffer());
  return btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
};

/** @type {(result: ImportResult) => Child} */
const describe = (result) => {
  const groups = Map.groupBy(result.users, (user) => user.action);
  const totals = [...groups].map(([action, users]) => `${count(users.length)} ${action}`);
  const keyCount = result.users.filter((user) => user.gets_key).length;
  // A move changes what an existing person may do, so it must not be among the rows that are left out.
  const ordered = ["moved", "created", "unchanged"].flatMap((action) => groups.get(action) ?? []);
  const rows = ordered
    .slice(0, MAX_SHOWN_USERS)
    .map(({ line, user, team, action }) => [
      user,
      team,
      action === "unchanged" ? faint(action) : badge(action, action === "moved" ? "warn" : "good"),
      faint(String(line)),
    ]);
  return [
    h("p", { class: "lead" }, `${counted(result.users.length, "user")}: ${totals.join(", ")}`),
    keyCount > 0 && h("p", {}, `${counted(keyCount, "key")} will be created, and shown once.`),
    notes(result.warnings),
    effectList(result),
    table([["User", "text"], ["Team", "wrap"], "Action", ["Line", "number"]], rows, "The file has no users."),
    omitted(result.users),
    h("details", {}, h("summary", {}, "Changed resources"), preview({ ...result, warnings: [], effects: undefined })),
  ];
};

/** @type {(users: ImportedUser[]) => Child} */
const omitted = (users) =>
  users.length > MAX_SHOWN_USERS && h("p", {}, faint(`And ${count(users.length - MAX_SHOWN_USERS)} more.`));

/** @type {(users: ImportedUser[]) => void} */
const showKeys = (users) => {
  if (users.length === 0) return;
  const rows = users.map(({ user, team, key }) => [user, team ?? "", key ?? ""]);
  const download = () => saveCsv("tollgate-keys.csv", csv([["email", "team", "key"], ...rows]));
  const dialog = open("imported", `Created ${counted(users.length, "key")}`, [
    h("p", {}, "Download the keys now. They are not shown again."),
    h("p", {}, button("Download CSV", download, { class: "primary" })),
    table(
      [
        ["User", "text"],
        ["Team", "wrap"],
        ["Key", "text code"],
      ],
      rows.slice(0, MAX_SHOWN_USERS),
      "",
    ),
    omitted(users),
    h(
      "div",
      { class: "buttons" },
      button("Done", () => dialog.close()),
    ),
  ]);
  dialog.classList.add("wide");
};
