// Shows generated names as the names that people have typed.

import { shortName, words } from "./format.mjs";

/** The node makes a resource's name from any text by adding this hash. */
const HASH = "-[0-9a-f]{12}";
/** The name of a user's own Consumer, such as `ann-at-example.com`. */
const PERSONAL = /\b([a-z0-9][-.a-z0-9]*)-at-([-a-z0-9]+\.[-.a-z0-9]*[a-z0-9])/g;

/**
 * A text in which names have no default namespace and no hash, and users have their e-mail addresses.
 * @type {(text: string) => string}
 */
export const readable = (text) =>
  text
    .replace(/(^|[ =])default\//g, "$1")
    .replace(new RegExp(`${HASH}\\b`, "g"), "")
    .replace(/\bkey\.([-.a-z0-9]+)\.\1\./g, "key.$1.")
    .replace(PERSONAL, "$1@$2");

/**
 * The user whom a Consumer is named after, or the key's ID if it is named after that.
 * @type {(caller: { consumer: string, user?: string | null, key?: string | null }) => string}
 */
export const consumerName = ({ consumer, user, key }) => {
  const name = readable(consumer);
  if (!new RegExp(`${HASH}$`).test(consumer)) return name;
  return user || (key?.toLowerCase().replaceAll("_", "-").startsWith(name) ? key : name);
};

/**
 * The values of a bucket, such as `team=search, user=`, in words.
 * @type {(bucket: string) => string}
 */
export const bucketName = (bucket) =>
  readable(bucket).replace(/(^|, )(\w+)=([^,]*)/g, (_, comma, dimension, value) =>
    value ? `${comma}${words(dimension)} ${value}` : `${comma}no ${words(dimension)}`,
  );

/** @type {(caller: { consumer: string, key: string, user?: string | null, id?: string | null }) => string} */
export const keyName = (caller) => {
  const owner = consumerName(caller);
  return caller.id ?? (owner === caller.key ? owner : `${owner}/${caller.key}`);
};

/**
 * A Budget's name. One that holds a key's own limit is named after the key.
 * @type {(name: string, match?: { consumer?: unknown, apiKey?: unknown }) => string}
 */
export const budgetName = (name, { consumer, apiKey } = {}) => {
  const isOwn = shortName(name).startsWith("key.") && typeof consumer === "string" && typeof apiKey === "string";
  if (!isOwn) return shortName(name);
  const limit = name.endsWith(".rpm") ? "Request rate" : name.endsWith(".tpm") ? "Token rate" : "Budget";
  return `${limit} of ${keyName({ consumer, key: apiKey })}`;
};

/**
 * The path of a field, such as `spec.keys[0].notAfter`, in words.
 * @type {(path: string) => string}
 */
export const fieldName = (path) => {
  // The names of labels and annotations may contain periods.
  const [, parent, label] = path.match(/^metadata\.(labels|annotations)\.(.*)/) ?? [];
  const steps = parent
    ? [parent, label]
    : path
        .replace(/^(spec|metadata)\./, "")
        .split(".")
        .map(words);
  const text = steps.join(" › ").replace(/\[(\d+)]/g, (_, index) => ` ${Number(index) + 1}`);
  return text
    .replace(/\bapi key/, "API key")
    .replace(/\burl\b/, "URL")
    .replace(/^./, (letter) => letter.toUpperCase());
};

/**
 * The changed fields of an audit entry, such as `spec.limit: 5; spec.unit: cost`, without the node's own annotations.
 * @type {(detail: string) => string}
 */
export const readableDetail = (detail) =>
  readable(detail)
    .split(/; (?=(?:spec|metadata)\.)/)
    .filter((field) => !/^metadata\.annotations\.tollgate\.dev\/(created-keys|ends-with-keys):/.test(field))
    .map((field) => field.replace(/^(spec|metadata)\.\S+(?=:)/, fieldName))
    .join("; ");
