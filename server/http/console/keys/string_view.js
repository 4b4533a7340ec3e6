// Shows and edits a string. A long one has pages, and an edit replaces one page by as many bytes.
import { byteLength, isPlainText } from "../common/bytes.js";
import { button, element, emptyState, pager, select } from "../common/dom.js";
import { count, indentedJson } from "../common/format.js";
import { bytesField, namedOptions, NOTATIONS } from "./fields.js";

const PAGE_BYTES = 256 << 10;

function valueViewer(value) {
  const json = typeof value === "string" && indentedJson(value);
  const names = [json && "JSON", isPlainText(value) && "Text", "Escaped", "Hex"].filter(Boolean);
  const text = element("pre#value", { tabindex: 0 });
  const show = (name) => text.replaceChildren(name === "JSON" ? json : NOTATIONS[name].write(value));
  show(names[0]);
  return [
    select("Notation", namedOptions(names), names[0], show),
    value === "" ? emptyState("The string is empty.") : text,
  ];
}

// `page` is a KeyPage.
export function stringView(page) {
  let offset = 0;
  const move = (bytes) => () => {
    offset += bytes;
    page.refresh();
  };
  return async (length) => {
    if (offset >= length) offset = 0;
    const [start, isWhole] = [offset, length <= PAGE_BYTES];
    const read = ["GETRANGE", page.key, start, start + PAGE_BYTES - 1];
    const value = await page.store.read(read);
    const bytes = byteLength(value);
    function replace(changed) {
      if (isWhole) return { run: [["SET", page.key, changed, "IFEQ", value, "KEEPTTL"]], refused: null };
      if (byteLength(changed) === bytes)
        return { expect: [read, value], run: [["SETRANGE", page.key, start, changed]] };
      throw new Error(`This page must keep its ${count(bytes)} bytes, but has ${count(byteLength(changed))}.`);
    }
    const edit = () =>
      page.edit(isWhole ? "Edit value" : "Edit page", [bytesField("Value", value, { rows: 14 })], replace);
    const [notation, text] = valueViewer(value);
    return [
      element("div.bar", notation, element("span.grow"), button("Edit", edit, { class: "primary" })),
      text,
      !isWhole &&
        pager(
          `Bytes ${count(start)} to ${count(start + bytes - 1)}`,
          start > 0 && move(-PAGE_BYTES),
          start + PAGE_BYTES < length && move(PAGE_BYTES),
        ),
    ];
  };
}
