// usage: ioredis_views.mjs PACKAGES URL SECONDS. 200 callers share a connection. Each reads and writes a session, and
// counts a view. PACKAGES is the folder that has node_modules. Prints the commands per second.
import { createRequire } from "node:module";

const [packages, url, seconds] = process.argv.slice(2);
const Redis = createRequire(`${packages}/`)("ioredis");
const redis = new Redis(url, { retryStrategy: () => null });
await redis.ping();
const started = Date.now();
let commands = 0;

const random = () => Math.floor(Math.random() * 100000);
const steps = [
  (session) => redis.get(session),
  (session) => redis.set(session, "x".repeat(64), "EX", 3600),
  () => redis.incr(`views:${random()}`),
];

// Callers start at different steps. In lockstep they would send 200 commands of one kind at a time.
async function caller(_, step) {
  for (let session = random(); Date.now() - started < 1000 * Number(seconds); ++commands) {
    await steps[step % steps.length](`session:${session}`);
    if (++step % steps.length === 0) session = random();
  }
}

await Promise.all(Array.from({ length: 200 }, caller));
console.log((1000 * commands) / (Date.now() - started));
redis.disconnect();
