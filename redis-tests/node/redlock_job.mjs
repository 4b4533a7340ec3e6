// usage: redlock_job.mjs URL NUMBER. Two clients each count up NUMBER times under a lock. Prints the total.
import Redis from "ioredis";
import Redlock from "redlock";

const [url, number] = process.argv.slice(2);

async function count() {
  const client = new Redis(url);
  const redlock = new Redlock([client], { retryCount: -1, retryDelay: 5, retryJitter: 5 });
  let total = 0;
  for (let i = 0; i < Number(number); i++) {
    const lock = await redlock.lock("lock", 600000);
    total = Number(await client.get(`total:${number}`)) + 1;
    await lock.extend(600000);
    await client.set(`total:${number}`, total);
    await lock.unlock();
  }
  await client.quit();
  return total;
}

console.log(Math.max(...(await Promise.all([count(), count()]))));
