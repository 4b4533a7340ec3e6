// node-redis across the loss of the leader. Arguments: the sentinels as host:port,host:port (a follower first), then
// the nodes as host:port.
import assert from 'node:assert/strict';
import { createClient, createCluster, createSentinel } from 'redis';
import { addressOf, restartOfServer, step, until } from './steps.mjs';

const sentinelRootNodes = process.argv[2].split(',').map(addressOf);
const nodes = process.argv.slice(3);
const open = (client) => client.on('error', () => {}).connect();

const subscriber = await open(createSentinel({ name: 'capstan', sentinelRootNodes }));
const master = await open(createSentinel({ name: 'capstan', sentinelRootNodes }));
const cluster = await open(createCluster({ rootNodes: nodes.map((place) => ({ url: `redis://${place}` })) }));
const leader = subscriber.getMasterNode();
const follower = await open(createClient({ url: `redis://${nodes.find((place) => place !== `${leader.host}:${leader.port}`)}` }));

const heard = new Set();
await subscriber.subscribe('news', (message) => heard.add(message));

async function check(round) {
  await step(`an idle subscriber hears messages (${round})`, () =>
    until(async () => (await follower.publish('news', round)) >= 0 && heard.has(round), 'the message arrives'),
  );
  for (const [name, client] of Object.entries({ master, cluster, follower })) {
    await step(`${name} writes (${round})`, async () => {
      await until(async () => (await client.sAdd(name, round)) >= 0, 'a write succeeds');
      assert.ok(await follower.sIsMember(name, 'before'));
      assert.ok(await follower.sIsMember(name, round));
    });
  }
}

await check('before');
await restartOfServer();
await check('after');
console.log('done');
process.exit(0);
