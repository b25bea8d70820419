// Signs the user in, and keeps the panels up to date.
// Refreshes a panel periodically, waiting ten times as long as the last request took. Returns a function that refreshes it now.
const poll = (show, contents, errorId, interval = REFRESH_MS) => {
  let timer, newest = 0;
  const fade = is => contents.forEach(id => at(id).classList.toggle("stale", is));
  const refresh = async () => {
    clearTimeout(timer);
    const turn = ++newest, begun = Date.now();
    const error = document.hidden || !me ? null : await show().catch(error => error);
    if (turn !== newest) return;
    if (error) at(errorId).replaceChildren(cell("span", [error.message, "bad"]));
    fade(Boolean(error));
    timer = setTimeout(refresh, Math.max(interval, (error ? 1 : 10) * (Date.now() - begun)));
  };
  return () => { fade(true); refresh(); };
};
const panels = [poll(nodes, ["nodes", "backends"], "state"), poll(spend, ["spend", "spenders", "total"], "notes"),
  poll(budgets, ["budgets", "burn"], "burning"), poll(keys, ["keys"], "keys-error", 5 * REFRESH_MS), poll(incidents, ["incidents"], "silent")];
const fields = document.querySelectorAll("main [name]");
const refreshPanels = () => panels.forEach(refresh => refresh());
const show = () => {
  for (const field of fields) if (field !== document.activeElement || !field.name.endsWith("_search")) field.value = chosen(field.name);
  refreshPanels();
};
const go = to => { history.pushState(null, "", to); show(); };

let loginUrl = null;
const signInUrl = team => loginUrl + "?" + new URLSearchParams({ next: location.search.slice(1), ...team && { team } });
const identify = async () => {
  let reason = "";
  loginUrl = (await (await send("/auth/config")).json()).login_url;
  me = await send("/v1/me").then(response => response.json(), error => { reason = error.message; return null; });
  document.querySelector("main").hidden = !me;
  at("ask").hidden = Boolean(me);
  at("sso").hidden = !loginUrl;
  at("refusal").textContent = sessionStorage.getItem("token") ? reason : "";
  at("account").hidden = !me || !(me.name || sessionStorage.getItem("token"));
  at("node").textContent = at("state").textContent = "";
  if (!me) return;
  at("who").textContent = [me.user ?? me.name, me.role, me.teams.length < 2 && me.team].filter(Boolean).join(" · ");
  const isReader = me.role === "read-only";
  at("teams").hidden = me.teams.length < (isReader ? 1 : 2);
  at("teams").replaceChildren(...isReader ? [new Option("act for a team", "")] : [],
    ...me.teams.map(team => new Option(team, team, false, !isReader && team === me.team)));
  at("new-key").hidden = isReader;
  for (const section of document.querySelectorAll(".cluster")) section.hidden = !seesAll();
  show();
};
const start = () => identify().catch(error => {
  at("state").replaceChildren(cell("span", [error.message, "bad"]));
  setTimeout(start, REFRESH_MS);
});

// A session that has expired is renewed at the provider, which usually needs no input.
addEventListener("signed-out", () => {
  if (document.querySelector("dialog[open]")) return;
  const { expires_ms, team, role } = me;
  me = null;
  if (expires_ms && expires_ms < Date.now() + 6e4) location.href = signInUrl(role !== "read-only" && team); else start();
});
addEventListener("changed", show);
addEventListener("popstate", show);
for (const field of fields) {
  const select = () => address({ [field.name]: field.value.trim(), spenders_page: "", budgets_page: "", keys_page: "" });
  let typing; // A search of 100,000 keys takes longer than a keystroke.
  if (field.type === "search") field.oninput = () => { history.replaceState(null, "", select()); clearTimeout(typing); typing = setTimeout(refreshPanels, 250); };
  else field.onchange = () => go(select());
}
addEventListener("click", event => {
  if (event.target.matches("main a") && !event.ctrlKey && !event.metaKey) { event.preventDefault(); go(event.target.href); }
});
at("sso").onclick = () => { sessionStorage.removeItem("token"); location.href = signInUrl(); };
at("teams").onchange = () => { location.href = signInUrl(at("teams").value); };
at("sign-out").onclick = async () => {
  sessionStorage.removeItem("token");
  if (loginUrl) await send("/auth/logout", {}, {});
  location.reload();
};
at("ask").onsubmit = event => { event.preventDefault(); sessionStorage.setItem("token", at("token").value.trim()); start(); };
start();
