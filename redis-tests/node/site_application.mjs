// usage: site_application.mjs STRONG_URL WEAK_URL LIMITER_SCRIPT. One site's sessions, rate limits, locks and queue.
// Each input line is a JSON array of an action and its arguments. Prints each result as a line of JSON.
import { once } from "node:events";
import { createServer } from "node:http";
import { createInterface } from "node:readline";
import { Queue, Worker } from "bullmq";
import { RedisStore } from "connect-redis";
import session from "express-session";
import Redis from "ioredis";
import { RateLimiterRedis } from "rate-limiter-flexible";
import { createClient } from "redis";
import Redlock from "redlock";

const [strongUrl, weakUrl, customIncrTtlLuaScript] = process.argv.slice(2);
const clients = { strong: new Redis(strongUrl), weak: new Redis(weakUrl) };

const store = new RedisStore({ client: await createClient({ url: weakUrl }).connect() });
const sessions = session({ store, secret: "test", resave: false, saveUninitialized: false });
const web = createServer((request, response) =>
  sessions(request, response, (error) => {
    if (error) throw error;
    if (request.url === "/logout") return request.session.destroy(() => response.end());
    if (request.headers.user) request.session.user = request.headers.user;
    request.session.cookie.maxAge = 1000 * (request.headers.seconds ?? 600);
    response.end(request.session.user);
  }),
);
await once(web.listen(0, "127.0.0.1"), "listening");

async function get(path, headers) {
  const response = await fetch(`http://127.0.0.1:${web.address().port}${path}`, { headers });
  return { user: await response.text(), cookie: response.headers.get("set-cookie")?.split(";")[0] };
}

// Each limiter defines its script on the client, so they cannot share one.
const limiter = (options) =>
  new RateLimiterRedis({ storeClient: new Redis(weakUrl), points: 100, duration: 600, ...options });
const limiters = { plain: limiter(), custom: limiter({ customIncrTtlLuaScript }) };

const connection = { url: strongUrl };
const queue = new Queue("{jobs}", { connection });
const finished = [];
const worker = new Worker("{jobs}", async (job) => finished.push(job.name), { connection, runRetryDelay: 100 });
worker.on("error", (error) => console.error(error.message));

const actions = {
  login: async (user, seconds) => (await get("/", { user, seconds })).cookie,
  visit: async (cookie) => (await get("/", { cookie })).user,
  rename: (cookie, user) => get("/", { cookie, user }),
  logout: (cookie) => get("/logout", { cookie }),
  consume: async (kind, key, points) => (await limiters[kind].consume(key, points)).consumedPoints,
  consumed: async (key) => (await limiters.plain.get(key)).consumedPoints,
  lock: async (level, key) => Boolean(await new Redlock([clients[level]], { retryCount: 0 }).lock(key, 600000)),
  enqueue: async (name) => Boolean(await queue.add(name, {})),
  finished: async () => finished,
  stopWorker: () => worker.close(),
};

for await (const line of createInterface({ input: process.stdin })) {
  const [action, ...values] = JSON.parse(line);
  console.log(JSON.stringify((await actions[action](...values).catch(String)) ?? null));
}
process.exit(0);
