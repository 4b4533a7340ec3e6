#include "server/shard/quorums/hint_store.h"

#include <algorithm>
#include <utility>

#include "lmdb-store/backend/store_rewrite.h"
#include "server/process/log.h"

namespace capstan {
namespace {

constexpr lmdb_store::Table kHintTable = lmdb_store::Table::kKeys;
constexpr size_t kHintKeyBytes = 16;

std::string hint_key(const Dot& dot) {
  std::string key;
  Encoder out(key);
  out.u64_be(dot.log.value);
  out.u64_be(dot.number);
  return key;
}

Dot hint_dot(std::string_view key) {
  Decoder in(key);
  return {LogId{in.u64_be()}, in.u64_be()};
}

}  // namespace

void HintStore::Totals::add(const Dot& dot, uint64_t size) {
  if (!ends.covers(dot)) ends.set(dot.log, dot.number);
  ++records;
  bytes += kHintKeyBytes + size;
}

Result<std::unique_ptr<HintStore>> HintStore::open(Platform& platform, std::string directory) {
  std::unique_ptr<HintStore> hints(new HintStore(platform, std::move(directory)));
  const auto listed = platform.files().list(hints->directory_);
  if (listed.ok() || listed.error().code != ErrorCode::kNotFound) {
    if (Result<> loaded = hints->load(); !loaded) return loaded.error();
  }
  return hints;
}

Result<> HintStore::load() {
  auto environment = platform_.open_store(directory_);
  if (!environment) return environment.error();
  store_ = std::move(*environment);
  Result<> counted = count();
  return store_->damaged() ? salvage() : counted;
}

Result<> HintStore::salvage() {
  const auto rewrite = store_->begin_salvage();
  if (!rewrite) return rewrite.error();
  auto view = store_->read_walkable();
  if (!view) return view.error();
  const auto copy = [&](std::string_view key, std::string_view hint) { return (*rewrite)->set(kHintTable, key, hint); };
  (*view)->walk(kHintTable, {}, {copy, [](std::string_view) {}});
  view->reset();
  if (Result<> installed = (*rewrite)->install(lmdb_store::StoreRewrite::Damage::kClear); !installed) return installed;
  log_warning(store_->data_path() + " was damaged: the unreadable hints are dropped");
  return count();
}

Result<> HintStore::count() try {
  totals_.ends.clear();
  totals_.records = totals_.bytes = 0;
  const auto view = store_->read();
  if (!view) return view.error();
  const auto cursor = (*view)->cursor(kHintTable);
  for (bool more = cursor->seek(hint_key({})); more; more = cursor->next())
    totals_.add(hint_dot(cursor->key()), cursor->value().size());
  return {};
} catch (const lmdb_store::DamagedData& damage) {
  return damage.error();
}

bool HintStore::contains(LogId log) const {
  return ends()[log] != 0 ||
         std::any_of(staged_.begin(), staged_.end(), [log](const RecordRun& run) { return run.first.log == log; });
}

void HintStore::stage(RecordRun run) {
  staged_bytes_ += run.bytes() + kHintKeyBytes * run.records.size();
  staged_.push_back(std::move(run));
}

Result<> HintStore::commit(const Clock& obsolete) {
  if (store_ && store_->damaged()) {
    Result<> salvaged = salvage();
    failing_ = !salvaged;
    if (failing_) return salvaged;
  }
  if (staged_.empty() && (obsolete.empty() || records() == 0)) return {};
  Result<> done = store_ ? Result<>() : load();
  if (done) done = write_batch(obsolete);
  if (!done && store_ && store_->needs_growth()) done = write_batch(obsolete);
  failing_ = !done && !staged_.empty();
  return done;
}

Result<> HintStore::write_batch(const Clock& obsolete) try {
  const auto batch = store_->write(staged_bytes_);
  if (!batch) return batch.error();
  Totals totals = totals_;
  if (Result<> erased = erase(**batch, obsolete, totals); !erased) return erased;
  if (staged_.empty() && totals.records == totals_.records) return {};
  for (const RecordRun& run : staged_) {
    for (size_t i = 0; i < run.records.size(); ++i) {
      const Dot dot{run.first.log, run.first.number + i};
      const std::string key = hint_key(dot);
      if ((*batch)->get(kHintTable, key)) continue;
      if (Result<> put = (*batch)->put(kHintTable, key, run.records[i]); !put) return put;
      totals.add(dot, run.records[i].size());
    }
  }
  if (Result<> committed = (*batch)->commit(); !committed) return committed;
  totals_ = std::move(totals);
  staged_.clear();
  staged_bytes_ = 0;
  return {};
} catch (const lmdb_store::DamagedData& damage) {
  return damage.error();
}

Result<> HintStore::erase(lmdb_store::WriteBatch& batch, const Clock& obsolete, Totals& totals) {
  constexpr int kMaxErasedAtOnce = 10'000;
  int budget = kMaxErasedAtOnce;
  const auto cursor = batch.cursor(kHintTable);
  for (const Dot& end : obsolete) {
    for (; budget > 0 && cursor->seek(hint_key({end.log, 0})); --budget) {
      const Dot dot = hint_dot(cursor->key());
      if (dot > end) break;
      --totals.records;
      totals.bytes -= kHintKeyBytes + cursor->value().size();
      if (totals.ends[dot.log] == dot.number) totals.ends.set(dot.log, 0);
      if (Result<> erased = batch.erase(kHintTable, hint_key(dot)); !erased) return erased;
    }
  }
  return {};
}

RecordRun HintStore::read(Dot first, uint64_t max_bytes) const try {
  RecordRun run{first};
  if (!ends().covers(first)) return run;
  const auto view = store_->read();
  if (!view) return run;  // the caller tries again later
  const auto cursor = (*view)->cursor(kHintTable);
  uint64_t bytes = 0;
  for (bool more = cursor->seek(hint_key(first)); more && bytes < max_bytes; more = cursor->next()) {
    if (hint_dot(cursor->key()) != Dot{first.log, run.last() + 1}) break;
    bytes += run.records.emplace_back(cursor->value()).size();
  }
  return run;
} catch (const lmdb_store::DamagedData&) {
  return {first};  // the next commit() salvages the rest
}

}  // namespace capstan
