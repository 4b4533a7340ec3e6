// Shows and edits a JSON document as a tree. Only the open containers are read, a page at a time.
import { openDialog } from "../common/dialog.js";
import { button, bytesNode, element, form, pager, table, textInput } from "../common/dom.js";
import { count, indentedJson, plural } from "../common/format.js";
import { bytesField, lineField, nameField } from "./fields.js";
import { isContainer, LENGTH_COMMANDS, pathBelow, readChildren, readRoot, readText } from "./json_nodes.js";

const MAX_EDITED_BYTES = 2_000_000; // a request holds the old text and the new
const MAX_INDENTED_LEVELS = 12;
const UNITS = { object: "member", array: "element", string: "byte" };

const valueField = (label, text) => bytesField(label, indentedJson(text) || text);
const summary = (node) => element("small", `${node.type}, ${plural(node.length, UNITS[node.type])}`);
const pathField = (node) => ({ node: bytesNode(node.path), read: () => node.path });
const hasText = (key, node, text) => [["JSON.GET", key, node.path], `[${text}]`];

// In this file, `page` is a KeyPage.
async function change(page, node) {
  const text = await readText(page.store, page.key, node, MAX_EDITED_BYTES);
  if (text === undefined) throw new Error("This value is too large for the editor. Edit its parts, or use Commands.");
  await page.edit("Edit value", [pathField(node), valueField("Value", text)], (path, value) => ({
    expect: hasText(page.key, node, text),
    run: [["JSON.SET", page.key, path, value]],
  }));
}

async function remove(page, node) {
  const { store, key } = page;
  const text = await readText(store, key, node, MAX_EDITED_BYTES);
  const expect = text ? hasText(key, node, text) : [[LENGTH_COMMANDS[node.type], key, node.path], [node.length]];
  const content = table(["Path", "Value"], [[bytesNode(node.path), text ? bytesNode(text) : summary(node)]]);
  await page.confirm("Remove this value?", content, "Remove", { expect, run: [["JSON.DEL", key, node.path]] });
}

function addMember(page, node) {
  const fields = [pathField(node), nameField("Member"), valueField("Value", "null")];
  return page.edit("Add member", fields, (path, name, value) => {
    if (typeof name !== "string") throw new Error("The name of a member must be UTF-8.");
    const conflict = "This member exists already, or its object is gone.";
    return { run: [["JSON.SET", page.key, pathBelow(path, name), value, "NX"]], refused: null, conflict };
  });
}

function addElement(page, node) {
  const fields = [pathField(node), valueField("Value", "null"), lineField("Index", "", String, "At the end")];
  return page.edit("Add element", fields, (path, value, index) => ({
    expect: [["JSON.TYPE", page.key, path], [["array"]]],
    run: [index ? ["JSON.ARRINSERT", page.key, path, index, value] : ["JSON.ARRAPPEND", page.key, path, value]],
  }));
}

const indentation = (depth) => ({ style: { paddingLeft: `${6 + 14 * Math.min(depth, MAX_INDENTED_LEVELS)}px` } });
const wideRow = (depth, ...content) => element("tr", element("td", { colspan: 3, ...indentation(depth) }, content));
const firstPage = (filter = "") => ({ starts: [0], filter });

class JsonTree {
  #open = new Map([["$", firstPage()]]); // by path; `starts` has the start of each page up to the current one
  #isEditing = false; // a second click must not open another dialog while the value is being read

  constructor(page) {
    Object.assign(this, { page, store: page.store, key: page.key });
  }

  isOpen = (node) => this.#open.has(node.path);

  async load() {
    const rows = await this.#rows(await readRoot(this), 0);
    return element("div#elements.scroll.tree", { "data-position": "" }, element("table", element("tbody", rows)));
  }

  // Without a position, it closes the node.
  #show(node, position) {
    position ? this.#open.set(node.path, position) : this.#open.delete(node.path);
    this.page.refresh();
  }

  async #rows(node, depth) {
    const position = isContainer(node) && this.#open.get(node.path);
    const failure = (error) => wideRow(depth + 1, this.page.errorState(error));
    const children = position && (await this.#childRows(node, position, depth + 1).catch(failure));
    return [this.#row(node, depth, Boolean(position)), children];
  }

  async #childRows(node, position, depth) {
    const start = position.starts.at(-1);
    const { nodes, error, end, total } = await readChildren(this, node, start, position.filter);
    return [
      (start > 0 || end < total || position.filter) && wideRow(depth, this.#pager(node, position, end, total)),
      error && wideRow(depth, this.page.errorState(error)),
      await Promise.all(nodes.map((child) => this.#rows(child, depth))),
    ];
  }

  #pager(node, { starts, filter }, end, total) {
    const label = node.type === "object" ? "Filter members" : "Go to an index";
    const input = textInput({ "aria-label": label, placeholder: label, value: filter, size: 14 });
    const move = (next) => this.#show(node, { starts: next, filter });
    const jump = (index) => move(index > 0 ? [...starts, Math.min(index, Math.max(total - 1, 0))] : [0]);
    const search = () =>
      node.type === "object" ? this.#show(node, firstPage(input.value)) : jump(parseInt(input.value, 10));
    const start = starts.at(-1);
    const steps = pager(
      end > start ? `${count(start + 1)} to ${count(end)} of ${count(total)}` : "None found",
      starts.length > 1 && (() => move(starts.slice(0, -1))),
      end < total && (() => move([...starts, end])),
    );
    return form("form.bar", search, input, steps);
  }

  #row(node, depth, isOpen) {
    const name = typeof node.step === "string" ? bytesNode(node.step, 80) : element("code.index", node.step ?? "$");
    const toggle = () => this.#show(node, !isOpen && firstPage());
    const label = isContainer(node)
      ? button(name, toggle, { class: "step", "aria-expanded": `${isOpen}` })
      : element("span.step", name);
    const action = (text, edit) => button(text, () => this.#run(text, edit, node));
    const actions = element(
      "span.actions",
      isContainer(node) && action("Add", node.type === "object" ? addMember : addElement),
      action("Edit", change),
      depth > 0 && action("Remove", remove),
    );
    return element(
      "tr",
      { "data-path": node.path },
      element("td", indentation(depth), label),
      element("td", isOpen || !node.text ? summary(node) : bytesNode(node.text, isContainer(node) ? 80 : 200)),
      element("td.number", actions),
    );
  }

  async #run(title, edit, node) {
    if (this.#isEditing) return;
    this.#isEditing = true;
    await edit(this.page, node).catch((error) => openDialog({ title, content: this.page.errorState(error) }));
    this.#isEditing = false;
  }
}

export const json = {
  view(page) {
    const tree = new JsonTree(page);
    return () => tree.load();
  },
  creation: {
    fields: () => [valueField("Document", "{}")],
    add: (key, text) => ({ run: [["JSON.SET", key, "$", text]] }),
  },
};
