// usage: ioredis_load.mjs URL SECONDS. 200 callers share a connection, and each reads and writes sessions.
// Prints the commands per second.
import Redis from "ioredis";

const redis = new Redis(process.argv[2]);
await redis.ping();
const started = Date.now();
let commands = 0;

async function caller() {
  while (Date.now() - started < 1000 * Number(process.argv[3])) {
    const key = `session:${Math.floor(Math.random() * 100000)}`;
    await redis.get(key);
    await redis.set(key, "x".repeat(64), "EX", 3600);
    commands += 2;
  }
}

await Promise.all(Array.from({ length: 200 }, caller));
console.log((1000 * commands) / (Date.now() - started));
redis.disconnect();
