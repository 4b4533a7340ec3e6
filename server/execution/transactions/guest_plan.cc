#include "server/execution/transactions/guest_plan.h"

#include <algorithm>

#include "server/shard/transactions/branch_commands.h"
#include "server/shard/transactions/exported_result.h"
#include "server/shard/transactions/key_copy.h"
#include "server/table/key_positions.h"
#include "server/table/run_command.h"

namespace capstan {

// A command that begins by reading a key names its destination last. Destinations between the two are overridden.
GuestPlan::GuestPlan(CommandPlanner& planner, const PlannedCommand& command, Database database, std::string& reply)
    : planner_(planner),
      rounds_(planner.rounds()),
      router_(planner.router()),
      command_(command),
      database_(database),
      reply_(reply) {
  size_t first = SIZE_MAX;
  size_t last = 0;
  for_each_key(*command.spec, command.words, [&](size_t i) {
    first = std::min(first, i);
    last = std::max(last, i);
  });
  const size_t overwritten = command.spec->key_use.find("OW");
  if (overwritten != std::string_view::npos && last != first) destination_ = overwritten == 0 ? first : last;
  last_source_ = destination_ == last ? first : last;
  // Only the source's own shard can remove it.
  shard_ = router_.shard_of(command.words[destination_ != 0 && !command.spec->is(kMovesKey) ? destination_ : first]);
}

bool GuestPlan::start() {
  reply_.clear();
  if (!peek(source_names(false)) || !choose_shard() || !send_large_guests()) return is_running_;
  const auto is_undecided = [](const auto& each) { return each.second.is_undecided; };
  if (!command_.spec->is(kReadsPatterns) && !exported_key() && std::ranges::none_of(sources_, is_undecided)) {
    planner_.expect(planner_.call(shard_, command_, guests()), reply_);
  } else if (run()) {
    decide_siblings();
  }
  return is_running_;
}

bool GuestPlan::accepts(const std::string& reply) {
  if (!reply.starts_with('-')) return true;
  reply_ = reply == kReplyOverLimit ? encode_error(kCopyTooLargeError) : reply;
  return false;
}

// ---- sources

std::set<std::string> GuestPlan::source_names(bool local) const {
  std::set<std::string> names;
  for_each_key(*command_.spec, command_.words, [&](size_t i) {
    if (i != destination_ && i <= last_source_ && (router_.shard_of(command_.words[i]) == shard_) == local)
      names.emplace(command_.words[i]);
  });
  return names;
}

bool GuestPlan::peek(const std::set<std::string>& names) {
  std::vector<Coordinator::Ticket> tickets;
  tickets.reserve(names.size());
  for (const std::string_view name : names)
    tickets.push_back(planner_.call(command_, CommandPlanner::peek_command(), {&name, 1}));
  if (!names.empty() && !flush()) return false;
  auto ticket = tickets.begin();
  for (const std::string& name : names) {
    const std::string& reply = rounds_.result(*ticket++).reply;
    if (!accepts(reply)) return false;
    sources_[name] = reply.starts_with(kLargePrefix)
                         ? Source{.elements = Decoder(std::string_view(reply).substr(1)).varint()}
                         : Source{.copy = reply.substr(1), .is_undecided = reply.starts_with(kUndecidedPrefix)};
  }
  size_t bytes = 0;
  for (const auto& each : sources_) bytes += each.second.copy.size();
  return bytes <= kMaxCopiedBytes || accepts(encode_error(kCopyTooLargeError));
}

bool GuestPlan::choose_shard() {
  const bool may_move = destination_ != 0 || (command_.spec->flags & kWrite) == 0;
  if (!may_move || std::ranges::all_of(sources_, [](const auto& each) { return each.second.elements == 0; }))
    return true;
  if (!peek(source_names(true))) return false;
  std::map<ShardId, uint64_t> elements;
  for (const auto& [name, source] : sources_) elements[router_.shard_of(name)] += source.elements;
  const uint64_t local = elements[shard_];
  const auto largest = std::ranges::max_element(elements, {}, [](const auto& each) { return each.second; });
  if (largest->second > local) shard_ = largest->first;
  std::erase_if(sources_, [this](const auto& each) { return router_.shard_of(each.first) == shard_; });
  return true;
}

bool GuestPlan::send_large_guests() {
  return std::ranges::all_of(sources_, [this](auto& each) {
    Source& source = each.second;
    return source.elements == 0 || std::exchange(source.was_sent, true) || read_pieces(each.first, source, false);
  });
}

// Each round reads one piece, and delivers the previous one. A piece that is refused aborts the branch.
bool GuestPlan::read_pieces(const std::string& name, Source& source, bool decides) {
  const std::string start(sizeof(uint64_t), '\0');
  std::string cursor = start;
  do {
    const std::string_view asked[] = {name, cursor};
    const Coordinator::Ticket ticket = planner_.call(command_, decides ? kCopyPiece : kPeekPiece, asked);
    if (!flush() || !accepts(rounds_.result(ticket).reply)) return false;
    const std::string_view reply = rounds_.result(ticket).reply;
    if (reply.size() <= start.size()) return accepts(encode_error(kMalformedCopyError));
    source.is_undecided |= reply.starts_with(kUndecidedPrefix);
    const std::string_view words[] = {kAddToGuest.name, name, cursor, reply.substr(1 + start.size())};
    if (!decides) planner_.call(shard_, {&kAddToGuest, words});
    cursor = reply.substr(1, start.size());
  } while (cursor != start);
  return true;
}

std::vector<GuestKey> GuestPlan::guests() const {
  std::vector<GuestKey> all;
  all.reserve(sources_.size());
  for (const auto& [name, source] : sources_)
    all.push_back({name, source.elements != 0 ? std::string(kLargePrefix) : source.copy});
  return all;
}

// Only a command that has succeeded decides them.
bool GuestPlan::decide_siblings() {
  for (auto& [name, source] : sources_) {
    const std::string_view key = name;
    if (source.is_undecided && source.elements == 0) planner_.call(command_, kCopyKey, {&key, 1});
    if (source.is_undecided && source.elements != 0 && !read_pieces(name, source, true)) return false;
  }
  return true;
}

// ---- the command

std::optional<ExportedKey> GuestPlan::exported_key() const {
  if (destination_ == 0 || router_.shard_of(command_.words[destination_]) == shard_) return std::nullopt;
  return ExportedKey{destination_, database_};
}

// SORT learns the names of further keys while it runs.
bool GuestPlan::run() {
  while (true) {
    const Coordinator::Ticket ticket = planner_.call(shard_, command_, guests(), exported_key());
    if (!flush()) return false;
    CallResult& result = rounds_.result(ticket);
    if (result.reply.empty()) {
      if (!peek({result.missing_keys.begin(), result.missing_keys.end()}) || !send_large_guests()) return false;
      continue;
    }
    if (exported_key()) return store_result(std::move(result.reply));
    reply_ = std::move(result.reply);
    return !reply_.starts_with('-');
  }
}

// Each round stores one part, and computes the next. A part that is refused fails the transaction, because the
// command may have removed its source.
bool GuestPlan::store_result(std::string part) {
  while (accepts(part)) {
    const std::optional<ExportedResult> result = ExportedResult::decode(part);
    const std::string_view words[] = {command_.words[destination_], part};
    const Coordinator::Ticket stored =
        planner_.call({.database = database_, .position = command_.position}, kStoreResult, words);
    std::optional<Coordinator::Ticket> next;
    if (result && !result->is_last()) next = planner_.call(shard_, command_, {}, exported_key());
    if (!flush()) return false;
    if (const std::string_view error = rounds_.result(stored).reply; !result || error.starts_with('-')) {
      rounds_.fail(result ? error.substr(1, error.size() - 3) : kMalformedCopyError);
      return is_running_ = false;
    }
    if (!next) {
      reply_ = result->reply;
      return true;
    }
    part = std::move(rounds_.result(*next).reply);
  }
  return false;
}

}  // namespace capstan
