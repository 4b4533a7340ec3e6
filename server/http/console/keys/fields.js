// The inputs of the editors. A field is { node, read }, and read() throws for input that is not valid.
// It may have isUntouched(), which says that there is nothing to save.
import { escaped, fromHex, isPlainText, toHex, unescaped } from "../common/bytes.js";
import { element, errorState, fill, select, textInput } from "../common/dom.js";
import { parseDuration } from "../common/format.js";

function plainText(value) {
  if (isPlainText(value)) return value;
  throw new Error("Text cannot show all of these bytes.");
}

export const NOTATIONS = {
  Text: { write: plainText, read: (text) => text },
  Escaped: { write: escaped, read: unescaped },
  Hex: { write: toHex, read: fromHex },
};

export const namedOptions = (names) => Object.fromEntries(names.map((name) => [name, name]));

const fieldNode = (label, ...children) => element("div.field", element("small", label), children);

export function bytesField(label, value = "", { rows = 8, readonly = false } = {}) {
  let notation = isPlainText(value) ? "Text" : "Escaped";
  // In a name, Enter submits as it does in any field of one line.
  function onkeydown(event) {
    if (rows > 1 || event.key !== "Enter" || event.shiftKey || event.isComposing) return;
    event.preventDefault();
    input.form.querySelector("button.primary")?.click();
  }
  const input = element("textarea", {
    "aria-label": label,
    rows,
    readonly,
    onkeydown,
    spellcheck: "false",
    autocapitalize: "off",
  });
  input.value = NOTATIONS[notation].write(value);
  const read = () => NOTATIONS[notation].read(input.value);
  const problem = element("div");
  const selector = select(`Notation of ${label}`, namedOptions(Object.keys(NOTATIONS)), notation, (chosen) => {
    try {
      input.value = NOTATIONS[chosen].write(read());
      notation = chosen;
      fill(problem);
    } catch (error) {
      selector.value = notation;
      fill(problem, errorState(error));
    }
  });
  return { node: fieldNode(label, selector, input, problem), read };
}

export const nameField = (label, value, readonly) => bytesField(label, value, { rows: 1, readonly });

export function lineField(label, value, parse, placeholder) {
  const input = textInput({ "aria-label": label, value, placeholder });
  return { node: fieldNode(label, input), read: () => parse(input.value.trim()) };
}

export function choiceField(label, options, choose) {
  const selector = select(label, options, Object.keys(options)[0], choose);
  return { node: fieldNode(label, selector), read: () => selector.value };
}

// It starts with the TTL that was left when the page was loaded. Writing that again would extend the TTL.
export function ttlField(milliseconds = -1) {
  const value = milliseconds < 0 ? "" : `${Math.ceil((milliseconds.$integer ?? milliseconds) / 1000)}s`;
  const field = lineField("TTL", value, parseDuration, "None, or 90s, 15min, 2h, 7d");
  let isTouched = false;
  for (const event of ["input", "change"]) field.node.addEventListener(event, () => (isTouched = true));
  return { ...field, isUntouched: () => !isTouched };
}
