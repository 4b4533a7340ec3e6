#include "simulation/simulation_checks.h"

#include <algorithm>
#include <iterator>
#include <set>
#include <utility>

#include "quorum/testing/oracle/state.h"

namespace capstan {
namespace {

using consensus::Index;
using Operation = SimulationHistory::Operation;

// The replica whose state stands for the shard's.
struct Witness {
  Witness(const SimulatedCluster& cluster, ShardId shard)
      : keys(cluster.keys(shard)),
        keyspace(cluster.homes(shard)[0]->keyspace(shard)),
        member(*cluster.homes(shard)[0]->member(shard)) {}

  const ShardKeys& keys;
  lmdb_store::Keyspace& keyspace;
  const GroupMember& member;
  const std::string counter = keys.key(SimulationHistory::kCounter);
  const std::string pool = keys.key(SimulationHistory::kPool);
};

std::string show(const Operation& operation) { return describe_commands(operation.commands); }

// Of the reply to GET or INCR.
int64_t number_in(std::string_view reply) {
  if (reply == "$-1\r\n") return 0;
  if (reply[0] == '$') reply.remove_prefix(reply.find('\n'));
  return std::stoll(std::string(reply.substr(1)));
}

bool counts(const Operation& operation, const Witness& replica) {
  const std::string& key = operation.commands[0][1];
  return key == replica.counter || key == replica.pool;
}

// What replies say, in the log's order, and what is there in the end.
std::string check_replies(const std::vector<const Operation*>& order, const Witness& replica) {
  CommandModel model;
  for (const Operation* const operation : order) {
    if (counts(*operation, replica)) continue;
    for (size_t i = 0; i < operation->commands.size(); ++i) {
      const std::string& told = operation->replies[i];
      const std::string wanted = model.run(operation->commands[i], told);
      if (wanted == told) continue;
      return show(*operation) + " at " + std::to_string(operation->position) + " was answered " + told + ", not " +
             wanted;
    }
  }
  for (const std::string& name : CommandSource::keys()) {
    const std::string key = replica.keys.key(name);
    KeyState state;
    if (replica.keyspace.reader().state_of(0, key, state) != model.has(key)) {
      return key + (model.has(key) ? " is missing" : " is there");
    }
  }
  return {};
}

// Who began later does not stand earlier.
std::string check_times(const std::vector<const Operation*>& order) {
  std::vector<const Operation*> by_begin = order, by_end;
  std::copy_if(order.begin(), order.end(), std::back_inserter(by_end),
               [](const Operation* operation) { return operation->fate == Operation::Fate::kApplied; });
  std::sort(by_begin.begin(), by_begin.end(), [](auto* a, auto* b) { return a->begin < b->begin; });
  std::sort(by_end.begin(), by_end.end(), [](auto* a, auto* b) { return a->end < b->end; });
  Index reached = 0;
  const Operation* furthest = nullptr;
  auto ended = by_end.begin();
  for (const Operation* const operation : by_begin) {
    for (; ended != by_end.end() && (*ended)->end < operation->begin; ++ended) {
      if ((*ended)->position < reached) continue;
      reached = (*ended)->position;
      furthest = *ended;
    }
    // A write has an index of its own; a read stands behind the writes at its index.
    if (operation->position < reached || (operation->wrote && operation->position == reached && furthest != nullptr)) {
      return show(*operation) + " stands before " + show(*furthest) + ", which had ended before it began";
    }
  }
  return {};
}

std::string check_history(const SimulationHistory& history, const Witness& replica) {
  std::vector<const Operation*> order;
  for (const Operation& operation : history.operations) {
    const bool happened = history.has_committed(operation);
    if (std::ranges::any_of(operation.replaced, [&](const auto& each) { return history.has_committed(each); }))
      return "a command ran again after it had happened: " + show(operation);
    if (operation.fate == Operation::Fate::kApplied && operation.wrote && !happened) {
      return "an acknowledged command is not in the log: " + show(operation) + " at " +
             std::to_string(operation.position);
    }
    if (operation.fate == Operation::Fate::kRefused && happened)
      return "a refused command happened: " + show(operation);
    if (happened || (operation.fate == Operation::Fate::kApplied && !operation.wrote)) order.push_back(&operation);
  }
  if (history.committed.size() != history.committed.rbegin()->first) return "not every committed record was seen";
  std::stable_sort(order.begin(), order.end(), [](const Operation* a, const Operation* b) {
    return std::pair(a->position, !a->wrote) < std::pair(b->position, !b->wrote);
  });
  const std::string wrong = check_replies(order, replica);
  return wrong.empty() ? check_times(order) : wrong;
}

std::string check_states(const SimulatedCluster& cluster, ShardId shard, const Witness& replica) {
  for (const auto& node : cluster.homes(shard)) {
    for (const std::string& name : CommandSource::keys()) {
      const std::string key = replica.keys.key(name);
      KeyState one, other;
      const bool here = replica.keyspace.reader().state_of(0, key, one);
      const bool there = node->keyspace(shard).reader().state_of(0, key, other);
      if (here != there || (here && !(one == other))) return "replicas differ in " + key + " at " + node->name;
    }
  }
  return {};
}

// "A record's context never falls below the previous one's."
std::string check_contexts(const SimulationHistory& history, const Witness& replica) {
  Record record;
  Clock before;
  RetiredWriters retired;
  for (const auto& [index, entry] : history.committed) {
    Decoder in(entry.record);
    CHECK(decode_record_head_into(replica.member.log(), in, record));
    retired.complete(record.context);
    if (record.retires) retired.add(*record.retires, index);
    if (!record.context.covers(before)) return "the context of record " + std::to_string(index) + " falls back";
    before = record.context;
  }
  return {};
}

// The counter never goes back, as clients see it.
std::string check_counts(const SimulationHistory& history, const Witness& replica) {
  std::vector<const Operation*> by_begin;
  for (const Operation& operation : history.operations) {
    const bool told = operation.commands[0][1] == replica.counter && operation.fate == Operation::Fate::kApplied;
    if (told) by_begin.push_back(&operation);
  }
  std::vector<const Operation*> by_end = by_begin;
  std::sort(by_begin.begin(), by_begin.end(), [](auto* a, auto* b) { return a->begin < b->begin; });
  std::sort(by_end.begin(), by_end.end(), [](auto* a, auto* b) { return a->end < b->end; });
  int64_t seen = 0;
  auto ended = by_end.begin();
  for (const Operation* const operation : by_begin) {
    for (; ended != by_end.end() && (*ended)->end < operation->begin; ++ended) {
      seen = std::max(seen, number_in((*ended)->replies[0]));
    }
    const int64_t now = number_in(operation->replies[0]);
    if (now < seen + (operation->commands[0][0] == "incr" ? 1 : 0)) {
      return show(*operation) + " was answered " + std::to_string(now) + " after " + std::to_string(seen) + " was seen";
    }
  }
  return {};
}

// What was added is taken by one client, or is there; but for what was lost with the power.
std::string check_pool(const SimulationHistory& history, const Witness& replica) {
  std::map<std::string, int> found;
  std::set<std::string> added;
  KeyState left;
  replica.keyspace.reader().state_of(0, replica.pool, left);
  for (const ElementState& element : left.elements()) ++found[element.id];
  for (const Operation& operation : history.operations) {
    if (operation.commands[0][1] != replica.pool || !history.has_committed(operation)) continue;
    if (operation.commands[0][0] == "sadd") {
      added.insert(operation.commands[0][2]);
      continue;
    }
    for (const std::string& member : array_elements(operation.replies[0])) ++found[member];
  }
  const auto origins = history.origins.find(replica.pool);
  for (const auto& [member, dot] : origins != history.origins.end() ? origins->second : std::map<std::string, Dot>()) {
    if (replica.member.writers().held().covers(dot)) added.insert(member);
  }
  for (const std::string& member : added) {
    if (found[member] != 1) return member + " was found " + std::to_string(found[member]) + " times";
  }
  return {};
}

// All that was written and committed, in an order that rule 1 admits.
State join_all(const SimulationHistory& history, const Witness& replica) {
  State state;
  const Clock& held = replica.member.writers().held();
  for (bool moved = true; moved;) {
    moved = false;
    const auto take = [&](const Dot& dot, std::string_view bytes) {
      Decoder in(bytes);
      const Result<Record> record = decode_record(dot.log, in);
      CHECK(record.ok() && record->dot == dot);
      if (!state.admits(*record)) return false;
      state.apply(*record);
      return moved = true;
    };
    for (auto at = history.committed.upper_bound(state.applied()[replica.member.log()]); at != history.committed.end();
         ++at) {
      if (!take({replica.member.log(), at->first}, at->second.record)) break;
    }
    for (const Dot& end : held) {
      for (Dot next{end.log, state.applied()[end.log] + 1}; next.number <= end.number; ++next.number) {
        if (!take(next, history.written.at(next).bytes)) break;
      }
    }
  }
  return state;
}

}  // namespace

std::string describe_commands(const std::vector<CommandWords>& commands) {
  std::string text;
  for (const CommandWords& words : commands) {
    for (size_t i = 0; i < std::min<size_t>(words.size(), 8); ++i) text += (i == 0 ? "" : " ") + words[i].substr(0, 40);
    if (words.size() > 8) text += " …";
    if (&words != &commands.back()) text += "; ";
  }
  return text;
}

// The order in which a replica joined does not matter.
std::string check_join(const SimulationHistory& history, const SimulatedCluster& cluster) {
  const Witness replica(cluster, history.shard);
  const State state = join_all(history, replica);
  std::vector<std::string> keys = {replica.counter, replica.pool};
  for (const auto& [key, elements] : history.origins) keys.push_back(key);
  for (const std::string& name : CommandSource::keys()) keys.push_back(replica.keys.key(name));
  for (const auto& node : cluster.homes(history.shard)) {
    if (node->keyspace(history.shard).meta().applied() != state.applied())
      return "not everything is joined at " + node->name;
    for (const std::string& key : keys) {
      KeyState here;
      const KeyState* const there = state.find(0, key);
      const bool exists = node->keyspace(history.shard).reader().state_of(0, key, here);
      if (exists != (there != nullptr) || (exists && !(here == *there)))
        return key + " is joined wrongly at " + node->name;
    }
  }
  return {};
}

std::string check_simulation(const SimulationHistory& history, const SimulatedCluster& cluster) {
  const Witness replica(cluster, history.shard);
  if (std::string wrong = check_history(history, replica); !wrong.empty()) return wrong;
  if (std::string wrong = check_contexts(history, replica); !wrong.empty()) return wrong;
  if (std::string wrong = check_states(cluster, history.shard, replica); !wrong.empty() || history.written.empty())
    return wrong;
  if (std::string wrong = check_counts(history, replica); !wrong.empty()) return wrong;
  if (std::string wrong = check_pool(history, replica); !wrong.empty()) return wrong;
  return check_join(history, cluster);
}

}  // namespace capstan
