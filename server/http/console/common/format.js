// Numbers, sizes and times as text. A missing value is a dash.

const TIME_UNITS = { d: 86400000, h: 3600000, min: 60000, s: 1000, ms: 1 };

const optional = (format) => (value) => (typeof value === "number" ? format(value) : "–");

function scaled(value, base, units) {
  let unit = 0;
  for (; value >= base && unit < units.length - 1; unit++) value /= base;
  return `${value >= 100 ? Math.round(value) : Number(value.toPrecision(3))} ${units[unit]}`;
}

export const count = optional(new Intl.NumberFormat("en", { maximumFractionDigits: 0 }).format);
export const compact = optional(
  new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 }).format,
);
export const size = optional((bytes) => scaled(bytes, 1000, ["B", "kB", "MB", "GB", "TB"]));
export const latency = optional((microseconds) => scaled(microseconds, 1000, ["µs", "ms", "s"]));
export const clock = (seconds) => new Date(seconds * 1000).toLocaleTimeString("en-GB");
export const plural = (number, one, many = `${one}s`) => `${count(number)} ${number === 1 ? one : many}`;
export const sentence = (text) =>
  text.replace(/^[a-z](?=[a-z]* )/, (first) => first.toUpperCase()).replace(/[^.]$/, "$&.");

export function dateTime(milliseconds) {
  const date = new Date(milliseconds);
  return Number.isNaN(date.getTime()) ? "–" : date.toLocaleString("sv"); // 2025-01-31 14:05:09
}

// From a minute on it has two units, and is rounded to the smaller one.
export const duration = optional((milliseconds) => {
  if (milliseconds < 2000) return `${count(milliseconds)} ms`;
  if (milliseconds < TIME_UNITS.min) return `${count(milliseconds / 1000)} s`;
  const units = Object.entries(TIME_UNITS);
  const [[large, length], [small, step]] = units.filter(([, each]) => milliseconds >= each);
  const [steps, ratio] = [Math.round(milliseconds / step), length / step];
  return `${count(Math.floor(steps / ratio))} ${large}${steps % ratio ? ` ${steps % ratio} ${small}` : ""}`;
});

// Takes the result of PTTL or HPTTL.
export const timeToLive = (result) =>
  result < 0 ? "none" : duration(result?.$integer ? Number(result.$integer) : result);

// Returns milliseconds, or null for an empty text. Zero is refused, because it would delete the data.
export function parseDuration(text) {
  if (text.trim() === "") return null;
  const [, number, unit = "s"] = text.trim().match(/^(\d+(?:\.\d+)?) *(ms|s|min|m|h|d)?$/) ?? [];
  const milliseconds = Math.round(number * TIME_UNITS[unit === "m" ? "min" : unit]);
  if (milliseconds >= 1 && Number.isSafeInteger(milliseconds)) return milliseconds;
  throw new Error("A TTL is a positive number of seconds, or a duration such as 500ms, 15min, 2h or 7d.");
}

// Returns null unless the text is a JSON object or array. It works on the tokens, so large numbers keep their digits.
export function indentedJson(text) {
  try {
    if (!/^\s*[[{]/.test(text) || !JSON.parse(text)) return null;
  } catch {
    return null;
  }
  let depth = 0;
  const newline = (change) => `\n${"  ".repeat(Math.min((depth += change), 32))}`;
  return text.replace(/"(?:[^"\\]|\\.)*"|\{\}|\[\]|[{}[\],:]|\s+/g, (token) => {
    if (token === "{" || token === "[") return token + newline(1);
    if (token === "}" || token === "]") return newline(-1) + token;
    return token === "," ? token + newline(0) : token === ":" ? ": " : token.trim();
  });
}
