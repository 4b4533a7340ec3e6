// The view "Keys": the list on one side, and the selected key on the other.
import { escaped, unescaped } from "../common/bytes.js";
import { button, element, emptyState, errorState, fill, form, textInput } from "../common/dom.js";
import { databaseSelector, go, linkWith, parameterSelector } from "../common/route.js";
import { namedOptions } from "./fields.js";
import { KeyList, moveInList } from "./key_list.js";
import { KeyPage } from "./key_page.js";
import { createKey } from "./new_key.js";
import { Store } from "./store.js";
import { TYPES } from "./types.js";

const LEVELS = { strong: "STRONG", eventual: "EVENTUAL", local: "LOCAL" };
const ONE_REPLICA =
  "No majority answered, so these data are from one replica and may be stale. Edits keep their level.";

function breadcrumbs(prefix = "") {
  const parts = prefix.match(/[^:]*:|[^:]+/g) ?? [];
  const link = (text, target) =>
    element("a", { href: linkWith({ prefix: target, filter: undefined, key: undefined }) }, text);
  return element(
    "nav#prefix",
    { "aria-label": "Prefix" },
    link("All keys"),
    parts.map((part, i) => link(part, parts.slice(0, i + 1).join(""))),
  );
}

// Returns show(inputs, build), which rebuilds the node if the inputs differ or are null. build(signal) returns the content.
function pane(node, signal) {
  let shown, lifetime;
  signal.addEventListener("abort", () => lifetime.abort());
  return (inputs, build) => {
    if (signal.aborted || JSON.stringify(inputs) === shown) return;
    if (inputs) shown = JSON.stringify(inputs);
    lifetime?.abort();
    lifetime = new AbortController();
    try {
      fill(node, build(lifetime.signal));
    } catch (error) {
      fill(node, errorState(error)); // a malformed link
    }
  };
}

class KeyBrowser {
  #filter = textInput({
    id: "filter",
    class: "grow",
    "aria-label": "Filter keys",
    onkeydown: moveInList,
    placeholder: "Name, or user:*:cart",
  });
  #selectors = element("div.bar");
  #fallback = element("p#fallback.notice.warn", { hidden: true }, ONE_REPLICA);
  #left = element("section#browser.stack");
  #right = element("div#key.stack");
  node = element(
    "div#keys.stack",
    form(
      "form.bar",
      () => this.#search(),
      this.#filter,
      element("button", "Search"),
      this.#selectors,
      button("New key", () => this.#create(), { class: "primary" }),
    ),
    this.#fallback,
    element("div.panes", this.#left, this.#right),
  );

  constructor(signal) {
    [this.listPane, this.keyPane] = [pane(this.#left, signal), pane(this.#right, signal)];
  }

  show(parameters) {
    const { db, level, prefix, filter, type, siblings, key } = parameters;
    this.parameters = parameters;
    this.store = new Store(db, level, (lacksMajority) => (this.#fallback.hidden = !lacksMajority));
    this.#filter.value = filter ?? "";
    this.node.classList.toggle("has-key", key !== undefined);
    fill(
      this.#selectors,
      parameterSelector("Type", "type", { all: "All", ...namedOptions(Object.keys(TYPES)) }),
      parameterSelector("Show", "siblings", { all: "All keys", only: "With siblings" }),
      databaseSelector({ key: undefined, prefix: undefined }),
      parameterSelector("Level", "level", LEVELS),
    );
    this.#showList([db, level, prefix, filter, type, siblings]);
    this.#showKey([db, level, key]);
    this.list?.markSelected();
  }

  #showList(inputs) {
    const hadFocus = this.#left.contains(document.activeElement);
    this.listPane(inputs, (signal) => {
      this.list = new KeyList(this.store, this.parameters, signal);
      if (hadFocus && matchMedia("not (pointer: coarse)").matches) this.#filter.focus(); // the arrow keys go on from there
      return [breadcrumbs(this.parameters.prefix), this.list.node];
    });
  }

  #showKey(inputs) {
    const { key } = this.parameters;
    this.keyPane(inputs, (signal) =>
      key === undefined
        ? element("section", emptyState("Select a key to see its value and its replicas."))
        : new KeyPage(this.store, unescaped(key), signal, (changed, exists) => this.#onChange(changed, exists)).node,
    );
  }

  // Scans again only if the list cannot be corrected in place.
  #onChange(key, exists) {
    if (exists ? escaped(key) === this.parameters.key : this.list?.scan.remove(key)) this.list?.draw();
    else this.#showList(null);
  }

  #search() {
    const filter = this.#filter.value || undefined;
    if (filter === this.parameters.filter) this.#showList(null);
    go({ filter, key: undefined });
  }

  async #create() {
    const key = await createKey(this.store, unescaped(this.list?.scan.prefix ?? ""));
    if (key === null) return;
    this.#showList(null);
    if (escaped(key) === this.parameters.key) this.#showKey(null);
    go({ key: escaped(key) });
  }
}

export function keysView(signal) {
  const browser = new KeyBrowser(signal);
  return { node: browser.node, show: (parameters) => browser.show(parameters) };
}
