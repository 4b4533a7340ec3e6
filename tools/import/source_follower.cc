#include "tools/import/source_follower.h"

#include <algorithm>

#include "base/clock.h"
#include "base/number_text.h"
#include "base/text.h"
#include "tools/connection/export_keys.h"
#include "tools/connection/printable.h"
#include "tools/import/json_replay.h"
#include "tools/import/rdb_loader.h"

namespace capstan::tools {
namespace {

using rdb::ImportState;

// A larger transaction of the source is applied in parts.
constexpr size_t kMaxTransactionBytes = 4 << 20;
constexpr size_t kGroupsBytes = 256 << 10;

bool is_named(std::string_view word, std::initializer_list<std::string_view> names) {
  return std::any_of(names.begin(), names.end(), [&](std::string_view name) { return same_word(word, name); });
}

std::vector<std::string_view> views_of(const Command& command) { return {command.begin(), command.end()}; }

bool swaps(const Command& command) { return same_word(command[0], "swapdb"); }

// Whether the result is independent of what the keys held.
bool overwrites(const Command& command) {
  return is_named(command[0], {"del", "unlink", "mset"}) ||
         (same_word(command[0], "set") && (command.size() == 3 || !same_word(command.back(), "keepttl")));
}

// An error about the command or its keys, unlike one about the state of the cluster.
bool is_refusal(const resp::Reply& reply) {
  return reply.is_error() &&
         ReplyError(reply.text)
             .is(ErrorKind::kInvalid, ErrorKind::kWrongType, ErrorKind::kKeyExists, ErrorKind::kUnsupported);
}

// A foreign Bloom filter is not imported, so its additions alone would make one with false negatives.
bool has_type_of(const std::string& name) { return !name.starts_with("bf."); }

}  // namespace

SourceFollower::SourceFollower(ImportTarget& target, ExpiryHold& hold, const FollowOptions& options)
    : target_(target), hold_(hold), options_(options), finder_(target.control()) {}

void SourceFollower::begin(RedisSource& source, uint64_t database) {
  table_ = target_.slot_table();
  source_ = &source;
  database_ = database;
  applied_offset_ = source.offset();
  in_transaction_ = splits_transaction_ = false;
  planned_.clear();
  planned_bytes_ = 0;
  groups_.clear();
  sent_.clear();
  stale_ = {};
  early_release_.reset();
  torn_ = false;
  unsupported_keys_.clear();
  target_.pipeline().on_reply([this](const resp::Reply& reply, uint64_t number) { return on_reply(reply, number); });
  target_.set_state(ImportState::kFollowing);
}

void SourceFollower::step() {
  constexpr int64_t kStateIntervalMs = 200;  // every change of the mark is a write to every shard
  target_.keep_alive();
  drain();
  source_->poll(applied_offset_, [this](Words command) { take(command); });
  drain();
  if (stale_.overflowed()) {
    if (!options_.merge) throw SnapshotNeeded("too many keys have to be copied again");
    throw std::runtime_error("too many keys have to be copied again");
  }
  if (in_transaction_) return;
  stale_.fetch(*source_);
  install_copies();
  if (!stale_.empty()) return;
  applied_offset_ = source_->offset();
  if (monotonic_ms() - last_stale_ms_ >= kStateIntervalMs) target_.set_state(ImportState::kFollowing);
}

bool SourceFollower::settle() try {
  if (!torn_) drain();
  return !torn_ && !splits_transaction_ && stale_.empty();
} catch (const std::runtime_error&) {
  return false;
}

void SourceFollower::restore_ttls_early() {
  if (std::exchange(has_tried_early_release_, true)) return;
  catch_up();
  const std::optional<Json> time = target_.control().try_call({"TIME"});
  bool may_copy = false;
  ask_source([&] { may_copy = source_->may_copy(); });
  if (!time || !may_copy) {
    return print_warning(
        "writes pause until all TTLs are restored, because the target's user may not run TIME, or the "
        "source's user may not copy keys");
  }
  const auto part = [&](size_t index) { return std::stoll(time->at(index).get<std::string>()); };
  hold_.lose_field_order();
  early_release_.emplace(target_.pipeline(), hold_, part(0) * 1000 + part(1) / 1000).run([this] { catch_up(); });
}

void SourceFollower::restore_ttls() {
  if (early_release_) return early_release_->finish();
  hold_.release(target_.pipeline());
}

// The time limit lets the cut-over proceed even if the source writes faster than the target.
void SourceFollower::catch_up() {
  const int64_t end_ms = monotonic_ms() + 1000;
  target_.keep_alive();
  for (const int64_t offset = source_status().offset; source_->offset() < offset && monotonic_ms() < end_ms;) step();
}

void SourceFollower::ask_source(const std::function<void()>& request) try {
  request();
} catch (const ConnectionError&) {
  const int64_t end_ms = monotonic_ms() + 30'000;  // in case only new connections fail
  for (int64_t offset = -1; offset != source_->offset() && !source_->is_broken() && monotonic_ms() < end_ms; step())
    offset = source_->offset();
  throw;
}

SourceStatus SourceFollower::source_status() {
  SourceStatus status;
  ask_source([&] { status = source_->status(); });
  return status;
}

void SourceFollower::take(Words command) {
  const std::string_view name = command[0];
  // An export writes this key first, in the transaction that flushes its target.
  if (command.size() > 1 && command[1] == kExportStateKey && same_word(name, "hset"))
    throw std::runtime_error("an export has begun to overwrite the source");
  if (is_named(name, {"multi", "exec"})) {
    in_transaction_ = same_word(name, "multi");
  } else if (same_word(name, "select")) {
    database_ = static_cast<uint64_t>(parse_integer(command.back()).value_or(-1));
  } else if (same_word(name, "ping")) {
    idle_ping_offset_ = source_->offset();
  } else if (!is_named(name, {"replconf", "publish", "spublish"})) {
    ++commands_;
    if (!is_named(name, {"del", "unlink", "hdel"})) {  // expiry deletes
      last_write_ms_ = monotonic_ms();
      idle_ping_offset_ = 0;
    }
    for (const std::string_view word : command) planned_bytes_ += word.size() + sizeof(std::string);
    plan(Command(command.begin(), command.end()));
  }
  if (in_transaction_ && planned_bytes_ < kMaxTransactionBytes) return;
  if (in_transaction_) target_.set_state(ImportState::kStale);
  apply_planned();
  splits_transaction_ = in_transaction_;
  if (!in_transaction_) install_copies();
}

// --- planning, which changes nothing on the target

void SourceFollower::plan(Command command) {
  if (is_named(command[0], {"eval", "evalsha"})) source_keys_.mark_incomplete();
  // Valkey's COPY leaves out fields that have expired and are not yet deleted, and the stream does not say which.
  const bool may_omit_fields = options_.is_from_valkey && hold_.holds_fields() && same_word(command[0], "copy");
  Translation translation = translate(std::move(command), hold_);
  if (may_omit_fields) translation.copy_reason = kHeldFieldTtls;
  for (Command& part : translation.commands) {
    Write write{database_, std::move(part)};
    write.keys = finder_.find(write.command, database_, *source_);
    if (write.keys.written.empty()) {
      plan_keyless(std::move(write));
    } else if (is_named(write.command[0], {"del", "unlink", "mset"}) && !shard_of(write.keys)) {
      plan_each_key(write);
    } else {
      plan_keyed(std::move(write), translation.copy_reason);
    }
  }
}

void SourceFollower::plan_each_key(const Write& write) {
  const bool has_values = same_word(write.command[0], "mset");
  for (size_t i = 0; i < write.keys.written.size(); ++i) {
    const KeyName& key = write.keys.written[i];
    Write part{write.database, {write.command[0], key.name}, {.written = {key}}};
    if (has_values) part.command.push_back(write.command.at(2 * i + 2));
    plan_keyed(std::move(part), {});
  }
}

void SourceFollower::plan_keyless(Write write) {
  const std::string& name = write.command[0];
  const bool flushes = is_named(name, {"flushall", "flushdb"});
  const bool moves_keys = is_named(name, {"swapdb", "trimslots", "cluster", "sflush"});
  if ((flushes || moves_keys) && options_.merge)
    throw std::runtime_error("the source ran " + name + ", which would affect the target's other keys");
  if (moves_keys && !can_swap(write.command)) throw SnapshotNeeded("the source ran " + name);
  if (!flushes && !moves_keys && !is_named(name, {"function", "script", "eval", "evalsha"}))
    return report("the command " + name, {});
  if (write.database >= kUserDatabases && same_word(name, "flushdb")) return;
  if (write.database >= kUserDatabases) write.database = 0;
  if (flushes || moves_keys) unsupported_keys_.clear();
  if (options_.merge && same_word(name, "function") && write.command.size() > 1 &&
      (same_word(write.command[1], "flush") || same_word(write.command.back(), "flush")))
    throw std::runtime_error("the source flushed its functions, which would affect the target's others");
  if (write.command.size() == 3 && same_word(name, "function") && same_word(write.command[1], "load"))
    write.command.insert(write.command.begin() + 2, "REPLACE");
  planned_.push_back(std::move(write));
}

bool SourceFollower::can_swap(const Command& command) const {
  const auto is_low = [](const std::string& word) {
    return parse_integer(word).value_or(kUserDatabases) < kUserDatabases;
  };
  return swaps(command) && std::all_of(command.begin() + 1, command.end(), is_low);
}

void SourceFollower::plan_keyed(Write write, std::string_view copy_reason) {
  const std::string name = lower(write.command[0]);
  CommandKeys& keys = write.keys;
  const auto is_high = [](const KeyName& key) { return key.database >= kUserDatabases; };
  const auto high = std::find_if(keys.written.begin(), keys.written.end(), is_high);
  if (high != keys.written.end()) report(rdb::kHighDatabases, high->name);
  if (std::erase_if(keys.written, is_high) > 0 || write.database >= kUserDatabases) {
    write.copy_reason = "other database";
  } else if (!finder_.target_has(name) || !has_type_of(name)) {
    if (is_known_unsupported(write)) return;
    write.copy_reason = "missing command";
  } else if (name.starts_with("json.") && !is_replayable_json(write.command, options_.is_from_valkey)) {
    write.copy_reason = kResultMayDiffer;
  } else if (!copy_reason.empty()) {
    write.copy_reason = copy_reason;
  } else if (!target_.limits().admit(views_of(write.command))) {
    write.copy_reason = "too large";
  } else if (!shard_of(keys) || (keys.reads_patterns && table_.size() > 1)) {
    write.copy_reason = "several shards";
  }
  for (const KeyName& key : keys.written) unsupported_keys_.erase(key);
  if (options_.merge) exclude_target_values(write);
  if (!keys.written.empty()) planned_.push_back(std::move(write));
}

// The target may have a value where the source had none. The write must not see it: a key that it writes is deleted
// first, in the same transaction. A key that it only reads has to stay, so the result is copied.
void SourceFollower::exclude_target_values(Write& write) {
  const CommandKeys& keys = write.keys;
  const auto is_absent = [this](const KeyName& key) { return !source_keys_.contains(key.database, key.name); };
  const auto is_absent_input = [&](const KeyName& key) {
    return is_absent(key) && std::count(keys.written.begin(), keys.written.end(), key) == 0;
  };
  if (write.copy_reason.empty() &&
      (keys.reads_patterns || std::any_of(keys.read.begin(), keys.read.end(), is_absent_input)))
    write.copy_reason = "--merge";
  const bool needs_old_values = write.copy_reason.empty() && !overwrites(write.command);
  const bool deletes = is_named(write.command[0], {"del", "unlink"});
  for (const KeyName& key : keys.written) {
    if (needs_old_values && is_absent(key)) {
      if (source_keys_.complete()) {
        planned_.push_back({key.database, {"DEL", key.name}, {.written = {key}}});
      } else {
        write.copy_reason = "--merge";
      }
    }
    deletes ? source_keys_.remove(key.database, key.name) : source_keys_.add_written(key.database, key.name);
  }
}

bool SourceFollower::is_known_unsupported(const Write& write) {
  const auto found = unsupported_keys_.find(write.keys.written[0]);
  if (write.keys.written.size() > 1 || found == unsupported_keys_.end()) return false;
  report(found->second, found->first.name);
  return true;
}

void SourceFollower::report(std::string_view what, std::optional<std::string_view> key) {
  unsupported_.add(what, key);
  if (options_.skip_unsupported) return;
  throw std::runtime_error("the target does not support " + std::string(what) +
                           (key ? ", in the key " + std::string(key->substr(0, 100)) : "") +
                           "; --skip-unsupported goes on without that");
}

// nullopt unless there are keys, all in one shard.
std::optional<ShardId> SourceFollower::shard_of(const CommandKeys& keys) const {
  if (keys.written.empty()) return std::nullopt;
  const ShardId shard = table_.shard_of(slot_of(keys.written[0].name));
  const auto is_there = [&](const KeyName& key) { return table_.shard_of(slot_of(key.name)) == shard; };
  if (std::all_of(keys.written.begin(), keys.written.end(), is_there) &&
      std::all_of(keys.read.begin(), keys.read.end(), is_there))
    return shard;
  return std::nullopt;
}

bool SourceFollower::touches_stale_key(const CommandKeys& keys) const {
  if (stale_.empty()) return false;
  const auto is_stale = [this](const KeyName& key) { return stale_.contains(key); };
  return keys.reads_patterns || std::any_of(keys.written.begin(), keys.written.end(), is_stale) ||
         std::any_of(keys.read.begin(), keys.read.end(), is_stale);
}

// --- writing

// A write without keys comes after all earlier ones and before all later.
void SourceFollower::apply_planned() {
  torn_ = true;
  for (Write& write : planned_) {
    if (!write.copy_reason.empty() || touches_stale_key(write.keys)) {
      leave_out(write, write.copy_reason);
    } else if (write.keys.written.empty()) {
      send_groups();
      target_.pipeline().drain();
      if (swaps(write.command) && (!stale_.empty() || early_release_))
        throw SnapshotNeeded("the source ran SWAPDB while keys were being copied or TTLs restored");
      send({{std::move(write)}});
    } else {
      Group& group = groups_[table_.shard_of(slot_of(write.keys.written[0].name))];
      group.atomic = true;
      group.writes.push_back(std::move(write));
    }
  }
  planned_.clear();
  grouped_bytes_ += std::exchange(planned_bytes_, 0);
  if (grouped_bytes_ >= kGroupsBytes) send_groups();
  torn_ = false;
}

// A shard has at most one transaction in flight. So no write takes effect after one that has failed, and the shard
// holds a prefix of the source's writes whenever the import ends.
void SourceFollower::send_groups() {
  if (!groups_.empty() && !sent_.empty()) target_.pipeline().drain();
  for (auto& [shard, group] : groups_) {
    if (group.atomic && group.writes.size() > 1) {
      send({with_selects(std::move(group.writes)), true});
      continue;
    }
    for (Write& write : group.writes) {
      Group single;
      single.writes.push_back(std::move(write));
      send(std::move(single));
    }
  }
  groups_.clear();
  grouped_bytes_ = 0;
}

// The result ends in the database in which it began, so the connection is there whether or not EXEC runs it.
std::vector<SourceFollower::Write> SourceFollower::with_selects(std::vector<Write> writes) {
  const uint64_t first = writes[0].database;
  std::vector<Write> all;
  const auto select = [&all](uint64_t database) {
    if (!all.empty() && all.back().database != database)
      all.push_back({database, {"SELECT", std::to_string(database)}});
  };
  for (Write& write : writes) {
    select(write.database);
    all.push_back(std::move(write));
  }
  select(first);
  return all;
}

// Only the last add() can read the group's last reply, and so remove it from sent_.
void SourceFollower::send(Group group) {
  WritePipeline& pipeline = target_.pipeline();
  pipeline.select(group.writes[0].database);
  const bool atomic = group.atomic;
  const uint64_t end = pipeline.commands() + group.writes.size() + (atomic ? 2 : 0);
  const std::vector<Write>& writes = sent_.emplace_back(Sent{std::move(group), end}).group.writes;
  if (!atomic) return pipeline.add(views_of(writes[0].command));
  pipeline.add({"MULTI"});
  for (const Write& write : writes) pipeline.add(views_of(write.command));
  pipeline.add({"EXEC"});
}

// Later commands were sent before a refusal arrived, and may have carried the wrong value into other keys.
bool SourceFollower::on_reply(const resp::Reply& reply, uint64_t number) {
  if (sent_.empty()) return false;
  Sent& sent = sent_.front();
  const std::vector<Write>& writes = sent.group.writes;
  const auto is_refused = [this](const Write& write, const resp::Reply& result) {
    if (!result.is_error()) return rdb::has_failed(lower(write.command[0]), result.bytes);
    if (!is_refusal(result))
      throw ReplyError(write.command[0] + " failed: " + std::string(result.text), kind_of_error(result.text));
    if (swaps(write.command)) throw SnapshotNeeded("the target refused SWAPDB (" + std::string(result.text) + ")");
    if (write.keys.written.empty()) report(write.command[0] + " (" + std::string(result.text) + ")", {});
    return true;
  };
  sent.refused |= is_refused(writes[0], reply);
  if (number + 1 < sent.end) return true;
  const std::vector<resp::Reply> results =
      sent.group.atomic && !sent.refused ? resp::array_items(reply) : std::vector<resp::Reply>();
  for (size_t i = 0; i < writes.size(); ++i) {
    const bool refused = sent.refused || (i < results.size() && is_refused(writes[i], results[i]));
    if (refused) {
      const bool is_late = early_release_ && (touches_stale_key(writes[i].keys) || !was_in_time(writes[i]));
      leave_out(writes[i], is_late ? "" : "refused");
    } else if (json_reply_needs_copy(lower(writes[i].command[0]), (i < results.size() ? results[i] : reply).bytes)) {
      leave_out(writes[i], kResultMayDiffer);
    } else if (touches_stale_key(writes[i].keys) || !was_in_time(writes[i])) {
      leave_out(writes[i], "");
    }
  }
  sent_.pop_front();
  return true;
}

// Whether the target has applied the write before a restored TTL could change its result.
bool SourceFollower::was_in_time(const Write& write) {
  if (!early_release_) return true;
  if (!overwrites(write.command)) {
    if (!early_release_->note_write(write.keys)) return false;
    if (hold_.holds_fields() || !is_named(write.command[0], {"pexpireat", "persist"})) return true;
  }
  for (const KeyName& key : write.keys.written) early_release_->note_replaced(key);
  return true;
}

void SourceFollower::leave_out(const Write& write, std::string_view reason) {
  if (write.keys.written.empty()) return;
  if (!reason.empty()) copied_.add(write.command[0] + " (" + std::string(reason) + ")", write.keys.written[0].name);
  stale_.add(write.keys.written);
  last_stale_ms_ = monotonic_ms();
  target_.set_state(ImportState::kStale);
}

void SourceFollower::drain() {
  torn_ = true;
  send_groups();
  target_.pipeline().drain();
  torn_ = false;
}

void SourceFollower::install_copies() {
  if (!stale_.has_copy_for(source_->offset())) return;
  drain();
  torn_ = true;
  while (stale_.has_copy_for(source_->offset())) install(stale_.take_copy());
  drain();
}

void SourceFollower::install(const KeyCopy& copy) {
  constexpr size_t kMaxUnsupportedKeys = 10'000;
  const rdb::Key key{.database = copy.key.database, .name = copy.key.name, .expire_at_ms = copy.expire_at_ms};
  RdbSurvey survey(target_.limits(), nullptr);
  bool readable = copy.payload.has_value();
  try {
    if (readable) rdb::read_payload(*copy.payload, target_.limits().string_bytes, key, survey);
  } catch (const rdb::FormatError& error) {
    readable = false;
    survey.unsupported.add(std::string("the value (") + error.what() + ")");
  }
  const bool has_valid_name = key.name.size() <= target_.limits().string_bytes;
  if (readable && !has_valid_name) survey.unsupported.add("a name that exceeds proto-max-bulk-len");
  for (const auto& [what, found] : survey.unsupported.kinds) {
    report(what, key.name);
    if (survey.shapes.empty() && has_valid_name && unsupported_keys_.size() < kMaxUnsupportedKeys)
      unsupported_keys_[copy.key] = what;
  }
  if (!has_valid_name) return;
  if (early_release_) early_release_->note_replaced(copy.key);
  target_.pipeline().select(key.database);
  // RESTORE replaces a document in one step, so the target's readers never miss it.
  if (!readable || !survey.shapes.contains(rdb::Shape::kJson)) target_.pipeline().add({"DEL", key.name});
  if (readable) load_payload(*copy.payload, key, target_.pipeline(), {.limits = target_.limits(), .hold = &hold_});
}

}  // namespace capstan::tools
