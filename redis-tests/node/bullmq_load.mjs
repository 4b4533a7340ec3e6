// usage: bullmq_load.mjs QUEUE URL SECONDS. Keeps 100 empty jobs in the queue, for a worker with a concurrency of 50.
// Prints the jobs completed per second, from the first one on.
import { Queue, Worker } from "bullmq";

const [name, url, seconds] = process.argv.slice(2);
const { hostname, port } = new URL(url);
const connection = { host: hostname, port: Number(port) };
const queue = new Queue(name, { connection, defaultJobOptions: { removeOnComplete: true } });
const worker = new Worker(name, async () => {}, { connection, concurrency: 50 });
await worker.waitUntilReady();
let started;
let completed = -1;

worker.on("error", (error) => {
  console.error(error);
  process.exit(1);
});
worker.on("completed", () => {
  started ??= Date.now();
  ++completed;
  if (Date.now() - started < 1000 * Number(seconds)) return queue.add("empty", {});
  console.log((1000 * completed) / (Date.now() - started));
  process.exit(0);
});
for (let i = 0; i < 100; ++i) queue.add("empty", {});
