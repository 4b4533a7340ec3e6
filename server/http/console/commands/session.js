// Runs command lines. HTTP keeps no state, so SELECT and CONSISTENCY set the selectors, and MULTI queues in the page.
import { call, callEach } from "../common/api.js";
import { openDialog } from "../common/dialog.js";
import { element } from "../common/dom.js";
import { currentRoute, go } from "../common/route.js";
import { joinWords, splitWords } from "../common/words.js";
import { isLevel, upperCase } from "./catalog.js";
import { dangerOf } from "./dangers.js";
import { replyText } from "./reply_text.js";

// A command's own prefix takes precedence over the selector.
function withLevel(words, level) {
  if (!level || upperCase(words)[0] === "CONSISTENCY") return words;
  if (!isLevel(level.toUpperCase())) throw new Error("the link has an unknown level; choose one");
  return ["CONSISTENCY", level, ...words];
}

async function confirmed(words) {
  const danger = await dangerOf(words);
  if (!danger) return true;
  const content = [element("pre", joinWords(words)), element("p", `It ${danger}.`)];
  return openDialog({ title: "Run this command?", content, action: "Run", danger: true });
}

export class Session {
  queue = null; // after MULTI
  #queueFailed = false;

  // Returns { text }, with `milliseconds` if the server was asked.
  async run(line, signal) {
    const words = this.#split(line);
    const name = upperCase(words).join(" ");
    if (name === "EXEC") return this.#exec(signal);
    if (await this.#changeState(name)) return { text: "OK" };
    if (!(await confirmed(words))) return { text: "(not run)" };
    if (!this.queue) return this.#send([words], signal, ([command], options) => call(command, options));
    this.queue.push(words);
    return { text: "QUEUED" };
  }

  #split(line) {
    try {
      return splitWords(line);
    } catch (error) {
      this.#queueFailed = true;
      throw error;
    }
  }

  async #changeState(name) {
    const [, db] = name.match(/^SELECT (\d+)$/) ?? [];
    const [, level] = name.match(/^CONSISTENCY (STRONG|EVENTUAL|LOCAL|RESET)$/) ?? [];
    if (name === "DISCARD") this.#takeQueue(name);
    else if (this.queue) return false;
    else if (name === "MULTI") [this.queue, this.#queueFailed] = [[], false];
    else if (db) await call(["PING"], { db }).then(() => go({ db }));
    else if (level) go({ level: isLevel(level) ? level.toLowerCase() : undefined });
    else return false;
    return true;
  }

  #takeQueue(name) {
    const { queue } = this;
    if (!queue) throw new Error(`${name} without MULTI`);
    this.queue = null;
    return queue;
  }

  #exec(signal) {
    const commands = this.#takeQueue("EXEC");
    if (this.#queueFailed) throw new Error("the transaction was discarded because of an earlier error");
    if (commands.length === 0) return { text: replyText([]) };
    return this.#send(commands, signal, (all, options) => callEach(all, { ...options, atomic: true }));
  }

  async #send(commands, signal, request) {
    const { db, level } = currentRoute().parameters;
    const start = performance.now();
    const result = await request(
      commands.map((words) => withLevel(words, level)),
      { db, signal },
    );
    return { milliseconds: performance.now() - start, text: replyText(result) };
  }
}
