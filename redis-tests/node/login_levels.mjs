// usage: login_levels.mjs URL. Prints the level of an ioredis and a node-redis client, before and after a reconnect.
import Redis from 'ioredis';
import { createClient } from 'redis';

const url = process.argv[2];

async function report(client, call) {
  const level = async () => /consistency=(\w+)/.exec(await call(['CLIENT', 'INFO']))[1];
  client.on('error', () => {});
  console.log(await level());
  const reconnected = new Promise((resolve) => client.once('ready', resolve));
  await call(['CLIENT', 'KILL', 'ID', String(await call(['CLIENT', 'ID'])), 'SKIPME', 'no']);
  await reconnected;
  await client.incr('views');
  console.log(await level());
  await client.quit();
}

for (const protocol of [2, 3]) {
  const ioredis = new Redis(url, { protocol });
  await report(ioredis, (words) => ioredis.call(...words));
  const client = await createClient({ url, RESP: protocol }).connect();
  await report(client, (words) => client.sendCommand(words));
}
