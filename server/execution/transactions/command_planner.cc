#include "server/execution/transactions/command_planner.h"

#include <algorithm>
#include <map>
#include <numeric>

#include "base/text.h"
#include "formats/protocol/error_table.h"
#include "resp/number.h"
#include "server/commands/data/common/scan_across_shards.h"
#include "server/commands/data/streams/stream_arguments.h"
#include "server/commands/data/strings/set_options.h"
#include "server/execution/transactions/guest_plan.h"
#include "server/shard/transactions/branch_commands.h"
#include "server/shard/transactions/key_copy.h"
#include "server/shard/transactions/transaction_mutant.h"
#include "server/table/key_positions.h"
#include "server/table/reply_limit.h"

namespace capstan {
namespace {

using WordList = std::vector<std::string_view>;

bool is_error_reply(std::string_view reply) { return reply.starts_with('-'); }

PlannedCommand with_words(PlannedCommand command, const CommandSpec& spec, Router::Words words) {
  command.spec = &spec;
  command.words = words;
  return command;
}

struct CopyTarget {
  Database database = 0;
  bool replaces = false;
};

// Returns nullopt if COPY refuses its options.
std::optional<CopyTarget> copy_target_of(const PlannedCommand& command) {
  CopyTarget target{.database = command.database};
  for (size_t i = 3; i < command.words.size(); ++i) {
    if (same_word(command.words[i], "replace")) {
      target.replaces = true;
      continue;
    }
    if (!same_word(command.words[i], "db") || i + 1 == command.words.size()) return std::nullopt;
    const int64_t number = resp::parse_integer(command.words[++i]).value_or(-1);
    if (number < 0 || number >= kUserDatabases) return std::nullopt;
    target.database = static_cast<Database>(number);
  }
  return target;
}

// The reply of XREAD for one stream is a null, or an array or map with one entry.
std::string join_stream_replies(std::span<const std::string> replies) {
  const std::string* header = nullptr;
  std::string entries;
  size_t streams = 0;
  for (const std::string& reply : replies) {
    if (is_error_reply(reply)) return reply;
    if (reply[1] != '1') continue;
    header = &reply;
    entries.append(reply, reply.find('\n') + 1);
    ++streams;
  }
  return header == nullptr ? replies[0] : header->front() + std::to_string(streams) + "\r\n" + entries;
}

// Sets `reply` to what JSON.MSET would reply. Returns false if the transaction has failed.
bool dry_run_json_mset(CommandPlanner& planner, const PlannedCommand& command, std::string& reply) {
  WordList words{"json.debug", "dryrun"};
  for (const std::string_view word : command.words.subspan(1)) words.push_back(word);
  planner.lock_keys(command);
  return planner.start(with_words(command, command_by_full_name("json.debug|dryrun"), words), reply) && planner.flush();
}

}  // namespace

// ---- calls and replies

Coordinator::Ticket CommandPlanner::call(ShardId shard, const PlannedCommand& command, std::vector<GuestKey> guests,
                                         std::optional<ExportedKey> exports) {
  OwnedArguments words = command.owner != nullptr ? command.owner->share(command.words) : OwnedArguments(command.words);
  return rounds_.add(shard, {command.spec, command.database, command.protocol, command.from_script, std::move(words),
                             std::move(guests), exports, command.position});
}

// Calls a command whose first argument is a key.
Coordinator::Ticket CommandPlanner::call(const PlannedCommand& within, const CommandSpec& spec,
                                         Router::Words arguments) {
  WordList words{spec.name};
  words.insert(words.end(), arguments.begin(), arguments.end());
  return call(router_.shard_of(arguments[0]), with_words(within, spec, words));
}

const CommandSpec& CommandPlanner::peek_command() {
  return is_mutant(TransactionMutant::kCopyDecidesSiblings) ? kCopyKey : kPeekKey;
}

void CommandPlanner::lock_keys(const PlannedCommand& command) {
  if (command.spec->scope == Scope::kConnection) return;
  std::map<ShardId, WordList> keys;
  for_each_key(*command.spec, command.words,
               [&](size_t i) { keys[router_.shard_of(command.words[i])].push_back(command.words[i]); });
  for (const auto& each : keys)
    call(command, (command.spec->flags & kWrite) != 0 ? kLockKeys : kShareKeys, each.second);
}

bool CommandPlanner::flush(bool last) {
  return rounds_.run_round(last) &&
         std::ranges::all_of(std::exchange(pending_, {}), [this](Pending& pending) { return finish(pending); });
}

// A write that fails on some of its shards must not take effect on the others.
bool CommandPlanner::finish(Pending& pending) {
  if (!pending.gather) {
    *pending.reply = std::move(rounds_.result(pending.tickets[0]).reply);
    return true;
  }
  bool any_succeeded = false;
  for (uint32_t i = 0; i < pending.tickets.size(); ++i) {
    const CallResult& result = rounds_.result(pending.tickets[i]);
    any_succeeded |= !is_error_reply(result.reply);
    pending.gather->add(i, result.reply, result.weight);
  }
  resp::OutputBuffer out;
  pending.gather->write(out);
  *pending.reply = out.view();
  const bool torn = pending.writes && any_succeeded && is_error_reply(out.view());
  if (torn) rounds_.fail(out.view().substr(1, out.size() - 3));
  return !torn;
}

// ---- plans

bool CommandPlanner::start(const PlannedCommand& command, std::string& reply) {
  const CommandSpec& spec = *command.spec;
  const std::optional<ShardId> only =
      spec.scope == Scope::kConnection ? home_ : router_.only_shard(spec, command.words, home_);
  if (only) {
    expect(call(*only, command), reply);
    return true;
  }
  if (ScanAcrossShards::applies_to(spec)) return scan(command, reply);
  if (spec.scope != Scope::kShard) return start_split(command, reply);
  if (spec.is(kSetsPairs)) return start_set_pairs(command, reply);
  if (spec.is(kPopsFirstKey)) return start_pop(command, reply);
  if (spec.is(kMovesKey)) return start_rename(command, reply);
  if (spec.is(kCopiesKey)) return start_copy(command, reply);
  if (spec.is(kMovesElement)) return start_move(command, reply);
  return spec.keys.streams != 0 ? read_streams(command, reply)
                                : GuestPlan(*this, command, command.database, reply).start();
}

void CommandPlanner::narrow(const PlannedCommand& command, std::vector<Part>& parts) const {
  if (command.covered_slots == nullptr) return;
  router_.narrow(*command.spec, parts, [&](ShardId shard) {
    const Slot first = router_.table().slots_of(shard).first;
    return std::ranges::any_of(*command.covered_slots, [first](SlotRange range) { return range.contains(first); });
  });
}

bool CommandPlanner::scan(const PlannedCommand& command, std::string& reply) {
  ScanAcrossShards state(command.words);
  for (bool goes_on = true; goes_on;) {
    const WordList words = state.next_words();
    std::vector<Part> parts = router_.route(*command.spec, words, Router::Reach::kOneShard).value().parts;
    narrow(command, parts);
    if (parts.empty()) {
      state.finish();
      break;
    }
    const Coordinator::Ticket ticket = call(parts[0].shard, with_words(command, *command.spec, words));
    if (!flush()) return false;
    goes_on = state.add(router_.table().slots_of(ticket.shard), rounds_.result(ticket).reply);
  }
  reply = state.reply();
  return true;
}

bool CommandPlanner::start_split(const PlannedCommand& command, std::string& reply) {
  const CommandSpec& spec = *command.spec;
  Result<Router::Route> route = router_.route(spec, command.words, Router::Reach::kOneShard);
  if (!route) {
    reply = encode_error(route.error().message);
    return true;
  }
  narrow(command, route->parts);
  if (route->parts.empty()) {
    resp::OutputBuffer out;
    Router::reply_without_shards(spec, resp::Writer(out, command.protocol));
    reply = out.view();
    return true;
  }
  Pending pending{{}, router_.gather_for(spec, route->parts, mix64(++random_, 0)), &reply, (spec.flags & kWrite) != 0};
  for (const Part& part : route->parts)
    pending.tickets.push_back(call(part.shard, with_words(command, spec, part.arguments)));
  pending_.push_back(std::move(pending));
  return true;
}

// Each shard runs the command on its own pairs. If the condition fails at one, then only that shard does, for the
// reply. JSON.MSET has triples, and runs only if none of them would fail.
bool CommandPlanner::start_set_pairs(const PlannedCommand& command, std::string& reply) {
  const bool is_counted = command.spec->keys.numkeys != 0;
  const auto step = static_cast<size_t>(command.spec->keys.step);
  if (!is_counted && (command.words.size() - 1) % step != 0) {
    expect(call(home_, command), reply);  // for its error
    return true;
  }
  KeysByShard parts;
  size_t end = 0;
  for_each_key(*command.spec, command.words, [&](size_t i) {
    parts[router_.shard_of(command.words[i])].push_back(i);
    end = i + step;
  });
  const Router::Words options = command.words.subspan(end);
  const SetOptions::Condition condition =
      is_counted ? parse_msetex_options(options).value_or(SetOptions()).condition : SetOptions::Condition::kMissing;
  if (command.spec->elements == ElementKind::kJson) {
    if (!dry_run_json_mset(*this, command, reply)) return false;
    if (is_error_reply(reply)) return true;
  } else if (condition != SetOptions::Condition::kNone) {
    if (!narrow_to_failing_part(command, condition == SetOptions::Condition::kExists, parts, reply)) return false;
    if (parts.empty()) return true;
  }
  Pending pending{{}, std::make_unique<Gather>(Join::kFirstShard, parts.size(), 0), &reply, true};
  for (const auto& [shard, keys] : parts) {
    const std::string count = std::to_string(keys.size());
    WordList words{command.words[0]};
    if (is_counted) words.push_back(count);
    for (const size_t i : keys) words.insert(words.end(), &command.words[i], &command.words[i] + step);
    words.insert(words.end(), options.begin(), options.end());
    pending.tickets.push_back(call(shard, with_words(command, *command.spec, words)));
  }
  pending_.push_back(std::move(pending));
  return true;
}

// Leaves all parts if all their keys exist, or none does, as required. After an error it leaves none, and sets `reply`.
bool CommandPlanner::narrow_to_failing_part(const PlannedCommand& command, bool must_exist, KeysByShard& parts,
                                            std::string& reply) {
  std::vector<Coordinator::Ticket> counts;
  lock_keys(command);
  for (const auto& part : parts) {
    WordList probe{kProbeName};
    for (const size_t i : part.second) probe.push_back(command.words[i]);
    counts.push_back(call(part.first, with_words(command, command_by_full_name("exists"), probe)));
  }
  if (!flush()) return false;
  for (const Coordinator::Ticket& ticket : counts) {
    const std::string& count = rounds_.result(ticket).reply;
    if (count == ":" + std::to_string(must_exist ? parts[ticket.shard].size() : 0) + "\r\n") continue;
    if (is_error_reply(count)) reply = count;
    std::erase_if(parts, [&](const auto& part) { return part.first != ticket.shard || is_error_reply(count); });
    break;
  }
  return true;
}

// The command runs at the shard of the first key that exists. Keys of other shards are missing there.
bool CommandPlanner::start_pop(const PlannedCommand& command, std::string& reply) {
  std::vector<Coordinator::Ticket> digests;
  lock_keys(command);
  for_each_key(*command.spec, command.words,
               [&](size_t i) { digests.push_back(call(command, kReadDigest, command.words.subspan(i, 1))); });
  if (!flush()) return false;
  const auto exists = [this](const Coordinator::Ticket& ticket) {
    return digest_in(rounds_.result(ticket).reply) != 0;
  };
  const auto first = std::ranges::find_if(digests, exists);
  expect(call(first != digests.end() ? first->shard : home_, command), reply);
  return true;
}

// Copying a key decides its siblings, which a refused command must not do. A digest decides nothing. Returns nullopt if
// the transaction has failed, and kOther for a damaged key.
std::optional<CommandPlanner::Presence> CommandPlanner::probe_keys(const PlannedCommand& command,
                                                                   Database destination) {
  PlannedCommand at_destination = command;
  at_destination.database = destination;
  call(at_destination, kLockKeys, command.words.subspan(2, 1));
  const Coordinator::Ticket from = call(command, kReadDigest, command.words.subspan(1, 1));
  const Coordinator::Ticket to = call(at_destination, kReadDigest, command.words.subspan(2, 1));
  if (!flush()) return std::nullopt;
  const std::string& source = rounds_.result(from).reply;
  const std::string& target = rounds_.result(to).reply;
  if (is_error_reply(source) || is_error_reply(target)) return Presence::kOther;
  if (digest_in(source) == 0) return Presence::kNoSource;
  return digest_in(target) != 0 ? Presence::kBoth : Presence::kOther;
}

bool CommandPlanner::start_rename(const PlannedCommand& command, std::string& reply) {
  call(command, kLockKeys, command.words.subspan(1, 1));
  const std::optional<Presence> presence = probe_keys(command, command.database);
  if (presence == Presence::kNoSource) {
    reply = encode_error("ERR no such key");
  } else if (presence == Presence::kBoth && command.spec->is(kKeepsDestination)) {
    reply = resp::kZero;
  } else {
    return presence && start_move(command, reply);
  }
  return true;
}

bool CommandPlanner::start_copy(const PlannedCommand& command, std::string& reply) {
  const std::optional<CopyTarget> target = copy_target_of(command);
  if (!target) {
    expect(call(home_, command), reply);  // for its error
    return true;
  }
  if (target->replaces) return GuestPlan(*this, command, target->database, reply).start();
  const std::optional<Presence> presence = probe_keys(command, target->database);
  if (presence != Presence::kBoth) return presence && GuestPlan(*this, command, target->database, reply).start();
  reply = resp::kZero;
  return true;
}

// Both shards run the command, each with enough of the other's key to come to the same result.
bool CommandPlanner::start_move(const PlannedCommand& command, std::string& reply) {
  const Router::Words words = command.words;
  const auto sample = [&](size_t key) { return call(command, kSampleKey, WordList{words[key], words.back()}); };
  const Coordinator::Ticket copies[] = {
      command.spec->is(kMovesKey) ? call(command, kTakeKey, words.subspan(1, 1)) : sample(1), sample(2)};
  if (!flush()) return false;
  std::vector<GuestKey> guests;
  for (const Coordinator::Ticket& ticket : copies) {
    const std::string& copy = rounds_.result(ticket).reply;
    if (copy.starts_with(kLargePrefix)) return GuestPlan(*this, command, command.database, reply).start();
    if (is_error_reply(copy)) {
      reply = copy == kReplyOverLimit ? encode_error(kCopyTooLargeError) : copy;
      return true;
    }
    guests.push_back({std::string(words[1 + guests.size()]), copy.substr(1)});
  }
  pending_.push_back(
      {{call(copies[0].shard, command, {std::move(guests[1])}), call(copies[1].shard, command, {std::move(guests[0])})},
       std::make_unique<Gather>(Join::kFirstShard, 2, 0),
       &reply,
       true});
  return true;
}

// ---- streams

// An error about one stream means that none delivers, so then only that stream is asked.
bool CommandPlanner::read_streams(const PlannedCommand& command, std::string& reply) {
  const StreamKeys keys = stream_keys(command.words);
  std::vector<size_t> positions(keys.count);
  std::iota(positions.begin(), positions.end(), keys.first);
  if (keys.group != 0) {
    const std::optional<size_t> failing = first_failing_stream(command, keys);
    if (!failing) return false;
    if (*failing != keys.count) positions = {keys.first + *failing};
  }
  std::vector<std::string> replies(positions.size());
  for (size_t i = 0; i < positions.size(); ++i) {
    const WordList words = with_keys(*command.spec, command.words, std::span(positions).subspan(i, 1));
    start(with_words(command, *command.spec, words), replies[i]);
  }
  if (!flush()) return false;
  reply = join_stream_replies(replies);
  return true;
}

// Returns keys.count if XREADGROUP can read all its streams, and nullopt if the transaction has failed.
std::optional<size_t> CommandPlanner::first_failing_stream(const PlannedCommand& command, const StreamKeys& keys) {
  const CommandSpec& list_pending = command_by_full_name("xpending");
  std::vector<Coordinator::Ticket> tickets;
  lock_keys(command);
  for (const std::string_view key : command.words.subspan(keys.first, keys.count)) {
    const WordList probe{kProbeName, key, command.words[keys.group], "-", "+", "0"};
    tickets.push_back(call(router_.shard_of(key), with_words(command, list_pending, probe)));
  }
  if (!flush()) return std::nullopt;
  for (size_t i = 0; i < keys.count; ++i) {
    const std::string_view id = command.words[keys.first + keys.count + i];
    if (is_error_reply(rounds_.result(tickets[i]).reply) || (id != ">" && !parse_stream_id(id))) return i;
  }
  return keys.count;
}

}  // namespace capstan
