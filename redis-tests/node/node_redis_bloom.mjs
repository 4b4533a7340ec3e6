// The Bloom filter commands of node-redis against the host and port given, in RESP2 and RESP3.
import assert from 'node:assert/strict';
import { createClient, RESP_TYPES } from 'redis';

const socket = { host: process.argv[2], port: Number(process.argv[3]) };
const items = Array.from({ length: 3000 }, (_, number) => `item${number}`);

for (const RESP of [2, 3]) {
  const client = await createClient({ socket, RESP }).connect();
  const binary = await createClient({
    socket, RESP, commandOptions: { typeMapping: { [RESP_TYPES.BLOB_STRING]: Buffer } },
  }).connect();
  await client.flushAll();
  assert.equal(await client.bf.reserve('seen', 0.001, 1e7, { EXPANSION: 4 }), 'OK');
  assert.equal(await client.bf.add('seen', 'a'), true);
  assert.equal(await client.bf.exists('seen', 'b'), false);
  assert.deepEqual(await client.bf.mAdd('seen', items), items.map(() => true));
  assert.deepEqual(await client.bf.insert('seen', ['a', 'b'], { NOCREATE: true }), [false, true]);
  assert.deepEqual(await client.bf.insert('fixed', 'a', { CAPACITY: 1, ERROR: 0.1, NONSCALING: true }), [true]);
  await assert.rejects(client.bf.add('fixed', 'b'), /filter is full/);

  let dump = await binary.bf.scanDump('seen', 0);
  while (dump.iterator !== 0) {
    assert.equal(await client.bf.loadChunk('copy', dump.iterator, dump.chunk), 'OK');
    dump = await binary.bf.scanDump('seen', dump.iterator);
  }
  assert.deepEqual(await client.bf.mExists('copy', ['c', ...items]), [false, ...items.map(() => true)]);
  assert.equal(await client.bf.card('copy'), 3002);
  const info = await client.bf.info('copy');
  assert.deepEqual([info.Capacity, info['Number of filters'], info['Expansion rate']], [1e7, 1, 4]);
  await Promise.all([client.close(), binary.close()]);
}
