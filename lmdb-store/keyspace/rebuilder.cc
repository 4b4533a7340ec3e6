#include "lmdb-store/keyspace/rebuilder.h"

#include <array>
#include <numeric>

namespace capstan::lmdb_store {

// No flush round may span the beginning or the end of a rebuild, because its clock would not match its rows.
void Rebuilder::begin(const Clock& applied, bool keep_keys) {
  applier_.finish_all();
  meta_.begin_rebuild(applied);
  ++rebuilds_;
  flusher_.restart_round();
  applier_.clear_stale();
  if (keep_keys) return;
  std::array<Database, kDatabases> all{};
  std::iota(all.begin(), all.end(), Database{0});
  clearer_.drop(all);
}

void Rebuilder::end(Hlc newest_stamp) {
  meta_.end_rebuild(newest_stamp);
  flusher_.restart_round();
  applier_.clear_stale();
}

void Rebuilder::install(Database database, std::string_view key, const KeyState& state) {
  KeyTarget target = rows_.target(database, key);
  writer_.store_state(target, state);
}

void Rebuilder::install_more(Database database, std::string_view key, const KeyState& state) try {
  KeyTarget target = rows_.target(database, key);
  if (CollectionForm form; target.row && parse_collection_form(target.row->payload(), form)) {
    return writer_.add_elements(target, form, state);
  }
  // Records have removed all elements of the earlier parts. A TTL may be left.
  KeyState all;
  if (target.present()) reader_.decode_now(*target.row, all);
  for (const ElementState& element : state.elements()) all.add(element);
  writer_.store_state(target, all);
} catch (const DamagedData&) {
  writer_.erase(database, key);  // it is half changed
  throw;
}

void Rebuilder::erase_all() {
  applier_.note_all_erased();
  // With the rows discarded first, begin() need not visit them.
  flusher_.forget_job_rows();
  rows_.discard_all();
  begin({});
  end({});
  logs_.set_replay_floor(0);
  meta_.set_group_state({});
}

}  // namespace capstan::lmdb_store
