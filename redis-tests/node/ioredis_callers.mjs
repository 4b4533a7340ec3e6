// usage: ioredis_callers.mjs URL. Doubles each number of an input line, and prints the results.
// Each number has its own caller with its own keys, and all callers share a connection. A wrong reply ends the program.
import assert from "node:assert/strict";
import { createInterface } from "node:readline";
import Redis from "ioredis";

const redis = new Redis(process.argv[2], { retryStrategy: null });
const counts = [];

async function store(key, value) {
  assert.equal(await redis.set(key, value), "OK");
  assert.equal(await redis.get(key), value);
}

async function double(number, caller) {
  counts[caller] ??= 0;
  const steps = [
    () => store(`small:${caller}`, String(2 * number)),
    () => store(`large:${caller}`, number.padEnd(1024, ".")),
    async () => assert.equal(await redis.incr(`count:${caller}`), ++counts[caller]),
  ];
  // The callers start at different steps, so that reads and writes alternate on the connection.
  for (let step = 0; step < steps.length; ++step) await steps[(caller + step) % steps.length]();
  return redis.get(`small:${caller}`);
}

for await (const line of createInterface({ input: process.stdin })) {
  console.log((await Promise.all(line.split(" ").map(double))).join(" "));
}
redis.disconnect();
