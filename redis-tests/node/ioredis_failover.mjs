// Arguments: "sentinel" or "cluster", then the nodes as host:port. Each input line "<key prefix> <idle|busy>" runs one
// round of checks and is answered with "ok". Errors are retried; a wrong reply ends the program.
import assert from 'node:assert/strict';
import readline from 'node:readline';
import { Cluster, Redis } from 'ioredis';

const [mode, ...places] = process.argv.slice(2);
const nodes = places.map((place) => ({ host: place.split(':')[0], port: Number(place.split(':')[1]) }));
const numbers = Array.from({ length: 20 }, (_, i) => String(i));

function connect() {
  const client = mode === 'cluster' ? new Cluster(nodes) : new Redis({ sentinels: [...nodes], name: 'capstan' });
  return client.on('error', () => {});
}

async function firstSuccess(action) {
  const deadline = Date.now() + 90000;
  for (let attempt = 0; ; attempt++) {
    try {
      return await action(attempt);
    } catch (error) {
      if (Date.now() > deadline) throw error;
      await new Promise((resolve) => setTimeout(resolve, 20));
    }
  }
}

// One client per check, so that each check is the first thing that its client does after a failover.
const [reader, pusher, watcher] = [connect(), connect(), connect()];
let reconnections = 0;
for (const event of ['close', '-node', 'refresh']) watcher.on(event, () => reconnections++);

async function readsItsWrite(key) {
  await firstSuccess(() => reader.set(key, 'mine'));
  assert.equal(await firstSuccess(() => reader.get(key)), 'mine');
}

async function keepsOrder(prefix) {
  const key = await firstSuccess(async (attempt) => {
    const results = await pusher.pipeline(numbers.map((number) => ['rpush', prefix + attempt, number])).exec();
    for (const [error] of results) if (error) throw error;
    return prefix + attempt;
  });
  // ioredis resends unanswered commands, which may repeat elements.
  assert.deepEqual([...new Set(await firstSuccess(() => pusher.lrange(key, 0, -1)))], numbers);
}

async function honoursWatch(key, busy) {
  const reply = await firstSuccess(async (attempt) => {
    const before = reconnections;
    await watcher.watch(key);
    await reader.set(key, attempt);
    const result = await watcher.multi().set(key, 'overwritten').exec();
    // ioredis does not repeat WATCH on a new connection, whatever the server is.
    if (busy && reconnections !== before) throw new Error('the connection changed after WATCH');
    return result;
  });
  assert.equal(reply, null);
}

for await (const line of readline.createInterface({ input: process.stdin })) {
  const [prefix, state] = line.split(' ');
  await Promise.all([readsItsWrite(`${prefix}r`), keepsOrder(`${prefix}l`), honoursWatch(`${prefix}w`, state === 'busy')]);
  console.log('ok');
}
process.exit(0);
