// Reads and edits of the key browser, in one database and at one level.
import { call, callAll, callEach } from "../common/api.js";
import { scriptFor } from "./edit_script.js";

const TIMEOUT = "4s"; // the configured one may be longer than the page waits
const CHANGED =
  "Another client has changed this since it was loaded, so nothing was written. Cancel to see the current data.";

export class Store {
  // Reads are never STRONG, because a STRONG read discards the losing siblings that the user may have come to see.
  constructor(db = "0", level = "strong") {
    this.db = db;
    this.writing = { db, consistency: level, timeout: TIMEOUT };
    this.reading = level === "local" ? this.writing : { ...this.writing, consistency: "eventual", r: "quorum" };
  }

  read(command) {
    return call(command, this.reading);
  }

  readEach(commands) {
    return callEach(commands, this.reading);
  }

  adviceFor(error) {
    const needsQuorum = this.reading.r && ["NOREPLICAS", "CLUSTERDOWN", "STALE"].includes(error.code);
    return needsQuorum ? "The level LOCAL needs only one replica." : "";
  }

  // An edit has:
  //   run       commands, which run atomically
  //   expect    a read of the key, and the result that it must still have
  //   refused   the result by which the first command reports that its own condition has failed
  //   conflict  the message for either failure
  //   older     commands in place of `run` for a cluster that refuses those until its upgrade ends
  async apply(edit) {
    try {
      await this.#attempt(edit);
    } catch (error) {
      if (!edit.older || error.applied !== false || !error.message.includes("all nodes are upgraded")) throw error;
      await this.#attempt({ ...edit, run: edit.older });
    }
  }

  async #attempt({ run, expect, refused, conflict = CHANGED }) {
    const guard = expect ? { if: [{ command: expect[0], result: expect[1] }] } : { atomic: run.length > 1 };
    try {
      const attempt = callAll(run, { ...this.writing, ...guard });
      const [first] = await attempt.catch((error) => this.#repeatAsScript({ run, expect }, error));
      if (first === refused) throw new Error(conflict);
    } catch (error) {
      throw error.code === "MISMATCH" ? new Error(conflict) : error;
    }
  }

  async #repeatAsScript(edit, firstError) {
    if (!edit.expect || firstError.code !== "TRYAGAIN" || firstError.applied !== false) throw firstError;
    try {
      return await call(scriptFor(edit), this.writing);
    } catch (error) {
      throw error.code === "NOPERM" && error.applied === false ? firstError : error;
    }
  }
}
