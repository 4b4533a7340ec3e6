// Reads and edits of the key browser, in one database and at one level.
import { call, callAll, callEach, failed } from "../common/api.js";
import { scriptFor } from "./edit_script.js";

const TIMEOUT = "4s"; // the configured one may be longer than the page waits
const CHANGED =
  "Another client has changed this since it was loaded, so nothing was written. Cancel to see the current data.";
const NO_MAJORITY = ["NOREPLICAS", "CLUSTERDOWN", "STALE"];
const RETRY_MAJORITY_MS = 10000;

let majorityFailedAt = -Infinity;

export class Store {
  // onRead(lacksMajority) follows each read.
  constructor(db = "0", level = "strong", onRead) {
    Object.assign(this, { db, onRead, writing: { db, consistency: level, timeout: TIMEOUT } });
  }

  async read(command) {
    const [result] = await this.readEach([command]);
    if (failed(result)) throw result;
    return result;
  }

  // Reads are never STRONG, because a STRONG read discards the losing siblings that the user may have come to see.
  // Without a majority, they use one replica for a while. Edits always keep their level.
  async readEach(commands) {
    const wantsMajority = this.writing.consistency !== "local";
    const usesMajority = wantsMajority && performance.now() > majorityFailedAt + RETRY_MAJORITY_MS;
    const level = usesMajority ? { consistency: "eventual", r: "quorum" } : { consistency: "local" };
    const results = await callEach(commands, { ...this.writing, ...level });
    if (usesMajority && results.some((result) => failed(result) && NO_MAJORITY.includes(result.code))) {
      majorityFailedAt = performance.now();
      return this.readEach(commands);
    }
    this.onRead(wantsMajority && !usesMajority);
    return results;
  }

  // An edit has:
  //   run       commands, which run atomically
  //   expect    a read of the key, and the result that it must still have
  //   refused   the result by which the first command reports that its own condition has failed
  //   conflict  the message for either failure
  async apply({ run, expect, refused, conflict = CHANGED }) {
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
