// A JSON document, as a table of its top-level members. Values stay text, because JavaScript would change their numbers.
import { failed } from "../common/api.js";
import { bytesNode } from "../common/dom.js";
import { indentedJson } from "../common/format.js";
import { bytesField, nameField } from "./fields.js";

function pathOf(name) {
  if (typeof name !== "string") throw new Error("The name of a member must be UTF-8.");
  return `$[${JSON.stringify(name)}]`;
}

const valueField = (label, text) => bytesField(label, indentedJson(text) || text);
const unchanged = (key, row) => [["JSON.GET", key, row.path], `[${row.value}]`];

export const json = {
  unit: ["member"],
  filter: "Filter members",
  columns: ["Member", "Value"],
  cells: (row) => [row.path === "$" ? "(the whole document)" : bytesNode(row.name), bytesNode(row.value)],
  async load(store, key, { cursor = 0, limit, filter }) {
    const [names] = await store.read(["JSON.OBJKEYS", key, "$"]);
    const all = names?.filter((name) => name.includes(filter)).map((name) => ({ name, path: pathOf(name) }));
    const shown = all?.slice(cursor, cursor + limit) ?? [{ name: "$", path: "$" }];
    const matches = shown.length > 0 ? await store.readEach(shown.map(({ path }) => ["JSON.GET", key, path])) : [];
    const rows = shown.map((row, i) => {
      if (failed(matches[i])) throw matches[i];
      return { ...row, value: matches[i]?.slice(1, -1) };
    });
    return { rows: rows.filter(({ value }) => value), next: all?.length > cursor + limit ? cursor + limit : undefined };
  },
  fields: (row) => [nameField("Member", row?.name, Boolean(row)), valueField("Value", row?.value ?? "null")],
  add: (key, name, value) => ({ run: [["JSON.SET", key, pathOf(name), value, "NX"]], refused: null }),
  change: (key, row, _, value) => ({ expect: unchanged(key, row), run: [["JSON.SET", key, row.path, value]] }),
  remove: (key, row) => ({ expect: unchanged(key, row), run: [["JSON.DEL", key, row.path]] }),
  creation: {
    fields: () => [valueField("Document", "{}")],
    add: (key, text) => ({ run: [["JSON.SET", key, "$", text]] }),
  },
};
