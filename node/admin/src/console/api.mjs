// Requests to the admin API, with the user's session or token.
/** @import { Query, Responses } from "./types.js" */

// A reverse proxy may publish the page under a path.
const BASE = location.origin + location.pathname.replace(/\/+$/, "");

/** The API key for model requests. It is only in memory, and so is gone after a reload. */
export const modelKey = { value: "" };

/**
 * Rejects with the node's message. A body that is a string is sent as YAML.
 * @type {(method: string, path: string, query?: Query, body?: object | string) => Promise<Response>}
 */
export const send = async (method, path, query = {}, body = undefined) => {
  const [token, isYaml] = [sessionStorage.getItem("token"), typeof body === "string"];
  const headers = {
    "x-requested-with": "console",
    "content-type": isYaml ? "application/yaml" : "application/json",
    ...(token && { authorization: `Bearer ${token}` }),
    ...(modelKey.value && path.startsWith("/v1/models") && { "x-tollgate-key": modelKey.value }),
  };
  const search = new URLSearchParams(Object.entries(query).map(([name, value]) => [name, String(value)]));
  const response = await fetch(`${BASE}${path}?${search}`, {
    method,
    headers,
    body: isYaml ? String(body) : JSON.stringify(body),
  });
  if (response.ok) return response;
  if (response.status === 401) dispatchEvent(new Event("signed-out"));
  const error = await response.json().then(
    (json) => json.error,
    () => null,
  );
  throw new Error(error?.message ?? `The node responded with ${response.status}.`);
};

/** @type {<P extends keyof Responses>(path: P, query?: Query) => Promise<Responses[P]>} */
export const get = async (path, query) => (await send("GET", path, query)).json();

/**
 * @template T
 * @param {string} path
 * @param {object} body
 * @returns {Promise<T>}
 */
export const post = async (path, body) => (await send("POST", path, {}, body)).json();
