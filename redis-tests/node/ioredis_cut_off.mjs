// A Sentinel client with a LOCAL login writes before and after the loss of the majority. Argument: the sentinels, as
// host:port with commas.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { Redis } from 'ioredis';

const sentinels = process.argv[2].split(',').map((place) => {
  const [host, port] = place.split(':');
  return { host, port: Number(port) };
});
const client = new Redis({
  sentinels,
  name: 'capstan',
  username: 'pages',
  password: 'secret',
  sentinelUsername: 'pages',
  sentinelPassword: 'secret',
  maxRetriesPerRequest: 100,
}).on('error', () => {});

assert.equal(await client.set('node', 'before'), 'OK');
console.log('restart');
await once(process.stdin, 'data');
process.stdin.destroy();
assert.equal(await client.set('node', 'after'), 'OK');
client.disconnect();
console.log('done');
