// usage: tls.mjs PORT REDIRECT_PORT SENTINEL_PORT MASTER_NAME CA CERTIFICATE KEY
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";

import Redis from "ioredis";
import { createClient } from "redis";

const host = "127.0.0.1";
const [port, redirectPort, sentinelPort] = process.argv.slice(2, 5).map(Number);
const name = process.argv[5];
const [ca, cert, key] = process.argv.slice(6).map((path) => readFileSync(path));
const tls = { ca, cert, key };

const clients = [
  await createClient({ socket: { host, port, tls: true, connectTimeout: 60000, ...tls } }).connect(),
  new Redis.Cluster([{ host, port: redirectPort }], { redisOptions: { tls }, slotsRefreshTimeout: 60000 }),
  new Redis({ sentinels: [{ host, port: sentinelPort }], name, tls, sentinelTLS: tls, enableTLSForSentinelMode: true }),
];
for (const client of clients) {
  for (const each of ["a", "b", "c"]) assert.equal(await client.get(each), each);
}
process.exit(0);
