// usage: bullmq_job.mjs URL NUMBER. Has a BullMQ worker double the number at its second attempt, and prints the result.
import { Queue, QueueEvents, Worker } from "bullmq";

const { hostname, port } = new URL(process.argv[2]);
const connection = { host: hostname, port: Number(port) };

async function double(job) {
  if (job.attemptsMade === 0) throw new Error("try again");
  return 2 * job.data.number;
}

const queue = new Queue("doubling", { connection });
const events = new QueueEvents("doubling", { connection, lastEventId: "0" });
const worker = new Worker("doubling", double, { connection });
const job = await queue.add("double", { number: Number(process.argv[3]) }, { delay: 50, attempts: 2 });
console.log(await job.waitUntilFinished(events));
await Promise.all([worker.close(), events.close(), queue.close()]);
