// A line of arguments, quoted as in redis-cli.
import { escaped, unescaped } from "./bytes.js";

// A quote inside a word is an ordinary character, so JSON without spaces needs no quoting.
export function splitWords(line) {
  const word = /(?:"((?:[^"\\]|\\[^])*)"|'((?:\\'|[^'])*)'|([^\s"']\S*))(?:\s+|$)/y;
  const text = line.trim();
  const words = [];
  while (word.lastIndex < text.length) {
    const match = word.exec(text);
    if (!match) throw new Error("A quoted argument needs a closing quote, followed by a space.");
    const [, double, single, bare] = match;
    words.push(bare ?? single?.replaceAll("\\'", "'") ?? unescaped(double));
  }
  return words;
}

export const quoted = (value) => `"${escaped(value).replaceAll('"', '\\"')}"`;
export const joinWords = (words) =>
  words.map((word) => (/^[^\s"'\\]+$/.test(escaped(word)) ? word : quoted(word))).join(" ");
