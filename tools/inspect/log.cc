// capstan-inspect log: each entry with its effects.
#include <fmt/format.h>

#include <ctime>
#include <map>

#include "base/database_map.h"
#include "lmdb-store/keyspace/stored_key.h"
#include "quorum/model/element_value.h"
#include "quorum/model/splice_list.h"
#include "server/replication/raft/raft_journal.h"
#include "server/replication/replication_log.h"
#include "tools/inspect/log_entry.h"

namespace capstan::inspect {
namespace {

using lmdb_store::quote_bytes;

std::string time_text(int64_t unix_ms) {
  const time_t seconds = unix_ms / 1000;
  tm parts{};
  char text[64] = "";
  if (::gmtime_r(&seconds, &parts) != nullptr) std::strftime(text, sizeof text, "%FT%T", &parts);
  return fmt::format("{}.{:03}Z", text, unix_ms % 1000);
}

std::string expiry_text(int64_t at_ms) { return at_ms == kNeverExpires ? "never" : time_text(at_ms); }

std::string value_text(const ElementEffect& effect) {
  std::string text;
  if (effect.action == ElementEffect::Action::kAdd) {
    effect.addend.append_to(text);
  } else if (effect.kind == ElementKind::kTtl) {
    text = expiry_text(time_in(effect.value));
  } else if (effect.kind == ElementKind::kScore) {
    number_in(effect.kind, effect.value).value_or(Number()).append_to(text);
  } else {
    text = quote_bytes(effect.value);
  }
  return text;
}

std::string effect_text(const ElementEffect& effect) {
  constexpr std::string_view kActions[] = {"set",       "remove", "increment",        "overwrite", "change bits of",
                                           "overwrite", "update", "change the TTL of"};
  std::string text =
      fmt::format("{} {}", kActions[static_cast<size_t>(effect.action)], kind_traits(effect.kind).element);
  if (has_id(effect.kind)) text += ' ' + quote_bytes(effect.id);
  if (effect.splices()) {
    for_each_splice(effect, [&](uint64_t offset, std::string_view bytes) {
      text += fmt::format(" at {} {}", offset, quote_bytes(bytes));
    });
    return text;
  }
  const bool has_value = effect.action != ElementEffect::Action::kRemove &&
                         effect.action != ElementEffect::Action::kExpire && effect.kind != ElementKind::kMember;
  if (has_value) text += ' ' + value_text(effect);
  return effect.deadline.is_default() ? text : text + " expires " + expiry_text(effect.deadline.at_ms);
}

void print_effects(const Record& record) {
  if (record.retires) fmt::print("  retire writer {:016x} at {}\n", record.retires->log.value, record.retires->number);
  for (const Database database : record.clears) fmt::print("  db {} flush\n", database);
  for (const KeyEffect& key : record.keys) {
    if (is_database_map(key.database, key.key)) {
      const auto map = key.elements.empty() ? std::nullopt : DatabaseMap::parse(key.elements[0].value);
      fmt::print("  swap: databases 0 to 15 are stored as {}\n", map.value_or(DatabaseMap()).list());
      continue;
    }
    const std::string prefix = fmt::format("  db {} {}", key.database, quote_bytes(key.key));
    if (key.elements.empty()) fmt::print("{} delete\n", prefix);
    for (const ElementEffect& effect : key.elements) {
      fmt::print("{} {}{}\n", prefix, key.remove && &effect == key.elements.data() ? "replace: " : "",
                 effect_text(effect));
    }
  }
}

Result<> print_log_entry(ShardId shard, const LogEntry& entry, bool replaces) {
  Decoder in(entry.record);
  const Result<Record> record = decode_record(LogId{LogId::kAgreedBit}, in);
  if (!record) return record.error();
  fmt::print("shard {} index {}", shard, entry.index);
  if (entry.term != 0) fmt::print(" term {}", entry.term);
  fmt::print(" {}{}\n", record->has_effect() ? time_text(record->hlc.ms()) : "no keys",
             replaces ? " (replaces the entries from this index on)" : "");
  if (!entry.configuration.empty()) {
    const auto members = consensus::Configuration::decode(entry.configuration);
    if (!members) return members.error();
    fmt::print("  {}\n", members_text(*members));
  }
  print_effects(*record);
  return {};
}

}  // namespace

std::optional<LogEntry> parse_log_entry(const lmdb_store::JournalEntry& entry, uint64_t last_index) {
  Decoder in(entry.payload);
  if (entry.type == kRecordEntry) return LogEntry{in.varint(), 0, {}, entry.payload};
  if (entry.type != kLogEntry && entry.type != kRepeatedEntry) return std::nullopt;
  const LogEntry parsed{in.varint(), in.varint(), in.bytes(), in.rest()};
  return entry.type == kRepeatedEntry && parsed.index <= last_index ? std::nullopt : std::optional(parsed);
}

std::string members_text(const consensus::Configuration& configuration) {
  std::string text;
  const auto list = [&text](std::string_view title, const std::vector<consensus::Member>& members) {
    if (!members.empty()) text += title;
    for (const consensus::Member& member : members) text += ' ' + member.node;
  };
  list("voters", configuration.voters());
  list(", outgoing voters", configuration.outgoing());
  list(", learners", configuration.learners());
  return text;
}

bool show_log(const Arguments& arguments) {
  std::map<ShardId, uint64_t> last_indexes;
  for (const ShardId shard : arguments.shards) last_indexes[shard] = 0;
  const Result<> read = read_journals(arguments.directory, [&](const lmdb_store::JournalEntry& stored) -> Result<> {
    const auto last = last_indexes.find(stored.shard);
    if (last == last_indexes.end()) return {};
    if (stored.type == kLogBase) {
      last->second = Decoder(stored.payload).varint();
      fmt::print("shard {} state transfer up to index {}\n", stored.shard, last->second);
    }
    const std::optional<LogEntry> entry = parse_log_entry(stored, last->second);
    if (!entry) return {};
    const bool replaces = std::exchange(last->second, entry->index) >= entry->index && entry->term != 0;
    return entry->index < arguments.from_index ? Result<>() : print_log_entry(stored.shard, *entry, replaces);
  });
  return read || report("journal", read.error());
}

}  // namespace capstan::inspect
