// valkey-glide with its default settings, across the loss of the leader. Arguments: the nodes as host:port.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import net from 'node:net';
import { Batch, GlideClient, GlideClusterClient, Logger } from '@valkey/valkey-glide';
import { addressOf, restartOfServer, step, until } from './steps.mjs';

Logger.init('off');
const nodes = process.argv.slice(2).map(addressOf);

// Passes connections to the nodes in turn, and skips a node that refuses.
async function startLoadBalancer() {
  let next = 0;
  function pass(client) {
    const node = net.connect(nodes[next++ % nodes.length]).once('error', () => pass(client));
    node.once('connect', () => {
      node.removeAllListeners('error').on('error', () => {}).on('close', () => client.destroy());
      client.pipe(node).pipe(client);
    });
  }
  const server = net.createServer((client) => pass(client.on('error', () => {}))).listen(0, '127.0.0.1');
  await once(server, 'listening');
  return { host: '127.0.0.1', port: server.address().port };
}

// Commands are repeated, because the default request timeout is 250 ms.
async function check(client, value) {
  await until(() => client.mset({ a: value, b: value }), 'a write succeeds');
  await until(async () => `${await client.mget(['a', 'b'])}` === `${value},${value}`, 'a read returns the write');
}

const balancer = await startLoadBalancer();
const clients = [];

await step('given all nodes', async () => {
  const several = await Promise.all([1, 2, 3].map(() => GlideClient.createClient({ addresses: nodes })));
  for (const client of several) await check(client, 'all');
  let replies;
  await until(async () => (replies = await several[0].exec(new Batch(true).set('n', '1').incr('n'), true)), 'EXEC');
  assert.deepEqual(replies, ['OK', 2]);
  several.forEach((client) => client.close());
});

await step('through a load balancer, at every node', async () => {
  while (clients.length < nodes.length) clients.push(await GlideClient.createClient({ addresses: [balancer] }));
  for (const client of clients) await check(client, 'before');
});

// Not kept across the kill, because it limits how often it asks for the slots, and may take half a minute to move.
await step('as a cluster client', async () => {
  const client = await GlideClusterClient.createClient({ addresses: nodes });
  await check(client, 'cluster');
  client.close();
});

await restartOfServer();

await step('after the loss of the leader', async () => {
  for (const [number, client] of clients.entries()) await check(client, `after ${number}`);
  await check(await GlideClient.createClient({ addresses: [balancer] }), 'new');
});

console.log('done');
process.exit(0);
