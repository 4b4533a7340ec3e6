// The parts that views are made of. Strings only ever become text nodes, so keys and values cannot inject markup.
import { escaped, isPlainText } from "./bytes.js";
import { sentence } from "./format.js";

const FOCUSABLE = "a, button, input, select, [tabindex]";
const TOAST_MS = 4000;

const present = (children) => children.flat(Infinity).filter((child) => child || child === 0);

function build(create, selector, children) {
  const [tag, ...marks] = selector.split(/(?=[.#])/);
  const node = create(tag);
  for (const mark of marks) {
    if (mark[0] === "#") node.id = mark.slice(1);
    else node.classList.add(mark.slice(1));
  }
  for (const [name, value] of Object.entries(children[0]?.constructor === Object ? children.shift() : {})) {
    if (name.startsWith("on")) node.addEventListener(name.slice(2), value);
    else if (name === "style") Object.assign(node.style, value);
    else if (value !== undefined && value !== false) node.setAttribute(name, value);
  }
  node.append(...present(children));
  return node;
}

// element("a#id.class", { href, onclick }, ...children). The attributes are optional, and false children are left out.
export const element = (selector, ...children) => build((tag) => document.createElement(tag), selector, children);
export const shape = (selector, ...children) =>
  build((tag) => document.createElementNS("http://www.w3.org/2000/svg", tag), selector, children);

// Replaces the children, and keeps the keyboard's position among them.
export function fill(node, ...children) {
  const focused = [...node.querySelectorAll(FOCUSABLE)].indexOf(document.activeElement);
  node.replaceChildren(...present(children));
  node.querySelectorAll(FOCUSABLE)[focused]?.focus({ preventScroll: true });
}

// For polled content. It leaves equal children alone, so that selected text stays selected.
export function refill(node, ...children) {
  const next = node.cloneNode();
  next.append(...present(children));
  if (!next.isEqualNode(node)) fill(node, ...next.childNodes);
}

export const badge = (tone, text) => element(`span.badge.${tone}`, text);
export const button = (text, onclick, attributes) =>
  element("button", { type: "button", onclick, ...attributes }, text);
export const labelled = (label, control) => element("label", element("small", label), control);
export const emptyState = (...children) => element("p.empty", ...children);
export const textInput = (attributes) =>
  element("input", { autocomplete: "off", autocapitalize: "off", spellcheck: "false", ...attributes });
export const card = (title, note, ...children) =>
  element("section", element("h2", title, " ", element("small", note)), children);

export function form(selector, submit, ...children) {
  const onsubmit = (event) => {
    event.preventDefault();
    submit();
  };
  return element(selector, { onsubmit }, children);
}

export function select(label, options, value, choose) {
  const node = element(
    "select",
    { "aria-label": label, onchange: () => choose?.(node.value) },
    Object.entries(options).map(([option, text]) => element("option", { value: option }, text)),
  );
  node.value = value;
  return node;
}

// A heading that starts with ">" marks a column of numbers.
export function table(headings, rows) {
  const cell = (tag, content, i) => element(headings[i].startsWith(">") ? `${tag}.number` : tag, [content]);
  return element(
    "table",
    element(
      "thead",
      element(
        "tr",
        headings.map((heading, i) => cell("th", heading.replace(/^>/, ""), i)),
      ),
    ),
    element(
      "tbody",
      rows.map((row) =>
        element(
          "tr",
          row.map((content, i) => cell("td", content, i)),
        ),
      ),
    ),
  );
}

// `previous` and `next` are functions, or false at the ends.
export function pager(text, previous, next) {
  const step = (label, action) => button(label, () => action && action(), { "aria-disabled": !action });
  return element(
    "div.bar.pager",
    element("small.grow", text),
    (previous || next) && [step("Previous", previous), step("Next", next)],
  );
}

// Bytes that are not one line of plain text are escaped, and coloured to tell them from text with backslashes.
export function bytesNode(value, limit = 200) {
  if (value === "") return element("small", "(empty)");
  const start = value.$base64 ? { $base64: value.$base64.slice(0, 8 * limit) } : value.slice(0, limit + 1);
  const plain = isPlainText(start) && !/[\n\t]/.test(start);
  const text = plain ? start : escaped(start);
  return element(plain ? "code" : "code.escaped", text.length > limit ? `${text.slice(0, limit)}…` : text);
}

export function errorState(error, ...advice) {
  if (error.code === "NOPERM")
    return element("p.notice.plain", element("b", "No permission. "), sentence(error.message));
  const code = !["BAD_REQUEST", "NOAUTH", "UNREACHABLE"].includes(error.code) && error.code;
  return element("p.notice.bad", code && element("b", code, " "), sentence(error.message), " ", advice);
}

export function writeOutcome({ applied }) {
  if (applied === null) return "It may have taken effect. Check before you repeat it.";
  return applied ? "It has taken effect." : "";
}

// Takes a reply of the whole cluster.
export function missingNodes({ missing }) {
  return missing.length > 0 && element("small.warn", `Incomplete: ${missing.join(", ")} did not answer.`);
}

// Shows the content that `load` returns, or its error.
export async function showLoaded(node, load) {
  if (!node.hasChildNodes()) node.append(emptyState("Loading…"));
  refill(node, await load().catch(errorState));
}

export function toast(text) {
  const message = element("p", text);
  document.getElementById("toast").replaceChildren(message);
  setTimeout(() => message.remove(), TOAST_MS);
}
