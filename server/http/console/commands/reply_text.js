// A result of POST /command as text, in the style of redis-cli.
import { failed } from "../common/api.js";
import { isBytes, isPlainText } from "../common/bytes.js";
import { quoted } from "../common/words.js";

export const errorText = ({ code = "BAD_REQUEST", message }) =>
  `(error) ${code === "BAD_REQUEST" ? "ERR" : code} ${message}`;

function numbered(texts, mark) {
  const width = `${texts.length}`.length;
  return texts
    .map((text, i) => `${`${i + 1}`.padStart(width)}${mark} ${text.replaceAll("\n", `\n${" ".repeat(width + 2)}`)}`)
    .join("\n");
}

function pairText([key, value]) {
  const text = nestedText(value);
  return `${nestedText(key)} =>${text.includes("\n") ? "\n" : " "}${text}`;
}

function nestedText(result) {
  if (result === null) return "(nil)";
  if (failed(result)) return errorText(result);
  if (isBytes(result)) return quoted(result);
  if (typeof result !== "object") return `${result}`;
  if (Array.isArray(result)) return numbered(result.map(nestedText), ")") || "(empty array)";
  if ("$error" in result) return `(error) ${result.$error}`;
  return (
    result.$integer ??
    result.$double ??
    (numbered((result.$map ?? Object.entries(result)).map(pairText), "#") || "(empty map)")
  );
}

// Reports such as INFO's are shown as lines.
export function replyText(result) {
  const report = typeof result === "string" && result.endsWith("\n") && result.replaceAll("\r\n", "\n");
  return result === "OK" ? result : isPlainText(report) && report.trim() ? report : nestedText(result);
}
