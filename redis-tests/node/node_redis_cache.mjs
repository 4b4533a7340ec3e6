// node-redis with its client-side cache, against the server on the port given.
import assert from 'node:assert/strict';
import { BasicClientSideCache, createClient } from 'redis';
import { step, until } from './steps.mjs';

const url = `redis://127.0.0.1:${process.argv[2]}`;
const cache = new BasicClientSideCache();
const reader = await createClient({ url, RESP: 3, clientSideCache: cache }).connect();
const writer = await createClient({ url }).connect();

await step('reads come from the cache', async () => {
  await writer.set('k', 'old');
  await until(async () => (await reader.get('k')) === 'old' && cache.stats().hitCount > 0, 'a cache hit');
  assert.equal(cache.size(), 1);
});

await step('changes invalidate it', async () => {
  await writer.set('k', 'new');
  await until(async () => (await reader.get('k')) === 'new', 'the new value');
  await writer.flushAll();
  await until(async () => (await reader.get('k')) === null, 'no value');
});

console.log('done');
process.exit(0);
