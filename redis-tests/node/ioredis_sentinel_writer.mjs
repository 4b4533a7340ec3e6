// Arguments: the master's name, its password, the sentinels' password, then the sentinels as host:port. Adds numbers to
// the set "ioredis", and prints each acknowledged one. An empty line every 100 ms lets the reader stop during a pause.
import { setTimeout as sleep } from 'node:timers/promises';
import { Redis } from 'ioredis';

const [name, password, sentinelPassword, ...places] = process.argv.slice(2);
const sentinels = places.map((place) => ({ host: place.split(':')[0], port: Number(place.split(':')[1]) }));
const client = new Redis({ sentinels, name, password, sentinelPassword }).on('error', () => {});

setInterval(() => console.log(), 100);
for (let number = 0; ; number++) {
  await client.sadd('ioredis', number).then(() => console.log(String(number)), () => {});
  await sleep(5);
}
