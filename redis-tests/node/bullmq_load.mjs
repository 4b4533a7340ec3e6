// usage: bullmq_load.mjs URL SECONDS. Keeps 100 empty jobs in a queue without a hash tag, for a worker with a concurrency
// of 50. Prints the jobs completed per second.
import { Queue, Worker } from "bullmq";

const { hostname, port } = new URL(process.argv[2]);
const connection = { host: hostname, port: Number(port) };
const queue = new Queue("load", { connection, defaultJobOptions: { removeOnComplete: true } });
const worker = new Worker("load", async () => {}, { connection, concurrency: 50 });
await worker.waitUntilReady();
const started = Date.now();
let completed = 0;

worker.on("error", (error) => {
  console.error(error);
  process.exit(1);
});
worker.on("completed", () => {
  ++completed;
  if (Date.now() - started < 1000 * Number(process.argv[3])) return queue.add("empty", {});
  console.log((1000 * completed) / (Date.now() - started));
  process.exit(0);
});
for (let i = 0; i < 100; ++i) queue.add("empty", {});
