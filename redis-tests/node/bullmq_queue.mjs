// usage: bullmq_queue.mjs URL. Has a BullMQ worker double each number of the input, and prints the results.
// An error, or a job that runs twice, ends the program.
import assert from "node:assert/strict";
import { createInterface } from "node:readline";
import { Queue, Worker } from "bullmq";

const { hostname, port } = new URL(process.argv[2]);
const connection = { host: hostname, port: Number(port) };
const queue = new Queue("numbers", { connection, defaultJobOptions: { removeOnComplete: true } });
const worker = new Worker("numbers", async (job) => 2 * job.data.number, { connection, concurrency: 5 });
const waiting = new Map();

function fail(error) {
  console.error(error);
  process.exit(1);
}

queue.on("error", fail);
worker.on("error", fail);
worker.on("stalled", (id) => fail(`job ${id} stalled`));
worker.on("completed", ({ data: { number } }, result) => {
  if (!waiting.has(number)) fail(`job ${number} ran twice`);
  waiting.get(number)(result);
  waiting.delete(number);
});

async function double(number) {
  const result = new Promise((resolve) => waiting.set(number, resolve));
  await queue.add("double", { number });
  return result;
}

for await (const line of createInterface({ input: process.stdin })) {
  console.log((await Promise.all(line.split(" ").map(double))).join(" "));
}
assert.equal(await queue.getJobCountByTypes("waiting", "active", "failed"), 0);
process.exit(0);
