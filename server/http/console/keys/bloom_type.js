// A Bloom filter cannot list its items, so its view shows BF.INFO, and tests or adds one item.
import { unescaped } from "../common/bytes.js";
import { button, element, errorState, fill, form, table, textInput } from "../common/dom.js";
import { count } from "../common/format.js";
import { lineField, nameField } from "./fields.js";

// `page` is a KeyPage.
function filterView(page) {
  const { store, key } = page;
  const [input, verdict] = [textInput({ "aria-label": "Item to test", placeholder: "Item" }), element("div#verdict")];
  const test = async () =>
    (await store.read(["BF.EXISTS", key, unescaped(input.value)]))
      ? "The filter probably has this item."
      : "The filter does not have this item.";
  const addition = (item) => ({ expect: [["EXISTS", key], 1], run: [["BF.ADD", key, item]] });
  const tools = form(
    "form.bar",
    async () => fill(verdict, await test().catch(errorState)),
    input,
    element("button", "Test"),
    element("span.grow"),
    button("Add item", () => page.edit("Add item", [nameField("Item")], addition), { class: "primary" }),
  );
  return async () => {
    fill(verdict);
    const rows = Object.entries(await store.read(["BF.INFO", key])).map(([name, value]) => [name, count(value)]);
    return [tools, verdict, element("div#elements.scroll", table(["Property", ">Value"], rows))];
  };
}

export const bloom = {
  length: "BF.CARD",
  unit: ["item"],
  view: filterView,
  creation: {
    fields: () => [lineField("Error rate", "0.01", String), lineField("Capacity", "10000", String)],
    add: (key, rate, capacity) => ({ run: [["BF.RESERVE", key, rate, capacity]] }),
  },
};
