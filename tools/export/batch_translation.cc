#include "tools/export/batch_translation.h"

#include <bit>

#include "formats/rdb/format.h"
#include "resp/number.h"
#include "tools/export/json_export.h"
#include "tools/export/list_export.h"
#include "tools/export/stream_export.h"

namespace capstan::tools {
namespace {

class BatchTranslator {
 public:
  BatchTranslator(ExportTarget& target, const SiblingChoice& siblings, ExportPosition& position,
                  UnsupportedContent& unsupported)
      : target_(target), siblings_(siblings), position_(position), unsupported_(unsupported) {}

  TargetWrites translate(const ChangeBatch& batch) {
    add_functions(batch.functions());
    if (batch.new_map()) add_swaps(*batch.new_map());
    for (database_ = 0; database_ < kUserDatabases; ++database_) add_database(batch.database(database_));
    return std::move(writes_);
  }

 private:
  // --- functions and databases

  // A function may have moved to another library, so all deletions come first.
  void add_functions(const ChangeBatch::Functions& functions) {
    if (features_.functions) {
      if (functions.flushed) writes_.functions.push_back({"FUNCTION", "FLUSH"});
      for (const auto& [name, source] : functions.sources)
        writes_.functions.push_back({"FUNCTION", "DELETE", std::string(name)});
    }
    for (const auto& [name, source] : functions.sources) {
      if (!source) continue;
      if (const std::string error = target_.check_library(*source); !error.empty()) {
        unsupported_.add("function library (" + error + ")", name);
      } else {
        writes_.functions.push_back({"FUNCTION", "LOAD", std::string(*source)});
      }
    }
  }

  void add_swaps(DatabaseMap wanted) {
    DatabaseMap& map = position_.databases;
    const bool has_no_keys = position_.copy.database == kFunctionDatabase ||
                             (position_.copy.database == 0 && position_.copy.scan == 0 && !position_.copy.inside_key);
    if (has_no_keys && !position_.is_fallback) map = wanted;
    if (map != wanted) out_.add({"UNLINK", kExportStateKey});  // the script writes it to database 0 again
    for (Database number = 0; map != wanted; ++number) {
      const Database other = map.selected(wanted.stored(number));
      if (other == number) continue;
      if (!features_.swaps || other >= features_.databases)
        throw NeedsNewCopy("the source has swapped databases, which the target or its user cannot do");
      out_.add({"SWAPDB", std::to_string(number), std::to_string(other)});
      map.swap(number, other);
    }
  }

  void add_database(const ChangeBatch::Keys& database) {
    if (database.keys.empty() && database.flushed.empty()) return;
    const Database number = position_.databases.selected(database_);
    const bool exists = number < features_.databases;
    if (exists) out_.add({"SELECT", std::to_string(number)});
    if (exists && !database.flushed.empty()) add_flush(database.flushed);
    for (const auto& [name, key] : database.keys) {
      // Two exports may form a loop, in which each repeats the other's flush.
      if (name == kExportStateKey && !key.changes.empty() && KeyDelta(key.changes).kind == ElementKind::kField)
        throw std::runtime_error("the source is the target of an unfinished export; end that with export --finish");
      if (!exists || name.starts_with(kExportKeyPrefix)) {
        if (key.changes.empty() || !key.changes.back().body.empty())
          unsupported_.add(exists ? "keys with a reserved name" : "keys in database " + std::to_string(number), name);
        continue;
      }
      if (!key.kept.empty()) add_kept_key(KeyDelta(key.kept));
      if (!key.changes.empty()) add_key(KeyDelta(key.changes));
      computed_.clear();
    }
  }

  void add_flush(const std::vector<SlotRange>& ranges) {
    std::string slots(kSlots, '0');
    for (const SlotRange range : ranges) slots.replace(range.first, range.size(), range.size(), '1');
    const bool is_whole = features_.flushes && !slots.contains('0');
    is_whole ? out_.add({"FLUSHDB", "ASYNC"}) : out_.add({"flush", slots});
  }

  // --- keys

  void add_key(KeyDelta delta) {
    if (delta.kind == ElementKind::kBloom || (delta.kind == ElementKind::kJson && !features_.json)) {
      unsupported_.add(delta.kind == ElementKind::kBloom ? "Bloom filters" : "JSON documents", delta.key);
      forget_expiry(delta.key);
      return out_.add({"delete", delta.key});
    }
    choose_values(delta);
    if (delta.kind == ElementKind::kString && !delta.elements.empty() && !delta.elements[0].siblings.empty()) {
      out_.add({"set", delta.key, delta.elements[0].siblings[0].bytes});
    } else if (delta.replaces) {
      out_.add({"delete", delta.key});
    } else if (delta.kind) {
      out_.add({"open", delta.key, kind_name(*delta.kind)});
    }
    if (delta.kind) add_content(delta);
    add_expiry(delta);
  }

  // The target may have expired fields by itself, so those with a TTL are written again.
  void add_kept_key(KeyDelta delta) {
    if (!delta.kind) return;
    if (delta.replaces) out_.add({"UNLINK", std::string(kExportIndexPrefix).append(delta.key)});
    if (delta.kind == ElementKind::kField) {
      const size_t lasting =
          std::erase_if(delta.elements, [](const auto& field) { return field.expire_at_ms == kNeverExpires; });
      if (lasting > 0) out_.add({"expect", delta.key, "hash"});
      add_hash(delta);
    } else {
      out_.add({"expect", delta.key, kind_name(*delta.kind)});
    }
    if (delta.kind == ElementKind::kPosition) index_list(delta, out_);
    if (delta.kind == ElementKind::kJson) index_document(delta, out_);
    if (delta.kind == ElementKind::kEntry) add_stream(delta, true);
    add_expiry(delta);
  }

  // The source may hold the time for an unfinished import. A real time in the range of release 0.4 would be mistaken
  // for a postponed one.
  int64_t real_time(int64_t time_ms) const {
    if (rdb::is_postponed_time(time_ms)) return rdb::time_held_in(time_ms);
    return position_.has_far_ttls && time_ms >= kFarStartMs && time_ms < kFarEndMs ? kFarEndMs : time_ms;
  }

  void add_expiry(const KeyDelta& delta) {
    const int64_t time_ms = real_time(delta.expire_at_ms);
    if (delta.expire_at_ms != kNeverExpires && time_ms < rdb::kPostponedEndMs) {
      position_.had_ttls = true;
      return out_.add({"expire", delta.key, std::to_string(slot_of(delta.key)), std::to_string(time_ms),
                       std::to_string(time_ms + rdb::kPostponementMs)});
    }
    forget_expiry(delta.key);
    if (delta.expire_at_ms != kNeverExpires) {
      out_.add({"PEXPIREAT", delta.key, std::to_string(time_ms)});
    } else if (!delta.replaces) {
      out_.add({"PERSIST", delta.key});
    }
  }

  void forget_expiry(std::string_view key) {
    if (position_.had_ttls) out_.add({"HDEL", std::string(kExportTtlsPrefix) + std::to_string(slot_of(key)), key});
  }

  // An element without a choice gets its newest value, and is noted in the target until it is written again.
  void choose_values(KeyDelta& delta) {
    std::vector<std::string_view> conflicts;
    for (backup::ElementImage& element : delta.elements) {
      if (element.siblings.size() > 1) {
        position_.rules = siblings_.fingerprint();
        std::optional<std::string> chosen = siblings_.choose(delta.key, element, target_.server());
        if (!chosen) conflicts.push_back(element.id);
        if (chosen) element.siblings[0].bytes = computed_.emplace_back(std::move(*chosen));
        element.siblings.resize(1);
      }
      if (!element.siblings.empty())
        require_size(delta.key, std::max(element.id.size(), element.siblings[0].bytes.size()));
    }
    if (delta.has_type_conflict && siblings_.policy_of(delta.key) == Policy::kManual) {
      position_.rules = siblings_.fingerprint();
      conflicts.emplace_back();
    }
    position_.had_conflicts |= !conflicts.empty();
    if (position_.had_conflicts) note_conflicts(delta, conflicts);
  }

  void note_conflicts(const KeyDelta& delta, Words conflicts) {
    const Policy policy = siblings_.policy_of(delta.key);
    if (policy != Policy::kManual && policy != Policy::kLua) return;
    const std::string key = std::string(kExportConflictsPrefix).append(delta.key);
    std::vector<std::string_view> written;
    for (const backup::ElementImage& element : delta.elements) written.push_back(element.id);
    delta.replaces ? out_.add({"UNLINK", key}) : out_.add_in_parts({"SREM", key}, written);
    out_.add_in_parts({"SADD", key}, conflicts);
  }

  void require_size(std::string_view key, uint64_t bytes) const {
    if (bytes <= features_.string_bytes) return;
    throw std::runtime_error("the key " + std::string(key.substr(0, 100)) + " has a value of " + std::to_string(bytes) +
                             " bytes; raise the target's proto-max-bulk-len");
  }

  // --- types

  void add_content(const KeyDelta& delta) {
    switch (*delta.kind) {
      case ElementKind::kString:
        return add_splices(delta);
      case ElementKind::kField:
        return add_hash(delta);
      case ElementKind::kMember:
        return add_unordered(delta, "SADD", "SREM");
      case ElementKind::kScore:
        return add_unordered(delta, "ZADD", "ZREM");
      case ElementKind::kPosition:
        return export_list(delta, out_);
      case ElementKind::kEntry:
        return add_stream(delta, false);
      case ElementKind::kJson:
        return export_json(delta, out_);
      case ElementKind::kTtl:
      case ElementKind::kBloom:
        return;
    }
  }

  void add_splices(const KeyDelta& delta) {
    for (const std::string_view splice : delta.splices) {
      Decoder in(splice);
      const uint64_t offset = in.varint();
      require_size(delta.key, offset + in.remaining());
      out_.add({"SETRANGE", delta.key, std::to_string(offset), in.rest()});
    }
    if (!delta.replaces) out_.add({"forget_count", delta.key});
  }

  void add_unordered(const KeyDelta& delta, std::string_view put, std::string_view remove) {
    std::vector<std::string_view> written;
    std::vector<std::string_view> removed;
    for (const backup::ElementImage& element : delta.elements) {
      if (element.siblings.empty()) {
        removed.push_back(element.id);
        continue;
      }
      const std::string_view value = element.siblings[0].bytes;
      if (element.kind == ElementKind::kScore)
        written.push_back(computed_.emplace_back(resp::format_double(std::bit_cast<double>(Decoder(value).u64()))));
      written.push_back(element.id);
      if (element.kind == ElementKind::kField) written.push_back(value);
    }
    out_.add_in_parts({put, delta.key}, written);
    out_.add_in_parts({remove, delta.key}, removed);
  }

  // HSET removes a field's TTL. The hash's index has the real times of the postponed ones.
  void add_hash(const KeyDelta& delta) {
    add_unordered(delta, "HSET", "HDEL");
    std::vector<std::string_view> postponed;
    std::vector<std::string_view> others;
    for (const backup::ElementImage& field : delta.elements) {
      const int64_t time_ms = real_time(field.expire_at_ms);
      const bool has_ttl = field.expire_at_ms != kNeverExpires;
      if (has_ttl && !features_.field_ttls) return unsupported_.add("TTLs of hash fields", delta.key);
      const bool postpones = has_ttl && time_ms < rdb::kPostponedEndMs;
      if (postpones) postponed.insert(postponed.end(), {field.id, computed_.emplace_back(std::to_string(time_ms))});
      if (!postpones && position_.had_field_ttls && !delta.replaces) others.push_back(field.id);
      if (!has_ttl) continue;
      const int64_t deadline_ms =
          postpones ? time_ms + rdb::kPostponementMs : std::min(time_ms, rdb::kMaxFieldDeadlineMs);
      out_.add({"HPEXPIREAT", delta.key, std::to_string(deadline_ms), "FIELDS", "1", field.id});
    }
    position_.had_field_ttls |= !postponed.empty();
    const std::string index = std::string(kExportIndexPrefix).append(delta.key);
    out_.add_in_parts({"HSET", index}, postponed);
    out_.add_in_parts({"HDEL", index}, others);
  }

  void add_stream(const KeyDelta& delta, bool is_kept) {
    const backup::SnapshotPosition& copy = position_.copy;
    const bool is_incomplete = (copy.inside_key && copy.database == database_ && copy.key == delta.key) ||
                               position_.bulk_writes.contains(std::string(delta.key));
    export_stream(delta, {features_, unsupported_, is_kept, is_incomplete}, out_);
  }

  ExportTarget& target_;
  const TargetFeatures& features_ = target_.features();
  const SiblingChoice& siblings_;
  ExportPosition& position_;
  UnsupportedContent& unsupported_;
  TargetWrites writes_;
  Operations& out_ = writes_.operations;
  Database database_ = 0;
  std::deque<std::string> computed_;  // values of the current key
};

}  // namespace

TargetWrites translate_batch(const ChangeBatch& batch, ExportTarget& target, const SiblingChoice& siblings,
                             ExportPosition& position, UnsupportedContent& unsupported) {
  return BatchTranslator(target, siblings, position, unsupported).translate(batch);
}

}  // namespace capstan::tools
