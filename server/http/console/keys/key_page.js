// One key: its type, size and TTL, its value, its replicas, and the dialogs that change it.
import { failed } from "../common/api.js";
import { escaped } from "../common/bytes.js";
import { openDialog } from "../common/dialog.js";
import { button, bytesNode, element, emptyState, errorState, fill, toast } from "../common/dom.js";
import { plural, size, timeToLive } from "../common/format.js";
import { go } from "../common/route.js";
import { collectionView } from "./collection_view.js";
import { nameField, ttlField } from "./fields.js";
import { ReplicaPanel } from "./replicas.js";
import { typeBadge, TYPES } from "./types.js";

// No check could rule siblings out: they can arrive at any time.
const EDIT_DISCARDS =
  "This can discard siblings (concurrent values) of the data that it reads or changes, even if it is refused.";
const GONE = "The key no longer exists. It may have expired.";
const RENAME_DISCARDS =
  "Renaming discards all siblings (concurrent values), also of fields and members. Only the values shown stay.";

export class KeyPage {
  #facts = element("div#facts.bar");
  #content = element("div#content.stack", emptyState("Loading…"));
  #views = {}; // by type; each remembers its page
  #refreshes = 0;

  // onChange(key, exists) follows each edit.
  constructor(store, key, signal, onChange) {
    Object.assign(this, { store, key, onChange });
    this.replicas = new ReplicaPanel(this, signal);
    const heading = element(
      "div.bar",
      element("h2#key-name.grow", bytesNode(key, 1000)),
      button("Refresh", () => Promise.all([this.refresh(), this.replicas.refresh()])),
      button("Close", () => go({ key: undefined })),
    );
    this.node = [element("section.stack", heading, this.#facts, this.#content), this.replicas.node];
    this.refresh();
  }

  // Returns the key's type, or undefined if that could not be read.
  async refresh() {
    const refresh = ++this.#refreshes;
    this.#content.setAttribute("aria-busy", true);
    const { name, facts, content } = await this.#load().catch((error) => ({ content: this.errorState(error) }));
    if (refresh !== this.#refreshes) return name;
    const { dataset, scrollTop } = this.#content.querySelector("#elements") ?? {};
    this.#content.removeAttribute("aria-busy");
    fill(this.#facts, facts);
    fill(this.#content, content);
    const elements = this.#content.querySelector("#elements");
    if (elements && elements.dataset.position === dataset?.position) elements.scrollTop = scrollTop;
    return name;
  }

  errorState(error) {
    if (error.code !== "CONFLICT") return errorState(error);
    const where = error.members ? ` in ${error.members.join(", ")}` : "";
    const text = `This key has siblings (concurrent values)${where}. Keep or merge them under Replicas.`;
    return element("p.notice.warn", text);
  }

  // makeEdit gets the values of the fields. Like confirm(), this resolves to whether the edit was applied.
  async edit(title, fields, makeEdit, warning = EDIT_DISCARDS) {
    const isUntouched = () => fields.every((field) => field.isUntouched?.());
    const submit = () => isUntouched() || this.store.apply(makeEdit(...fields.map((field) => field.read())));
    const content = [...fields.map((field) => field.node), this.#note(warning)];
    const saved = await this.#change({ title, content, action: "Save", submit });
    if (saved) toast(isUntouched() ? "Nothing was changed" : "Saved");
    return saved && !isUntouched();
  }

  async confirm(title, content, action, edit) {
    const submit = () => this.store.apply(edit);
    const parts = [content, this.#note(EDIT_DISCARDS)];
    const applied = await this.#change({ title, content: parts, action, danger: true, submit });
    if (applied) toast("Done");
    return applied;
  }

  // An edit that replaces the siblings on purpose, and so needs no warning about them.
  async resolve(title, content, action, makeEdit) {
    const submit = () => this.store.apply(makeEdit());
    if (await this.#change({ title, content, action, danger: action === "Keep", submit })) toast("Resolved");
  }

  showSiblingsOf(name) {
    this.replicas.elements.show(name);
    this.replicas.node.scrollIntoView({ block: "nearest" });
  }

  #note(warning) {
    return this.replicas.showsSiblings
      ? element("div#discards.notice.warn", element("b", "This key has siblings. "), warning)
      : element("small#discards", warning);
  }

  async #change(dialog) {
    const applied = await openDialog(dialog);
    const name = await this.refresh();
    this.replicas.refresh();
    if (name) this.onChange(this.key, name !== "none");
    return applied;
  }

  async #load() {
    const { store, key } = this;
    const [name, ttl, bytes] = await store.readEach([
      ["TYPE", key],
      ["PTTL", key],
      ["MEMORY", "USAGE", key],
    ]);
    if (name.code === "CONFLICT" || name.code === "CORRUPT")
      return { facts: this.#deleteButton(), content: this.errorState(name) };
    if (failed(name)) throw name;
    if (name === "none") return { name, content: emptyState("This key does not exist. It may have expired.") };
    const type = TYPES[name];
    const [length] = type?.length ? await store.readEach([[type.length, key]]) : [];
    const notes = [
      length >= 0 && plural(length, ...type.unit),
      bytes > 0 && `${size(bytes)} in memory`,
      `TTL ${timeToLive(ttl)}`,
    ];
    const facts = [
      typeBadge(name),
      element("small.grow", notes.filter(Boolean).join(" · ")),
      element(
        "span.bar",
        button("Set TTL", () => this.#expire(failed(ttl) ? -1 : ttl)),
        button("Rename", () => this.#rename()),
        this.#deleteButton(),
      ),
    ];
    return { name, facts, content: await this.#loadValue(name, length).catch((error) => this.errorState(error)) };
  }

  async #loadValue(name, length) {
    if (!TYPES[name]) return emptyState("The console has no view for this type. Use Commands.");
    if (failed(length)) throw length;
    this.#views[name] ??= (TYPES[name].view ?? collectionView)(this, TYPES[name]);
    return this.#views[name](length);
  }

  #expire(ttl) {
    // PERSIST replies 0 also for a key without a TTL.
    const persist = [
      ["EXISTS", this.key],
      ["PERSIST", this.key],
    ];
    this.edit("TTL of the key", [ttlField(ttl)], (milliseconds) => ({
      run: milliseconds ? [["PEXPIRE", this.key, milliseconds]] : persist,
      refused: 0,
      conflict: GONE,
    }));
  }

  async #rename() {
    const field = nameField("New name", this.key);
    const edit = (name) => ({
      run: [["RENAMENX", this.key, name]],
      refused: 0,
      conflict: "A key with this name exists already.",
    });
    if (!(await this.edit("Rename key", [field], edit, RENAME_DISCARDS))) return;
    this.onChange(field.read(), true);
    go({ key: escaped(field.read()) });
  }

  #deleteButton() {
    const question = element(
      "p",
      "This deletes ",
      bytesNode(this.key),
      ` from database ${this.store.db}. It cannot be undone.`,
    );
    return button("Delete", () => this.confirm("Delete this key?", question, "Delete", { run: [["DEL", this.key]] }), {
      class: "bad",
    });
  }
}
