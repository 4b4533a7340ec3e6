// usage: waiting_clients.mjs URL... Connects ioredis and node-redis to a server that has no place for them. Prints
// "waiting" once each has been turned away, and fails unless their first commands succeed in the end.
import Redis from 'ioredis';
import { createClient } from 'redis';

const event = (emitter, name) => new Promise((resolve) => emitter.once(name, resolve));
const turnedAway = [];

async function useIoredis(url, protocol) {
  const client = new Redis(url, { protocol, maxLoadingRetryTime: 200 });
  const loading = new Promise((resolve) => {
    client.on('connect', () => client.stream.on('data', (data) => data.includes('loading:1') && resolve()));
  });
  turnedAway.push(Promise.race([loading, event(client, 'reconnecting')]));
  // Without the permission for INFO, the ready check fails as with Redis, and so would the commands queued behind it.
  if (url.includes('limited')) await event(client.on('error', () => {}), 'ready');
  await client.incr('served');
  client.disconnect();
}

async function useNodeRedis(url, RESP) {
  const client = createClient({ url, RESP }).on('error', () => {});
  turnedAway.push(event(client, 'reconnecting'));
  await client.connect();
  await client.incr('served');
  client.destroy();
}

const uses = process.argv
  .slice(2)
  .flatMap((url) => [2, 3].flatMap((protocol) => [useIoredis(url, protocol), useNodeRedis(url, protocol)]));
Promise.all(turnedAway).then(() => console.log('waiting'));
await Promise.all(uses);
