#include "server/feed/standby_store.h"

#include "resp/number.h"
#include "server/commands/data/dump/cut_over_notes.h"
#include "server/commands/data/dump/import_marks.h"
#include "server/feed/change_import.h"

namespace capstan::backup {
namespace {

constexpr std::string_view kStandbyStateKey = "state";

// Empty if the key is missing.
std::string applied_string(lmdb_store::Keyspace& keyspace, Database database, std::string_view key) {
  KeyState state;
  if (keyspace.slots().keys(database) == 0 || !keyspace.reader().state_of(database, key, state)) return {};
  const ElementState* const text = state.find(ElementKind::kString);
  return text != nullptr ? text->versions[0].value : std::string();
}

// A default message if the key is missing, and nullopt if it is damaged.
template <typename Message>
std::optional<Message> applied_message(lmdb_store::Keyspace& keyspace, Database database, std::string_view key) try {
  if (keyspace.lost().contains_key(database, key)) return std::nullopt;
  return from_bytes<Message>(applied_string(keyspace, database, key)).value_or(Message());
} catch (const lmdb_store::DamagedData&) {
  return std::nullopt;
}

}  // namespace

bool StandbyStore::load() {
  const KeyRef key(kStandbyDatabase, kStandbyStateKey);
  if (!evaluation_.strings().resident(key)) return false;
  state_ = from_bytes<StandbyState>(evaluation_.strings().get(key).value).value_or(StandbyState());
  stored_ = to_bytes(state_);
  was_installing_ = state_.copy.is_installing();
  return true;
}

void StandbyStore::save() {
  const std::string bytes = to_bytes(state_);
  if (bytes == stored_) return;
  Effects& effects = evaluation_.effects();
  if (bytes == to_bytes(StandbyState())) {
    effects.remove(kStandbyDatabase, kStandbyStateKey);
  } else {
    effects.element(kStandbyDatabase, kStandbyStateKey, {.value = effects.keep(bytes)});
  }
  if (state_.copy.is_installing() == was_installing_) return;
  if (was_installing_) {
    effects.remove(kStandbyDatabase, kInstallingKey);
  } else {
    effects.element(kStandbyDatabase, kInstallingKey, {.value = "1"});
  }
}

StandbyStatus StandbyStore::status(const TargetState& target) {
  return {target, state_, applied_weak_records(evaluation_.keyspace()),
          evaluation_.keyspace().slots().keys(kStagingDatabase)};
}

// --- staging

void StandbyStore::add_piece(PieceType type, std::string_view bytes) {
  Effects& effects = evaluation_.effects();
  const std::string piece = static_cast<char>(type) + std::string(bytes);
  effects.element(kStagingDatabase, effects.keep(std::to_string(state_.copy.pieces++)), {.value = effects.keep(piece)});
}

void StandbyStore::stage(const Erasure& erasure) {
  if (erasure.databases != 0) add_piece(PieceType::kErasure, to_bytes(erasure));
}

void StandbyStore::stage(std::span<const std::string_view> pieces) {
  for (const std::string_view& piece : pieces)
    add_piece(&piece == &pieces.back() ? PieceType::kLastChanges : PieceType::kMoreChanges, piece);
}

void StandbyStore::discard() {
  if (state_.copy.installed_pieces < state_.copy.pieces) evaluation_.effects().clear(kStagingDatabase);
  state_.copy = {};
}

// --- installing

std::string StandbyStore::take_piece() {
  const std::string_view name = evaluation_.keep(std::to_string(state_.copy.installed_pieces++));
  evaluation_.effects().remove(kStagingDatabase, name);
  return applied_string(evaluation_.keyspace(), kStagingDatabase, name);
}

void StandbyStore::install_some() {
  StagedCopy& copy = state_.copy;
  const std::string next =
      applied_string(evaluation_.keyspace(), kStagingDatabase, std::to_string(copy.installed_pieces));
  if (next.starts_with(static_cast<char>(PieceType::kErasure)))
    return erase_some(from_bytes<Erasure>(next.substr(1)).value());
  std::string changes;
  for (bool more = true; more;) {
    const std::string piece = take_piece();
    if (piece.empty()) {
      evaluation_.effects().clear(kStagingDatabase);
      copy.installed_pieces = copy.pieces;
      return copy.cursors.clear();
    }
    changes.append(piece, 1);
    more = piece[0] == static_cast<char>(PieceType::kMoreChanges);
  }
  evaluation_.keyspace().fetcher().fetch_now(plan_import(changes, evaluation_.keyspace()));
  import_changes(evaluation_.keep(changes), evaluation_.keyspace(), evaluation_.effects());
}

void StandbyStore::erase_some(const Erasure& erasure) {
  constexpr unsigned kDatabaseShift = 56;
  uint64_t& stored = state_.copy.erase_position;
  uint64_t position = stored & ((uint64_t{1} << kDatabaseShift) - 1);
  for (auto database = static_cast<Database>(stored >> kDatabaseShift); database < kDatabases; ++database) {
    if (!erasure.contains(database)) continue;
    position = erase_some_keys(database, erasure.slots, position, evaluation_.keyspace(), evaluation_.effects());
    stored = uint64_t{database} << kDatabaseShift | position;
    if (position != 0) return;
  }
  stored = 0;
  take_piece();
}

// --- the applied state

uint64_t applied_weak_records(const lmdb_store::Keyspace& keyspace) {
  uint64_t records = 0;
  for (const Dot& end : keyspace.meta().applied()) records += end.log.agreed() ? 0 : end.number;
  return records;
}

std::optional<FeedControl> applied_control(lmdb_store::Keyspace& keyspace) {
  return applied_message<FeedControl>(keyspace, kFeedDatabase, kControlKey);
}

StagedCopy::Phase applied_copy_phase(lmdb_store::Keyspace& keyspace) {
  return applied_message<StandbyState>(keyspace, kStandbyDatabase, kStandbyStateKey)
      .value_or(StandbyState())
      .copy.phase;
}

TargetState::Role applied_role(lmdb_store::Keyspace& keyspace) {
  return applied_control(keyspace).value_or(FeedControl()).target.role;
}

int64_t applied_last_backup_ms(lmdb_store::Keyspace& keyspace) try {
  const CutOverNotes notes = CutOverNotes::parse(applied_string(keyspace, kStandbyDatabase, kCutOverNotesKey));
  const auto note = notes.all().find(kLastBackupNote);
  return note == notes.all().end() ? 0 : resp::parse_integer(note->second).value_or(0);
} catch (const lmdb_store::DamagedData&) {
  return 0;
}

std::vector<rdb::UnfinishedImport> applied_imports(lmdb_store::Keyspace& keyspace, int64_t now_ms) try {
  if (!has_import_marks(keyspace)) return {};
  return stored_imports(applied_string(keyspace, kFeedDatabase, kImportMarksKey), now_ms);
} catch (const lmdb_store::DamagedData&) {
  return {{.source = "an unknown source"}};
}

bool applied_load(lmdb_store::Keyspace& keyspace) try {
  if (is_snapshot_loading(applied_string(keyspace, kFeedDatabase, kImportMarksKey))) return true;
  return applied_control(keyspace).value_or(FeedControl()).target.loading &&
         applied_copy_phase(keyspace) != StagedCopy::Phase::kInstallingAlone;
} catch (const lmdb_store::DamagedData&) {
  return true;
}

uint64_t applied_role_version(const lmdb_store::Keyspace& keyspace) {
  static const Slot slot = slot_of(kControlKey);
  return keyspace.slots().keys(kFeedDatabase) == 0 ? 0 : keyspace.slots().at(kFeedDatabase, slot).digest;
}

}  // namespace capstan::backup
