// Reads at each of the replicas that ioredis' Cluster knows. Arguments: a user, then the nodes as host:port.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { Cluster } from 'ioredis';
import { addressOf } from './steps.mjs';

const [username, ...places] = process.argv.slice(2);
// Every replica gets READONLY before the ready check. One that the client has started from gets it again afterwards.
for (const seeds of [places, places.slice(0, 1)]) {
  const cluster = new Cluster(seeds.map(addressOf), { redisOptions: { username, password: 'secret' } });
  await once(cluster, 'ready');
  const replicas = cluster.nodes('slave');
  assert.equal(replicas.length, 2);
  for (const replica of replicas) assert.equal(await replica.strlen('missing'), 0);
}
console.log('done');
process.exit(0);
