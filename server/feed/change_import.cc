#include "server/feed/change_import.h"

#include "base/hash.h"
#include "formats/feed/database_marks.h"
#include "formats/feed/part_marks.h"
#include "formats/feed/transfer_marks.h"
#include "lmdb-store/keyspace/read_ahead.h"
#include "lmdb-store/rows/row_key.h"
#include "quorum/model/element_value.h"
#include "quorum/model/resolve.h"
#include "quorum/model/splice_list.h"
#include "server/replication/transfer/rebuild_buckets.h"

namespace capstan::backup {
namespace {

class KeyImport {
 public:
  KeyImport(const Change& change, lmdb_store::Keyspace& keyspace, Effects& effects)
      : change_(change), keyspace_(keyspace), effects_(effects) {}

  void run() {
    if (change_.type == Change::Type::kSplice) return splice_string();
    if (change_.type == Change::Type::kReplace) effects_.remove(change_.database, change_.key);
    Decoder body(change_.body);
    for (ElementImage element; element.decode(body);) write(element);
    if (change_.type != Change::Type::kAddSibling) write_ttl();
  }

 private:
  using Action = ElementEffect::Action;

  void add(const ElementEffect& effect) { effects_.element(change_.database, change_.key, effect); }
  const ElementEffect* earlier(ElementKind kind) const {
    return effects_.find(change_.database, change_.key, kind, {});
  }

  // nullptr also if the record has removed the key.
  const lmdb_store::TableRow* stored_row() const {
    const KeyEffect* const effect = effects_.find(change_.database, change_.key);
    if ((effect != nullptr && effect->remove) || effects_.clears(change_.database)) return nullptr;
    return keyspace_.rows().find(change_.database, change_.key, hash64(change_.key), true).row;
  }

  // Values keep their timestamps. With a new one, a TTL that has passed would no longer count.
  void write(const ElementImage& element) {
    if (element.siblings.empty()) return add({.action = Action::kRemove, .kind = element.kind, .id = element.id});
    const ElementImage::Value& value = element.siblings[0];
    const bool adds_sibling = change_.type == Change::Type::kAddSibling;
    add({.kind = element.kind,
         .origin = value.always_loses && !adds_sibling ? Origin::kCounter : Origin::kUnmarked,
         .id = element.id,
         .value = value.bytes,
         .additive = value.always_loses,
         .stamp = value.timestamp,
         .has_over = adds_sibling,
         .deadline = {.at_ms = element.expire_at_ms}});
  }

  bool has_ttl() const {
    if (earlier(ElementKind::kTtl) != nullptr) return true;
    const lmdb_store::TableRow* const row = stored_row();
    if (row == nullptr) return false;
    const lmdb_store::KeyInfo info = keyspace_.reader().info(*row, 0);
    return !info.exists || info.expire_at_ms != kNeverExpires;
  }

  void write_ttl() {
    if (change_.expire_at_ms != kNeverExpires) {
      std::string time;
      append_time(change_.expire_at_ms, time);
      add({.kind = ElementKind::kTtl, .value = effects_.keep(time)});
    } else if (change_.type == Change::Type::kUpdate && has_ttl()) {
      add({.action = Action::kRemove, .kind = ElementKind::kTtl});
    }
  }

  // Where the target has no plain string, the snapshot or a later change brings the whole key.
  void splice_string() {
    Decoder body(change_.body);
    ElementEffect effect{.action = Action::kSplice, .anchor = effects_.record().dot, .offset = body.varint()};
    effect.value = body.rest();
    const ElementEffect* const before = earlier(ElementKind::kString);
    if (before != nullptr && before->action == Action::kRemove) return;
    if (before != nullptr && before->action == Action::kPut) return add(effect);
    const lmdb_store::TableRow* const row = stored_row();
    if (row == nullptr || lmdb_store::is_collection(row->payload())) return;
    if (lmdb_store::StringForm text; parse_string_form(row->payload(), text)) {
      effect.anchor = {keyspace_.logs().at(text.dot.log), text.dot.number};
      if (effects_.may_amend(change_.database, change_.key, effect)) return add(effect);
    }
    rewrite_string(before, effect);
  }

  // For a splice that the record cannot take as an amendment.
  void rewrite_string(const ElementEffect* first, const ElementEffect& second) {
    KeyState state;
    keyspace_.reader().state_of(change_.database, change_.key, state);
    const ElementState* const text = state.find(ElementKind::kString);
    if (text == nullptr) return;
    // A former primary may hold the value as a sum of weak increments or bit patches.
    const Sibling current = resolve(Policy::kLww, text->versions, ElementKind::kString).chosen;
    std::string value = current.value;
    if (first != nullptr)
      for_each_splice(*first, [&](uint64_t at, std::string_view bytes) { splice(value, at, bytes); });
    splice(value, second.offset, second.value);
    add({.value = effects_.keep(value), .stamp = current.hlc});
  }

  const Change& change_;
  lmdb_store::Keyspace& keyspace_;
  Effects& effects_;
};

constexpr size_t kErasedKeysPerRecord = 2048;

}  // namespace

lmdb_store::WantedRows plan_import(std::string_view changes, const lmdb_store::Keyspace& keyspace) {
  lmdb_store::WantedRows wanted;
  Decoder in(changes);
  for (Change change; !keyspace.rows().reads_at_once() && change.decode(in);) {
    if (keyspace.rows().needs_fetch(change.database, change.key, hash64(change.key)))
      wanted.push_back({false, change.database, std::string(change.key)});
  }
  return wanted;
}

lmdb_store::WantedRows plan_erasure(Database database, SlotRange slots, uint64_t position,
                                    lmdb_store::Keyspace& keyspace) {
  return read_ahead_scan(keyspace, database, std::max(position, lmdb_store::slot_position(slots.first)),
                         {.keys = kErasedKeysPerRecord});
}

void import_changes(std::string_view changes, lmdb_store::Keyspace& keyspace, Effects& effects) {
  Decoder in(changes);
  for (Change change; change.decode(in);) {
    if (change.type == Change::Type::kClear) {
      effects.clear(change.database);
      // Observers know a swap by the change of this key.
      if (change.database == kFunctionDatabase && !keyspace.slots().at(kFunctionDatabase, kDatabaseMapSlot).empty())
        effects.remove(kFunctionDatabase, kDatabaseMapKey);
    } else if (!change.is_note() && !is_part_mark(change) && !is_transfer_mark(change) && !is_database_mark(change)) {
      // Earlier tools pass marks on, which would mislead this feed's readers.
      KeyImport(change, keyspace, effects).run();
    }
  }
}

uint64_t erase_some_keys(Database database, SlotRange slots, uint64_t position, lmdb_store::Keyspace& keyspace,
                         Effects& effects) {
  position = std::max(position, lmdb_store::slot_position(slots.first));
  if (position >= lmdb_store::slot_position(slots.end)) return 0;
  std::vector<lmdb_store::ScannedKey> keys;
  uint64_t next = 0;
  keyspace.scanner().scan(database, position, kErasedKeysPerRecord, lmdb_store::kEverything, keys, next);
  for (const auto& key : keys) {
    if (slots.contains(slot_of(key.name))) effects.remove(database, effects.keep(key.name));
  }
  return next;
}

}  // namespace capstan::backup
