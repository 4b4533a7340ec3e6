// Shows and edits the elements of any collection in types.js, page by page.
import { openDialog } from "../common/dialog.js";
import {
  badge,
  button,
  bytesNode,
  element,
  emptyState,
  errorState,
  form,
  pager,
  table,
  textInput,
} from "../common/dom.js";
import { ttlField } from "./fields.js";

const PAGE_ELEMENTS = 50;

function rowActions(page, type, row) {
  const [unit] = type.unit;
  const view = () => openDialog({ title: `View ${unit}`, content: type.fields(row).map((field) => field.node) });
  const change = () =>
    page.edit(`Edit ${unit}`, type.fields(row), (...values) => type.change(page.key, row, ...values));
  const expire = () => page.edit(`TTL of the ${unit}`, [ttlField(row.ttl)], (ttl) => type.expire(page.key, row, ttl));
  const remove = () =>
    page.confirm(`Remove this ${unit}?`, table(type.columns, [type.cells(row)]), "Remove", type.remove(page.key, row));
  return element(
    "span.actions",
    type.change ? button("Edit", change) : button("View", view),
    type.expire && button("TTL", expire),
    button("Remove", remove),
  );
}

function rowCells(page, type, row) {
  if (!("conflict" in row)) return [...type.cells(row), rowActions(page, type, row)];
  const resolve = button("Show siblings", () => page.showSiblingsOf(row.conflict));
  const blanks = type.columns.slice(2).map(() => "");
  return [bytesNode(row.conflict), badge("warn", "in conflict"), ...blanks, element("span.actions", resolve)];
}

// The key must still exist, or an expired one would return without its TTL.
function addElement(page, type) {
  const [unit] = type.unit;
  page.edit(`Add ${unit}`, type.fields(), (...values) => {
    const edit = type.add(page.key, ...values);
    const conflict = "refused" in edit ? `This ${unit} exists already, or the key is gone.` : "The key is gone.";
    return { ...edit, expect: [["EXISTS", page.key], 1], conflict };
  });
}

// Large elements get shorter pages.
async function loadPage(page, type, position) {
  try {
    return await type.load(page.store, page.key, position);
  } catch (error) {
    if (error.code !== "TOO_LARGE" || position.limit === 1) throw error;
    return loadPage(page, type, { ...position, limit: Math.ceil(position.limit / 8) });
  }
}

// `page` is a KeyPage.
export function collectionView(page, type) {
  let position = { cursors: [], filter: "" }; // with the cursor of each page after the first
  const move = (cursors, filter = position.filter) => {
    position = { cursors, filter };
    page.refresh();
  };
  const input = type.filter && textInput({ "aria-label": type.filter, placeholder: type.filter });
  const tools = form(
    "form.bar",
    () => move([], input.value),
    input,
    element("span.grow"),
    button(`Add ${type.unit[0]}`, () => addElement(page, type), { class: "primary" }),
  );
  async function elements({ cursors, filter }) {
    const { rows, next } = await loadPage(page, type, { cursor: cursors.at(-1), limit: PAGE_ELEMENTS, filter });
    const content =
      rows.length > 0
        ? table(
            [...type.columns, ">"],
            rows.map((row) => rowCells(page, type, row)),
          )
        : emptyState(next === undefined ? `No ${type.unit[0]} found.` : "No match so far. Next searches further.");
    const [hasPrevious, hasNext] = [cursors.length > 0, next !== undefined];
    return [
      element("div#elements.scroll", { "data-position": `${cursors.length} ${filter}` }, content),
      (hasPrevious || hasNext) &&
        pager(
          `Page ${cursors.length + 1}`,
          hasPrevious && (() => move(cursors.slice(0, -1))),
          hasNext && (() => move([...cursors, next])),
        ),
    ];
  }
  return async () => [
    tools,
    await elements(position).catch((error) => page.errorState(error)),
    type.extra && element("div.scroll", await type.extra(page.store, page.key).catch(errorState)),
  ];
}
