// The input of the command line, with its history, hints and completion.
import { button, element, fill, textInput, toast } from "../common/dom.js";
import { remember, remembered } from "../common/storage.js";
import { completions, describe, isKnown, loadCatalog } from "./catalog.js";

const MAX_HISTORY = 200;
const MAX_COMPLETIONS = 12;
const MAY_HAVE_SECRET = /\b(AUTH2?|HELLO|SETUSER|MIGRATE)\b|\b(CONFIG|SENTINEL)\s+(?!GET\s+\S+$)\S+\s/i;

const namesOf = (line) => line.trimStart().toUpperCase().split(/\s+/);
// An unknown command may be a mistyped AUTH, or a pasted password.
const mayBeStored = (line) => isKnown(namesOf(line)) && !MAY_HAVE_SECRET.test(line);

// The browser would join the lines, and later commands would become arguments of the first.
function refuseSeveralLines(event) {
  if (!/[\r\n]/.test(event.clipboardData.getData("text").trim())) return;
  event.preventDefault();
  toast("Paste one line at a time.");
}

export class Prompt {
  #history = remembered("sessionStorage", "history") ?? [];
  #position = this.#history.length;
  #draft = "";
  #catalogLoaded; // the promise of loadHints()
  #idleHint = "Tab completes. ↑ and ↓ recall earlier commands.";
  hints = element("div#hints");
  input = textInput({
    id: "line",
    class: "grow",
    "aria-label": "Command",
    "aria-describedby": "hints",
    placeholder: "HGETALL user:7",
    oninput: () => this.#showHints(),
    onkeydown: (event) => this.#onKey(event),
    onpaste: refuseSeveralLines,
  });

  async loadHints() {
    this.#catalogLoaded = loadCatalog().catch((error) => {
      this.#idleHint = `There are no hints: ${error.message}`;
    });
    await this.#catalogLoaded;
    this.#showHints();
  }

  set(line) {
    this.input.value = line;
    this.input.focus();
    this.#showHints();
  }

  // Moves the line to the history, and returns it.
  take() {
    const line = this.input.value.trim();
    this.#history = [...this.#history.filter((earlier) => earlier !== line), line].slice(-MAX_HISTORY);
    this.#position = this.#history.length;
    this.#catalogLoaded.then(() => remember("sessionStorage", "history", this.#history.filter(mayBeStored)));
    this.set("");
    return line;
  }

  #names() {
    return namesOf(this.input.value);
  }

  #replaceLastWord(word) {
    this.set(this.input.value.slice(0, this.input.value.lastIndexOf(" ") + 1) + word);
  }

  #showHints() {
    const names = this.#names();
    if (!names[0]) return fill(this.hints, element("small", this.#idleHint));
    const doc = describe(names);
    const words = completions(names).filter((word) => word !== names.at(-1));
    fill(
      this.hints,
      doc && [
        element("code", element("b", doc.name), " ", doc.syntax),
        element("small", [doc.summary, doc.complexity].filter(Boolean).join(" · ")),
      ],
      element(
        "div.bar",
        words.slice(0, MAX_COMPLETIONS).map((word) => button(word, () => this.#replaceLastWord(`${word} `))),
        words.length > MAX_COMPLETIONS && element("small", `and ${words.length - MAX_COMPLETIONS} more`),
      ),
    );
  }

  // Returns false if there is nothing to add, so that Tab moves the focus on.
  #complete() {
    const words = this.#names()[0] ? completions(this.#names()) : [];
    let common = words.length > 0 ? `${words[0]} ` : "";
    while (!words.every((word) => `${word} `.startsWith(common))) common = common.slice(0, -1);
    if (common.length <= this.#names().at(-1).length) return false;
    this.#replaceLastWord(common);
    return true;
  }

  #recall(direction) {
    if (this.#position === this.#history.length) this.#draft = this.input.value;
    this.#position = Math.min(Math.max(this.#position + direction, 0), this.#history.length);
    this.set(this.#history[this.#position] ?? this.#draft);
  }

  #onKey(event) {
    const direction = { ArrowUp: -1, ArrowDown: 1 }[event.key];
    if (direction) this.#recall(direction);
    if (direction || (event.key === "Tab" && !event.shiftKey && this.#complete())) event.preventDefault();
  }
}
