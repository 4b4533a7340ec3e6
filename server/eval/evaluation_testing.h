// An Evaluation over a keyspace in memory, with the steps that a shard takes around it.
#pragma once

#include <deque>
#include <memory>
#include <string>
#include <vector>

#include "base/check.h"
#include "lmdb-store/backend/memory_store.h"
#include "server/eval/evaluation.h"

namespace capstan {

// Evaluates the records of one log. Those of the Raft log are pending from propose() until they are applied.
class EvaluationFixture {
 public:
  static constexpr LogId kRaftLog{LogId::kAgreedBit | 7};

  explicit EvaluationFixture(LogId log = kRaftLog) : log_(log) { open({}); }

  Evaluation& evaluation() { return *evaluation_; }
  PendingKeys& pending() { return *pending_; }
  lmdb_store::Keyspace& keyspace() { return *keyspace_; }
  lmdb_store::Store& store() { return store_; }
  Record& record() { return evaluation_->effects().record(); }

  // Starts the next record, which is dropped unless it is proposed.
  Record& begin(int64_t now_ms = 0, Hlc timestamp = {}) {
    const Dot dot = next_dot();
    evaluation_->begin(log_.agreed(), now_ms, {dot, timestamp == Hlc{} ? Hlc{dot.number} : timestamp, next_context()});
    return record();
  }
  void resume(WriteSet writes) { evaluation_->resume(std::move(writes), next_dot(), next_context()); }

  // Returns the encoded record, or an empty string if it has no effect.
  std::string propose() {
    if (!record().has_effect()) return {};
    ++number_;
    Encoder out(under_way_.emplace_back());
    encode_record(record(), out);
    if (log_.agreed()) pending_->add(record());
    last_context_ = record().context;
    if (evaluation_->saw_unsettled()) unsettled_.clear();
    return under_way_.back();
  }
  bool all_applied() const { return under_way_.empty(); }
  void apply_one() {
    Decoder in(under_way_.front());
    const Record decoded = decode_record(log_, in).value();
    keyspace_->applier().apply(decoded, Replay::kNo);
    if (log_.agreed()) pending_->applied(decoded);
    under_way_.pop_front();
  }
  void apply_all() {
    while (!all_applied()) apply_one();
  }
  // Proposes and applies the record, and begins the next.
  void commit(int64_t now_ms = 0) {
    propose();
    apply_all();
    begin(now_ms);
  }

  // Applies a weak write of another node that has seen no record. Precondition: all_applied().
  Dot apply_concurrent(const KeyRef& key, const ElementEffect& effect, Hlc timestamp = Hlc{1000}) {
    Effects effects;
    effects.record().dot = {LogId{100 + ++concurrent_writers_}, 1};
    effects.record().hlc = timestamp;
    effects.element(key.database, key.name, effect);
    keyspace_->applier().apply(effects.record(), Replay::kNo);
    unsettled_.add(effects.record());
    return effects.record().dot;
  }

  // Flushes the keyspace and opens it again, so that every row has to be fetched. Replaces evaluation().
  void move_rows_to_disk() {
    CHECK(keyspace_->flusher().begin(0, lmdb_store::Flusher::kWhole)->run().ok());
    while (keyspace_->flusher().finish()) {
    }
    open({.inline_read_bytes = 0});
  }

  // The events of the write set, as "name key, name key".
  std::string events() {
    std::string text;
    for (const Event& event : evaluation_->events())
      text.append(text.empty() ? "" : ", ").append(event.name).append(" ").append(event.key);
    return text;
  }

 private:
  void open(const lmdb_store::Keyspace::Options& options) {
    evaluation_.reset();
    pending_.reset();
    keyspace_.reset();
    keyspace_ = std::move(lmdb_store::Keyspace::open(store_, options).value());
    pending_ = std::make_unique<PendingKeys>(*keyspace_);
    evaluation_ = std::make_unique<Evaluation>(*keyspace_);
    evaluation_->dependencies().attach(pending_.get(), &unsettled_);
  }
  Dot next_dot() const { return {log_, number_ + 1}; }
  Clock next_context() const {
    Clock context = log_.agreed() ? last_context_ : keyspace_->meta().applied();
    context.set(log_, number_);
    return context;
  }

  const LogId log_;
  lmdb_store::MemoryStore store_;
  std::unique_ptr<lmdb_store::Keyspace> keyspace_;
  std::unique_ptr<PendingKeys> pending_;
  UnsettledKeys unsettled_;
  std::unique_ptr<Evaluation> evaluation_;
  uint64_t number_ = 0;
  uint64_t concurrent_writers_ = 0;
  Clock last_context_;
  std::deque<std::string> under_way_;  // encoded
};

}  // namespace capstan
