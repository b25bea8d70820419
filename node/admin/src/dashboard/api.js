// The user's selections, which are stored in the URL, and the requests to the admin API.
const REFRESH_MS = 2000, MAX_ROWS = 15, MAX_SERIES = 7, DAY_MS = 864e5;
const DEFAULTS = { range: "today", by: "model", show: "cost", time_zone: Intl.DateTimeFormat().resolvedOptions().timeZone };
// A reverse proxy may publish this page under a path.
const BASE = location.origin + location.pathname.replace(/\/+$/, "");
const FILTERS = ["team", "user", "consumer", "model"];
const chosen = name => new URLSearchParams(location.search).get(name) || DEFAULTS[name] || "";
const filters = names => Object.fromEntries(names.filter(chosen).map(name => [name, chosen(name)]));
const address = changes => "?" + new URLSearchParams(
  Object.entries({ ...Object.fromEntries(new URLSearchParams(location.search)), ...changes }).filter(([, value]) => value));
const link = (text, changes) => Object.assign(cell("a", text), { href: address(changes) });
const when = time => new Date(time).toLocaleString("en",
  { timeZone: chosen("time_zone"), month: "short", day: "numeric", hour: "2-digit", minute: "2-digit", hourCycle: "h23" });

// The caller's role and scope. Null until they have signed in.
let me = null;
const seesAll = () => ["admin", "read-only"].includes(me.role);

const send = async (path, query = {}, body) => {
  const token = sessionStorage.getItem("token");
  const headers = { "x-requested-with": "dashboard", "content-type": "application/json", ...token && { authorization: "Bearer " + token } };
  const response = await fetch(BASE + path + "?" + new URLSearchParams(query), { headers, ...body && { method: "POST", body: JSON.stringify(body) } });
  if (response.ok) return response;
  const message = await response.json().then(body => body.error.message, () => `the node responded with ${response.status}`);
  if (response.status === 401 && me) dispatchEvent(new Event("signed-out"));
  throw Object.assign(new Error(message), { status: response.status });
};
const fetchJson = async (path, query) => {
  const search = location.search, body = await (await send(path, query)).json();
  if (search !== location.search) throw new Error("the selection changed during the request");
  return body;
};
const post = async (path, body) => (await send(path, {}, body)).json();

// The page of the list `name` that the URL selects. The first is 1.
const pageOf = name => Math.max(1, Math.floor(chosen(name + "_page")) || 1);
const pager = (name, last, label) => {
  const page = pageOf(name);
  const step = (text, to) => to >= 1 && to <= last ? link(text, { [name + "_page"]: to > 1 ? to : "" }) : cell("span", [text, "faint"]);
  const steps = [step("previous", Math.min(page - 1, last)), cell("span", page > last ? "" : label), step("next", page + 1)];
  at(name + "-pager").replaceChildren(...last > 1 || page > 1 ? steps : []);
};
const fetchPage = async (name, path, query = {}) => {
  const page = pageOf(name);
  const found = await fetchJson(path, { ...query, ...filters(FILTERS), search: chosen(name + "_search"), limit: MAX_ROWS, page });
  const shown = `${count((page - 1) * MAX_ROWS + 1)}–${count(Math.min(found.total, page * MAX_ROWS))} of ${count(found.total)}`;
  pager(name, Math.max(1, Math.ceil(found.total / MAX_ROWS)), shown);
  return found;
};

const button = (text, onclick) => Object.assign(cell("button", text), { type: "button", onclick });

// Opens the dialog `id`. `submit` gets the form's values, and the dialog stays open if it fails.
const ask = (id, subject, submit) => {
  const dialog = at(id), form = dialog.querySelector("form"), error = form.querySelector("[role=alert]");
  const confirm = form.querySelector("[type=submit]");
  form.reset();
  error.textContent = "";
  form.querySelector("h2 span").textContent = subject;
  form.querySelector(".cancel").onclick = () => dialog.close();
  form.onsubmit = async event => {
    event.preventDefault();
    confirm.disabled = true;
    try {
      await submit(Object.fromEntries([...new FormData(form)].map(([name, value]) => [name, value.trim()])));
      dialog.close();
      dispatchEvent(new Event("changed"));
    } catch (failure) {
      error.textContent = failure.message;
    }
    confirm.disabled = false;
  };
  dialog.showModal();
};
