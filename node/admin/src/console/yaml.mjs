// Writes a value as YAML.

/**
 * Quotes every text that YAML could read as something else.
 * @type {(value: unknown) => string}
 */
const scalar = (value) => {
  const isPlain =
    typeof value === "string" &&
    /^(?:[a-z][\w./-]*|\d[\d.]* USD)$/i.test(value) &&
    !/^(?:true|false|null|yes|no|on|off|y|n)$/i.test(value);
  return isPlain ? value : JSON.stringify(value);
};

/**
 * @param {unknown} value
 * @returns {value is object}
 */
const isNested = (value) => typeof value === "object" && value !== null && Object.keys(value).length > 0;

/** @type {(value: object) => string[]} */
const lines = (value) =>
  Object.entries(value).flatMap(([name, item]) => {
    const head = Array.isArray(value) ? "-" : `${scalar(name)}:`;
    if (!isNested(item)) return [`${head} ${scalar(item)}`];
    if (Array.isArray(item) && !item.some(isNested)) return [`${head} [${item.map(scalar).join(", ")}]`];
    const inner = lines(item).map((line) => `  ${line}`);
    return Array.isArray(value) ? inner.map((line, index) => (index ? line : `-${line.slice(1)}`)) : [head, ...inner];
  });

/**
 * Members that are undefined are left out.
 * @type {(value: object) => string}
 */
export const yaml = (value) => `${lines(JSON.parse(JSON.stringify(value))).join("\n")}\n`;
