// valkey-glide where every node leads a shard. Arguments: the zones, joined by commas, then the nodes as host:port.
import assert from 'node:assert/strict';
import { ClusterScanCursor, GlideClient, GlideClusterClient, Logger } from '@valkey/valkey-glide';
import { addressOf, until } from './steps.mjs';

Logger.init('off');
const [zones, ...nodes] = process.argv.slice(2);
const keys = Array.from({ length: 10 }, (_, i) => `near:${i}`);
const options = { addresses: nodes.map(addressOf), readFrom: 'AZAffinityReplicasAndPrimary', requestTimeout: 10000 };

async function connect(library, clientAz) {
  let client;
  await until(async () => (client = await library.createClient({ ...options, clientAz })), 'the client connects');
  return client;
}

// The client in the nth zone reads every key n times.
for (const [index, zone] of zones.split(',').entries()) {
  const client = await connect(GlideClient, zone);
  for (const key of keys) {
    await client.set(key, 'v');
    for (let i = 0; i <= index; i++) await client.strlen(key);
  }
  client.close();
}

// This scan would miss keys if CLUSTER SLOTS listed a master as another shard's replica.
const client = await connect(GlideClusterClient, zones.split(',')[0]);
const found = [];
for (let cursor = new ClusterScanCursor(), page; !cursor.isFinished(); found.push(...page)) {
  [cursor, page] = await client.scan(cursor, { match: 'near:*' });
}
assert.deepEqual(found.sort(), keys);
console.log('done');
process.exit(0);
