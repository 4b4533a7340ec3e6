// Keys and values stay in the form of POST /command: a string if they are UTF-8, otherwise { $base64 }. This file
// converts them to and from notations that a person can edit, without loss.

const ESCAPES = { "\n": "\\n", "\r": "\\r", "\t": "\\t" };
const UNESCAPES = { n: "\n", r: "\r", t: "\t", a: "\x07", b: "\b", "\\": "\\", '"': '"' };
// Control characters, and invisible ones that could disguise a key.
const HIDDEN = /[\p{Cc}\u200b\u200e\u200f\u2028-\u202e\u2066-\u2069\ufeff]/gu;
const SEQUENCES = /[\0-\x7f]+|[\xc2-\xdf][\x80-\xbf]|[\xe0-\xef][\x80-\xbf]{2}|[\xf0-\xf4][\x80-\xbf]{3}|[^]/g;
const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });

const hexOf = (octet) => octet.charCodeAt(0).toString(16).padStart(2, "0");
const octetOf = (digits) => String.fromCharCode(parseInt(digits, 16));
const hexEscapes = (octets) => octets.replace(/[^]/g, (octet) => `\\x${hexOf(octet)}`);
const arrayOf = (octets) => Uint8Array.from(octets, (octet) => octet.charCodeAt(0));

// "Octets" are a string with one character for each byte.
export function toOctets(value) {
  if (typeof value !== "string") return atob(value.$base64);
  return value.replace(/[^\0-\x7f]+/g, (run) =>
    Array.from(encoder.encode(run), (byte) => String.fromCharCode(byte)).join(""),
  );
}

export function fromOctets(octets) {
  if (!/[\x80-\xff]/.test(octets)) return octets;
  const text = octets.length > 1 ? decoder.decode(arrayOf(octets)) : "";
  return toOctets(text) === octets ? text : { $base64: btoa(octets) };
}

export const isBytes = (value) => typeof value === "string" || value?.$base64 !== undefined;
export const sameBytes = (a, b) => toOctets(a) === toOctets(b);
export const byteLength = (value) => toOctets(value).length;
// Whether a text area keeps and shows every character. It would turn "\r" into "\n".
export const isPlainText = (value) => typeof value === "string" && value.replace(/[\n\t]/g, "").search(HIDDEN) < 0;

export function escaped(value) {
  if (typeof value === "string") {
    return value.replaceAll("\\", "\\\\").replace(HIDDEN, (hidden) => ESCAPES[hidden] ?? hexEscapes(toOctets(hidden)));
  }
  return toOctets(value).replace(SEQUENCES, (octets) => {
    const text = fromOctets(octets);
    return typeof text === "string" ? escaped(text) : hexEscapes(octets);
  });
}

export function unescaped(text) {
  return fromOctets(
    toOctets(text).replace(/\\(?:x([0-9a-fA-F]{2})|([^]?))/g, (escape, digits, letter) => {
      if (!digits && !UNESCAPES[letter])
        throw new Error(`${escape} is not an escape. Write a byte as \\xff, and a backslash as \\\\.`);
      return digits ? octetOf(digits) : UNESCAPES[letter];
    }),
  );
}

export const toHex = (value) => Array.from(toOctets(value), hexOf).join(" ");

export function fromHex(text) {
  const digits = text.replace(/\s/g, "");
  if (digits.length % 2 || /[^0-9a-f]/i.test(digits))
    throw new Error("Hex needs two digits for each byte, such as 00 ff.");
  return fromOctets(digits.replace(/../g, octetOf));
}

// The glob for a filter behind a literal prefix. A filter without * or ? matches anywhere, and its brackets are
// ordinary characters, as in arr[0]. So is a bracket that is never closed.
export function globOf(filter, prefix = "") {
  const literal = (octets) => octets.replace(/[\\*?[\]]/g, "\\$&");
  const isPattern = /[*?]/.test(filter.replace(/\\./g, ""));
  const glob = toOctets(filter).replace(/\\(?:x([0-9a-fA-F]{2})|([^]?))|\[/g, (token, digits, letter, at, all) => {
    if (token === "[") return isPattern && all.includes("]", at) ? token : literal(token);
    return literal(digits ? octetOf(digits) : (UNESCAPES[letter] ?? (letter || token)));
  });
  return fromOctets(literal(toOctets(prefix)) + (isPattern ? glob : `*${glob}${glob && "*"}`));
}
