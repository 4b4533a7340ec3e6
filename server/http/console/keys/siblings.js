// Shows concurrent values whole and side by side, and lets the user keep one or merge them.
import { call } from "../common/api.js";
import { escaped, isBytes, isPlainText, sameBytes, unescaped } from "../common/bytes.js";
import { button, bytesNode, element, emptyState, errorState, fill, form, refill, textInput } from "../common/dom.js";
import { dateTime, indentedJson } from "../common/format.js";
import { joinWords } from "../common/words.js";
import { bytesField } from "./fields.js";
import { scoreText, typeBadge } from "./types.js";

const WRITERS_MS = 10000;

const writerNames = new Map([["strong", "strong"]]);
let writersAskedAt = -Infinity;

// Some writers stay unknown, so the nodes are not asked at every refresh.
export async function learnWriters(siblings) {
  if (siblings.every(([, writer]) => writerNames.has(writer)) || performance.now() < writersAskedAt + WRITERS_MS)
    return;
  writersAskedAt = performance.now();
  const { entries } = await call(["CAPSTAN", "HEALTH", "WRITERS"]).catch(() => ({ entries: [] }));
  for (const { writer, node, zone } of entries) writerNames.set(writer, zone ? `${node} (${zone})` : node);
}

export const originNode = ([, writer, time]) =>
  element("small", `${dateTime(time)} · ${writerNames.get(writer) ?? writer.slice(-6)}`);

// In a conflict between types, the value of another type is its name and then its contents.
export const isOtherType = ([value]) => Array.isArray(value);

const textOf = (value) => (isBytes(value) ? value : scoreText(value));

function valueNode(value) {
  if (Array.isArray(value)) return element("pre", typeBadge(value[0]), " ", joinWords(value.slice(1).map(textOf)));
  const text = textOf(value);
  if (text === "") return element("pre", element("small", "(empty)"));
  if (!isPlainText(text)) return element("pre.escaped", { tabindex: 0 }, escaped(text));
  return element("pre", { tabindex: 0 }, indentedJson(text) || text);
}

// replace(value) returns the edit (store.js) that writes the value over the siblings. `state` identifies the data
// behind that edit, so that refill() notices a change.
function comparison(page, siblings, state, replace) {
  const actions = (value) =>
    element(
      "span.bar",
      button("Keep", () =>
        page.resolve("Keep this value and discard the others?", valueNode(value), "Keep", () => replace(value)),
      ),
      button("Merge", () => {
        const field = bytesField("Value", value, { rows: 12 });
        page.resolve("Replace all siblings", field.node, "Save", () => replace(field.read()));
      }),
    );
  const column = (sibling) =>
    element(
      "article.sibling",
      originNode(sibling),
      valueNode(sibling[0]),
      siblings.length > 1 && !isOtherType(sibling) && actions(textOf(sibling[0])),
    );
  return element("div.siblings", { "data-state": state }, siblings.map(column));
}

// Takes the parts of a reply of SIBLINGS. `target` is the key, and perhaps FIELD and its name.
export const valueComparison = (page, target, context, siblings) =>
  comparison(page, siblings, context, (value) => ({
    run: [["RESOLVE", ...target, "CONTEXT", context, value, "IFUNCHANGED"]],
  }));

// Takes a result of readDocuments(). RESOLVE takes no object with members, so the document is replaced as a whole.
export const documentComparison = (page, { version, siblings }) => [
  element("h3", "Siblings"),
  comparison(page, siblings, version, (text) => ({
    expect: [["VERSION", page.key], version],
    run: [["JSON.SET", page.key, "$", text]],
  })),
];

// The names of the fields or members in conflict, and the siblings of one field or member.
export class ElementSiblings {
  #input = textInput({ "aria-label": "Field or member", placeholder: "Field or member" });
  #names = element("div#conflicts.bar");
  #found = element("div#element-siblings.stack");
  #shown; // the name
  #isTyped = false; // such a name stays, also if it has no conflict
  node = element(
    "div.stack",
    { hidden: true },
    this.#names,
    this.#found,
    form("form.bar", () => this.#showTyped(), this.#input, element("button", "Show siblings")),
  );

  constructor(page) {
    this.page = page;
  }

  // Takes a result of findConflicts(). It goes on to the first conflict if the shown one has ended.
  list({ names, more }) {
    const link = (name) => button(bytesNode(name, 30), () => this.show(name), { title: escaped(name) });
    const heading = names.length > 0 && element("small", "In conflict:");
    refill(this.#names, heading, names.map(link), more && element("small", "and more"));
    if (this.#isTyped) return this.show(this.#shown, true);
    return this.show(names.find((name) => this.#shown !== undefined && sameBytes(name, this.#shown)) ?? names[0]);
  }

  async show(name, isTyped = false) {
    [this.#shown, this.#isTyped] = [name, isTyped];
    const content = name !== undefined && (await this.#load(name).catch(errorState));
    if (name === this.#shown) refill(this.#found, content);
  }

  #showTyped() {
    try {
      this.show(unescaped(this.#input.value), true);
    } catch (error) {
      fill(this.#found, errorState(error));
    }
  }

  async #load(name) {
    const target = [this.page.key, "FIELD", name];
    const [context, siblings] = await this.page.store.read(["SIBLINGS", ...target]);
    await learnWriters(siblings);
    if (siblings.length === 0) return emptyState("There is no such field or member.");
    return [element("h3", "Siblings of ", bytesNode(name)), valueComparison(this.page, target, context, siblings)];
  }
}
