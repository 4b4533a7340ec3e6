// Runs command lines. HTTP keeps no state, so SELECT and CONSISTENCY set the selectors, and MULTI queues in the page.
import { call, callEach } from "../common/api.js";
import { openDialog } from "../common/dialog.js";
import { element } from "../common/dom.js";
import { currentRoute, go } from "../common/route.js";
import { joinWords, splitWords } from "../common/words.js";
import { isLevel, upperCase } from "./catalog.js";
import { dangerOf } from "./dangers.js";
import { promptError } from "./errors.js";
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

async function timed(commands, request) {
  const start = performance.now();
  const result = await request().catch((error) => Promise.reject(promptError(error, commands)));
  return { milliseconds: performance.now() - start, text: replyText(result) };
}

const selection = () => ({ db: "0", ...currentRoute().parameters });

export class Session {
  transaction = null; // after MULTI: its `db`, its `commands` with their levels, and whether it has `failed`

  // The database in which the line would run.
  databaseOf(line) {
    return this.transaction && /^EXEC$/i.test(line) ? this.transaction.db : selection().db;
  }

  // Returns { text }, with `milliseconds` if the server was asked. As in Redis, an error in MULTI fails EXEC.
  async run(line, signal) {
    try {
      return await this.#run(splitWords(line), signal);
    } catch (error) {
      if (this.transaction) this.transaction.failed = true;
      throw error;
    }
  }

  async #run(words, signal) {
    const name = upperCase(words).join(" ");
    if (name === "EXEC") return this.#exec(signal);
    if (await this.#changeState(name)) return { text: "OK" };
    if (!(await confirmed(words))) return { text: "(not run)" };
    const { db, level } = selection();
    const command = withLevel(words, level);
    if (!this.transaction) return timed([command], () => call(command, { db, signal }));
    if (db !== this.transaction.db)
      throw new Error(`MULTI began in database ${this.transaction.db}, so it cannot use database ${db}`);
    this.transaction.commands.push(command);
    return { text: "QUEUED" };
  }

  async #changeState(name) {
    const [, db] = name.match(/^SELECT (\d+)$/) ?? [];
    const [, level] = name.match(/^CONSISTENCY (STRONG|EVENTUAL|LOCAL|RESET)$/) ?? [];
    if (name === "DISCARD") this.#takeTransaction(name);
    else if (!db && !level && name !== "MULTI") return false;
    else if (this.transaction) throw new Error(`${name.split(" ")[0]} cannot follow MULTI in the console`);
    else if (db) await call(["PING"], { db }).then(() => go({ db }));
    else if (level) go({ level: isLevel(level) ? level.toLowerCase() : undefined });
    else this.transaction = { db: selection().db, commands: [], failed: false };
    return true;
  }

  #takeTransaction(name) {
    const { transaction } = this;
    if (!transaction) throw new Error(`${name} without MULTI`);
    this.transaction = null;
    return transaction;
  }

  #exec(signal) {
    const { db, commands, failed } = this.#takeTransaction("EXEC");
    if (failed) throw new Error("the transaction was discarded because of an earlier error");
    if (commands.length === 0) return { text: replyText([]) };
    return timed(commands, () => callEach(commands, { db, signal, atomic: true }));
  }
}
