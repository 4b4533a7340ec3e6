// What the nodes of a simulated shard write for themselves, at LOCAL, and what must hold of it: records into a few
// sets, whose join is compared with that of the plain model, and increments of a counter that clients read and
// increment at STRONG, of which all later ones see what one has seen; and members of a set that clients add to and
// empty at STRONG: each is taken once, or still there.
#include <algorithm>
#include <set>
#include <string_view>
#include <utility>

#include "base/check.h"
#include "resp/parser.h"
#include "server/group_simulator.h"

namespace capstan {

using consensus::Index;

namespace {

const std::string kCounter = "counter", kPool = "pool";
const std::vector<std::string> kSets = {"eventual-1", "eventual-2", "eventual-3"};

// Of the reply to GET or INCR.
int64_t number_in(std::string_view reply) {
  if (reply == "$-1\r\n") return 0;
  if (reply[0] == '$') reply.remove_prefix(reply.find('\n'));
  return std::stoll(std::string(reply.substr(1)));
}

}  // namespace

std::vector<CommandWords> GroupSimulator::count_words() {
  if (random_.chance(0.3)) return {{"sadd", kPool, "s" + std::to_string(history_.size())}};
  if (random_.chance(0.3)) return {{"smembers", kPool}, {"del", kPool}};
  return {{random_.chance(0.5) ? "incr" : "get", kCounter}};
}

bool GroupSimulator::counts(const Operation& operation) {
  const std::string& key = operation.commands[0][1];
  return key == kCounter || key == kPool;
}

void GroupSimulator::write_alone(Node& node) {
  if (!node.member || !node.member->whole()) return;
  if (random_.chance(0.5)) return record_alone(node);
  if (random_.chance(0.2)) run_alone(node, {"hincrby", "hash", "field", "1"});
  const std::string fresh = "m" + std::to_string(written_.size());
  const bool adds = random_.chance(0.5);
  const Dot dot = run_alone(node, adds ? std::vector<std::string_view>{"sadd", kPool, fresh}
                                       : std::vector<std::string_view>{"incr", kCounter});
  if (adds && dot.number != 0) pool_.emplace(fresh, dot);
}

void GroupSimulator::record_alone(Node& node) {
  effects_.reset();
  const std::string key = kSets[random_.below(kSets.size())];
  const std::string member = std::to_string(random_.below(8));
  if (random_.chance(0.1)) effects_.remove(0, key);
  const auto action = random_.chance(0.7) ? ElementEffect::Action::kPut : ElementEffect::Action::kRemove;
  effects_.element(0, key, {.action = action, .kind = ElementKind::kMember, .id = member});
  Record& record = effects_.record();
  record.dot = node.member->next_write();
  record.hlc = node.clock.next(wall_ms(node));
  record.context = node.keyspace->applied();
  write_alone(node, record);
}

// Number 0: there was no room.
Dot GroupSimulator::run_alone(Node& node, const std::vector<std::string_view>& args) {
  Record& record = begin_record(node, false);
  resp::OutputBuffer out;
  resp::Writer writer(out, resp::Protocol::kResp2);
  Call call{.spec = find_command(args[0]),
            .args = args,
            .database = 0,
            .now_ms = node.clock.time(wall_ms(node)),
            .evaluation = node.evaluation.get(),
            .writer = &writer,
            .state = nullptr};
  CHECK(call.spec->run(call) == Outcome::kDone && out.view()[0] == ':');
  return write_alone(node, record);
}

Dot GroupSimulator::write_alone(Node& node, const Record& record) {
  std::string bytes;
  Encoder out(bytes);
  encode_record(record, out);
  if (!node.member->write(record).ok()) return {};
  // The reply waits for that.
  CHECK(node.disk->journal().write().ok());
  CHECK(written_.emplace(record.dot, std::move(bytes)).second, "a dot names two records");
  ++statistics_.written;
  return record.dot;
}

// ---- what must hold

// After every turn, the first of a start too: only a rebuild stops a node from serving, and its state never goes back.
void GroupSimulator::check_serves(Node& node) {
  if (node.member->rebuilding()) node.served.reset();
  if (node.served) {
    CHECK(node.member->whole(), "a node serves weak commands without any other");
    CHECK(node.keyspace->applied().covers(*node.served), "a node serves all that it had applied");
  }
  if (node.member->whole()) node.served = node.keyspace->applied();
}

// Everything is joined everywhere, and nobody waits for what is lost.
bool GroupSimulator::writers_quiet() const {
  const Clock& applied = nodes_[0]->keyspace->applied();
  const auto ended = [this](const Dot& end) {
    if (end.log.agreed() || nodes_[0]->member->retired_writers().contains(end.log)) return true;
    return std::any_of(nodes_.begin(), nodes_.end(),
                       [&end](const auto& node) { return node->member->writers().identity().log == end.log; });
  };
  const Clock live = applied.without_retired();
  return std::all_of(live.begin(), live.end(), ended) &&
         std::all_of(nodes_.begin(), nodes_.end(), [&applied](const auto& node) {
           return node->keyspace->applied() == applied && applied.covers(node->member->writers().held());
         });
}

// The counter never goes back, as clients see it.
std::string GroupSimulator::check_counts() const {
  std::vector<const Operation*> by_begin;
  for (const Operation& operation : history_) {
    const bool told = operation.commands[0][1] == kCounter && operation.fate == Operation::Fate::kApplied;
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
    if (now < seen + (operation->wrote ? 1 : 0)) {
      return show(*operation) + " was answered " + std::to_string(now) + " after " + std::to_string(seen) + " was seen";
    }
  }
  return {};
}

// What was added is taken by one client, or is there; but for what was lost with the power.
std::string GroupSimulator::check_pool() const {
  std::map<std::string, int> found;
  std::set<std::string> added;
  KeyState left;
  nodes_[0]->keyspace->state_of(0, kPool, left);
  for (const ElementState& element : left.elements()) ++found[element.id];
  for (const Operation& operation : history_) {
    const auto there = operation.wrote ? committed_.find(operation.position) : committed_.end();
    const bool happened = there != committed_.end() && there->second == operation.entry;
    if (operation.commands[0][1] != kPool || !happened) continue;
    if (operation.commands[0][0] == "sadd") {
      added.insert(operation.commands[0][2]);
      continue;
    }
    const resp::Limits limits;
    resp::Parser parser(limits);
    resp::Arguments taken;
    CHECK(parser.next(operation.replies[0], taken).outcome == resp::Outcome::kCommand);
    for (const std::string_view member : taken) ++found[std::string(member)];
  }
  for (const auto& [member, dot] : pool_) {
    if (nodes_[0]->member->writers().held().covers(dot)) added.insert(member);
  }
  for (const std::string& member : added) {
    if (found[member] != 1) return member + " was found " + std::to_string(found[member]) + " times";
  }
  return {};
}

// All that was written and committed, in an order that rule 1 admits.
State GroupSimulator::join_all() const {
  State state;
  const Clock& held = nodes_[0]->member->writers().held();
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
    for (auto at = committed_.upper_bound(state.applied()[log_]); at != committed_.end(); ++at) {
      if (!take({log_, at->first}, at->second.record)) break;
    }
    for (const Dot& end : held) {
      for (Dot next{end.log, state.applied()[end.log] + 1}; next.number <= end.number; ++next.number) {
        if (!take(next, written_.at(next))) break;
      }
    }
  }
  return state;
}

// The order in which a replica joined does not matter.
std::string GroupSimulator::check_join() const {
  const State state = join_all();
  std::vector<std::string> keys = kSets;
  keys.insert(keys.end(), {kCounter, kPool, "hash"});
  keys.insert(keys.end(), CommandSource::keys().begin(), CommandSource::keys().end());
  for (const auto& node : nodes_) {
    if (node->keyspace->applied() != state.applied()) return "not everything is joined at " + node->name;
    for (const std::string& key : keys) {
      KeyState here;
      const KeyState* const there = state.find(0, key);
      const bool exists = node->keyspace->state_of(0, key, here);
      if (exists != (there != nullptr) || (exists && !(here == *there)))
        return key + " is joined wrongly at " + node->name;
    }
  }
  return {};
}

}  // namespace capstan
