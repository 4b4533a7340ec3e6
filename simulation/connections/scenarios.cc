#include "simulation/connections/scenarios.h"

#include <algorithm>

#include "resp/reply_items.h"
#include "simulation/simulation_checks.h"

namespace capstan::scenarios {
namespace {

using Client = Actor::Client;
using Commands = Actor::Commands;

const Consistency kLocal{{Level::kLocal}};
constexpr Quorum kAll{Quorum::Kind::kAll};

// Lua that computes for ARGV[2] milliseconds.
const std::string kCompute =
    " local function now() local t = redis.call('time') return t[1] * 1000 + t[2] / 1000 end"
    " local finish = now() + ARGV[2] while now() < finish do end ";

// The command alone, in MULTI, or in a script that declares its first key. The first reply is the command's.
Commands on_any_path(Random& random, CommandWords words) {
  const uint64_t path = random.below(3);
  if (path == 0) return {words};
  if (path == 1) return {words, CommandWords{"exists", words[1]}};
  const bool writes = (find_command(words[0])->flags & kWrite) != 0;
  CommandWords script{writes ? "eval" : "eval_ro", "return redis.call(unpack(ARGV))", "1", words[1]};
  script.insert(script.end(), words.begin(), words.end());
  return {script};
}

// Keeps the node's next weak writes from another node for a moment.
void delay_spreading(Actor& actor, const SimulatedNode& from) {
  if (actor.random().chance(0.3))
    actor.cluster().stall_one_way(from, actor.cluster().any_node(actor.random()), 15 * consensus::kMillisecond);
}

}  // namespace

// ---- expiry

void keys_expire_on_time(Actor& actor) {
  const std::string key = actor.name("brief");
  const int64_t deadline_ms = actor.cluster().true_wall_ms() + actor.random().between(10, 80);
  if (actor.call(actor.connect(), {"set", key, "v", "pxat", std::to_string(deadline_ms)}).failed()) return;
  for (bool is_late = false; !is_late && !actor.is_cancelled(); actor.sleep(actor.random().between(1, 20))) {
    is_late = actor.cluster().true_wall_ms() > deadline_ms;
    const Commands read =
        on_any_path(actor.random(), {"exists", key, actor.random().chance(0.5) ? key : actor.name("none")});
    const Consistency level = is_late && actor.random().chance(0.5) ? kLocal : Consistency();
    const SimulatedReply reply = actor.await(actor.send(actor.connect(), read, level));
    if (reply.failed()) continue;
    const bool exists = !reply.bytes.starts_with(":0");
    if (is_late) actor.expect(!exists, "a key is gone after its deadline", describe_commands(read));
    if (actor.cluster().true_wall_ms() < deadline_ms)
      actor.expect(exists, "a key exists until its deadline", describe_commands(read));
  }
}

// The index expires first, so it never exists without its data.
void keys_expire_during_a_script(Actor& actor) {
  const std::string index = actor.name("index");
  const std::string data = actor.name("data");
  Client& client = actor.connect();
  if (actor.await(actor.send(client, {{"set", data, "v", "px", "60"}, {"set", index, "v", "px", "40"}})).failed())
    return;
  const std::string script =
      "local index = redis.call('exists', KEYS[1])" + kCompute + "return index - redis.call('exists', ARGV[1])";
  const Actor::Future& running = actor.send(client, {{"eval", script, "1", index, data, "90"}});
  actor.sleep(62);
  actor.call(actor.connect(), {"get", data});  // removes it
  const SimulatedReply reply = actor.await(running);
  if (!reply.failed()) actor.expect(reply.bytes != ":1\r\n", "a script sees expiring keys at one moment", index);
}

// The flag is set only after a client has seen that the field has expired.
void fields_expire_during_a_script(Actor& actor) {
  const std::string hash = actor.name("hash");
  const std::string flag = actor.name("flag");
  Client& client = actor.connect();
  const Commands fill{{"hset", hash, "stays", "v", "goes", "v"}, {"hpexpire", hash, "40", "fields", "1", "goes"}};
  if (actor.await(actor.send(client, fill)).failed()) return;
  const std::string script = kCompute + "return redis.call('exists', ARGV[1]) * redis.call('hlen', KEYS[1])";
  const Actor::Future& running = actor.send(client, {{"eval", script, "1", hash, flag, "90"}});
  actor.sleep(42);
  Client& witness = actor.connect();
  if (actor.call(witness, {"hlen", hash}, kLocal).bytes == ":1\r\n") actor.call(witness, {"set", flag, "v"});
  const SimulatedReply reply = actor.await(running);
  if (!reply.failed()) actor.expect(reply.bytes != ":2\r\n", "a script sees expiring fields at one moment", hash);
}

// ---- consistency options

static void option_shows_a_weak_write(Actor& actor, const std::string& option) {
  Random& random = actor.random();
  const std::string key = actor.name("set");
  Client& writer = actor.connect();
  Client& reader = option == "SESSION" ? actor.connect(writer.node) : actor.connect();
  Consistency of_write = kLocal;
  if (option == "W") of_write.write = kAll;
  if (option == "MAXAGE") of_write.write = {Quorum::Kind::kQuorum};
  delay_spreading(actor, writer.node);
  const Commands write = on_any_path(random, {"sadd", key, "member"});
  if (actor.await(actor.send(writer, write, of_write)).failed()) return;

  Consistency of_read{{random.chance(0.7) ? Level::kLocal : Level::kStrong}};
  if (option == "R") {
    of_read.read = kAll;
  } else if (option == "AFTER") {
    const SimulatedReply token = actor.call(writer, {"consistency", "token"});
    if (token.failed()) return;
    of_read.after = resp::first_reply(token.bytes).text;
  } else if (option == "SESSION") {
    if (actor.call(reader, {"scard", key}, kLocal).bytes != ":1\r\n") return;
    of_read.session = true;
  } else if (option == "MAXAGE") {
    of_read.max_age_ms = 2;
    actor.sleep(4);
  } else if (actor.cluster().map()->layout.transfer && of_read.level == Level::kLocal) {
    of_read.level = Level::kEventual;  // a LOCAL read may still use the former owner
    of_read.read = {Quorum::Kind::kNumber, 1};
  }
  CommandWords words{"sunion", key, random.chance(0.3) ? key : actor.name("none")};
  if (random.chance(0.5)) std::swap(words[1], words[2]);
  const Commands read = on_any_path(random, words);
  const SimulatedReply reply = actor.await(actor.send(reader, read, of_read));
  if (reply.failed()) return;
  actor.expect(reply.bytes.contains("member"), option + " shows a weak write",
               describe_commands(write) + " through " + writer.node.name + ", then " + of_read.to_string() + ' ' +
                   describe_commands(read) + " through " + reader.node.name);
}

void options_show_a_weak_write(Actor& actor) {
  constexpr std::string_view kOptions[] = {"W", "R", "AFTER", "SESSION", "MAXAGE"};
  option_shows_a_weak_write(actor, std::string(kOptions[actor.random().below(std::size(kOptions))]));
}

void session_shows_a_weak_write(Actor& actor) { option_shows_a_weak_write(actor, "SESSION"); }

// Each of a few hops checks its deadline ten times a second.
void timeouts_end_requests(Actor& actor) {
  constexpr int64_t kSlackMs = 1000;
  const Consistency brief{{.level = static_cast<Level>(actor.random().below(3)), .timeout_ms = 50}};
  const Commands request = on_any_path(
      actor.random(), {actor.random().chance(0.5) ? "exists" : "del", actor.name("none"), actor.name("none")});
  const int64_t sent_ms = actor.cluster().true_wall_ms();
  const SimulatedReply reply = actor.await(actor.send(actor.connect(), request, brief));
  const int64_t waited_ms = actor.cluster().true_wall_ms() - sent_ms;
  actor.expect(waited_ms <= brief.timeout_ms + kSlackMs, "TIMEOUT ends a request",
               brief.to_string() + ' ' + describe_commands(request) + " took " + std::to_string(waited_ms) +
                   " ms: " + reply.bytes);
}

void waits_take_one_job(Actor& actor) {
  const CommandWords pop{"blpop", actor.name("jobs"), actor.name("jobs"), "0"};
  const std::string& queue = pop[1 + actor.random().below(2)];
  const Consistency id = actor.new_id();
  const Actor::Future& waiting = actor.send(actor.connect(), {pop}, id);
  actor.sleep(actor.random().between(0, 500));
  actor.call_once({"rpush", queue, "first", "second"}, actor.new_id());
  SimulatedReply reply = actor.await(waiting);
  if (reply.refused() || reply.uncertain()) reply = actor.call_once(pop, id);
  const std::string promise = "a wait with an ID takes its job once";
  actor.expect(reply.bytes.contains("first"), promise, describe_commands({pop}) + " is answered " + reply.bytes);
  const std::string repeated = actor.call_once(pop, id).bytes;
  actor.expect(repeated == reply.bytes, promise, "the repetition is answered " + repeated);
  actor.expect(actor.call_once({"llen", queue}, {}).bytes == ":1\r\n", promise, queue);
}

void retries_get_the_first_reply(Actor& actor) {
  const bool redirects = actor.cluster().options().replicas != 0 && actor.random().chance(0.7);
  const ListenerKind port = redirects ? ListenerKind::kRedirect : ListenerKind::kPlain;
  const CommandWords claim{"msetnx", actor.name("claim"), "v", actor.name("claim"), "v"};
  const Consistency id = actor.new_id();
  const std::string first = actor.call_once(claim, id, port).bytes;
  if (first.starts_with("-CROSSSLOT")) return;
  actor.sleep(actor.random().between(0, 500));
  const std::string second = actor.call_once(claim, id, port).bytes;
  actor.expect(first == ":1\r\n" && second == first, "a retry gets the first reply",
               describe_commands({claim}) + ": " + first + second);
}

// A failover or a split may invalidate all keys, without naming any.
void tracking_skips_own_writes(Actor& actor) {
  const std::string own = actor.name("cached");
  Client& client = actor.connect();
  actor.send(client, {CommandWords{"hello", "3"}});
  actor.send(client, {{"client", "tracking", "on", "noloop"}});
  if (actor.call(client, {"get", own}).failed()) return;
  const Commands write = on_any_path(actor.random(), {"mset", own, "v", actor.name("none"), "v"});
  if (actor.await(actor.send(client, write)).failed()) return;
  actor.sleep(30);
  const auto names_key = [&own](const std::string& push) { return push.contains(own); };
  actor.expect(std::ranges::none_of(client.pushes, names_key), "NOLOOP hides a client's own write",
               describe_commands(write));
}

// ---- commands across shards

void failed_sorts_keep_siblings(Actor& actor) {
  const std::string source = actor.name("scores");
  const Consistency everywhere{{Level::kEventual, kAll, kAll}};
  const Actor::Future& first = actor.send(actor.connect(), {{"zadd", source, "1", "text"}}, everywhere);
  Client& client = actor.connect();
  if (actor.call(client, {"zadd", source, "2", "text"}, everywhere).failed() || actor.await(first).failed()) return;
  const auto count_siblings = [&] {
    const SimulatedReply reply = actor.call(client, {"siblings", source, "field", "text"});
    return reply.failed() ? "" : array_elements(reply.bytes).at(1);
  };
  if (count_siblings() != "2") return;
  // Within one shard, SORT decides them as any read does.
  const std::string target = actor.name("sorted");
  const auto are_apart = [&] {
    return std::ranges::all_of(actor.cluster().nodes(), [&](const SimulatedNode& node) {
      const SlotTable* const table = node.process ? &node.process->node().slot_table() : nullptr;
      return table != nullptr && table->shard_of(slot_of(source)) != table->shard_of(slot_of(target));
    });
  };
  if (!are_apart() || !actor.call(client, {"sort", source, "store", target}).bytes.starts_with("-ERR") || !are_apart())
    return;
  if (const std::string left = count_siblings(); !left.empty())
    actor.expect(left == "2", "a failed SORT keeps siblings", source);
}

void flushall_is_atomic(Actor& actor) {
  CommandWords fill{"mset"};
  CommandWords count{"exists"};
  for (int i = 0; i < 6; ++i) fill.insert(fill.end(), {count.emplace_back(actor.name("flushed")), "v"});
  Client& client = actor.connect();
  const Actor::Future& filled = actor.send(client, {fill});
  const Actor::Future& flushed = actor.send(client, {{"flushall"}});
  const Actor::Future& left = actor.send(client, {count});
  for (Client& witness = actor.connect(); !left; actor.sleep(1)) {
    const SimulatedReply seen = actor.call(witness, count);
    if (!seen.failed())
      actor.expect(seen.bytes == ":0\r\n" || seen.bytes == ":6\r\n", "FLUSHALL is atomic", seen.bytes);
  }
  if (!filled->failed() && !flushed->failed() && !left->failed())
    actor.expect(left->bytes == ":0\r\n", "FLUSHALL follows the earlier writes of its pipeline", left->bytes);
}

// A pool writes on one connection, and flushes on another connection to the same node.
void flushall_follows_weak_writes(Actor& actor) {
  const std::string key = actor.name("weak");
  Client& writer = actor.connect();
  Client& flusher = actor.connect(writer.node);
  delay_spreading(actor, writer.node);
  if (actor.call(writer, {"set", key, "v"}, kLocal).failed() || actor.call(flusher, {"flushall"}).failed()) return;
  const SimulatedReply left = actor.call(writer, {"exists", key});
  if (!left.failed())
    actor.expect(left.bytes == ":0\r\n", "FLUSHALL removes its node's weak writes", key + " at " + writer.node.name);
}

}  // namespace capstan::scenarios
