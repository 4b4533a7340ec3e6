// The dialog that creates a key with its first element.
import { openDialog } from "../common/dialog.js";
import { element, fill } from "../common/dom.js";
import { choiceField, namedOptions, nameField, ttlField } from "./fields.js";
import { TYPES } from "./types.js";

// Resolves to the key, or to null if the user cancels.
export async function createKey(store, prefix) {
  const [name, ttl, inputs] = [nameField("Key", prefix), ttlField(), element("div.stack")];
  const type = choiceField("Type", namedOptions(Object.keys(TYPES)), showFields);
  const creation = () => TYPES[type.read()].creation ?? TYPES[type.read()];
  let fields;
  function showFields() {
    fields = creation().fields();
    fill(
      inputs,
      fields.map((field) => field.node),
    );
  }
  function submit() {
    const [key, milliseconds] = [name.read(), ttl.read()];
    if (key === "") throw new Error("The key needs a name.");
    const { run } = creation().add(key, ...fields.map((field) => field.read()));
    if (milliseconds) run.push(["PEXPIRE", key, milliseconds]);
    return store.apply({ expect: [["EXISTS", key], 0], run, conflict: "A key with this name exists already." });
  }
  showFields();
  const created = await openDialog({
    title: "New key",
    content: [type.node, name.node, inputs, ttl.node],
    action: "Create",
    submit,
  });
  return created ? name.read() : null;
}
