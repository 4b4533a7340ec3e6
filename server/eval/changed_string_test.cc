#include "server/eval/changed_string.h"

#include <boost/test/unit_test.hpp>
#include <deque>

#include "base/random.h"
#include "base/random_testing.h"
#include "lmdb-store/backend/memory_store.h"
#include "lmdb-store/keyspace/stored_key.h"
#include "quorum/model/splice_list.h"
#include "server/eval/version_editor.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(changed_string_test)

namespace {

// The Raft log and two writers change one long string concurrently. The model is a plain KeyState.
class LongStringHistory {
 public:
  explicit LongStringHistory(uint64_t seed) : random_(seed) { restart(); }

  void step() {
    const size_t log = random_.below(3);
    if (log == 0 || queues_[log].empty()) write_record(log);
    while (random_.chance(0.7)) apply_next(random_.below(3));
    if (random_.chance(0.1)) flush();
    if (queues_[0].empty() && random_.chance(0.1)) restart();
    KeyState stored;
    keyspace_->reader().state_of(0, key_.name, stored);
    BOOST_REQUIRE(stored == model_ && keyspace_->reader().key_digest(0, key_.name) == model_.digest(key_.hash));
    const PendingKey* const pending = pending_->find(0, key_.name);
    BOOST_REQUIRE((pending != nullptr ? pending->state() : stored) == seen_by(0));
  }

 private:
  static constexpr LogId kLogs[] = {{LogId::kAgreedBit | 7}, {5}, {6}};

  static void join(KeyState& state, const Record& record) {
    state.apply(record.keys[0], {record.dot, record.hlc, record.context}, Replay::kNo);
  }
  static std::string value_in(const KeyState& state) {
    const ElementState* const text = state.find(ElementKind::kString);
    return text != nullptr ? resolve(Policy::kLww, text->versions, text->kind).chosen.value : "";
  }
  KeyState seen_by(size_t log) const {
    KeyState state = model_;
    for (const Record& record : queues_[log]) join(state, record);
    return state;
  }

  // Near the edges of blocks and chunks.
  uint64_t offset() {
    constexpr uint64_t kEdges[] = {4, LongString::kBlockBytes, lmdb_store::kChunkBytes, 70'000};
    return kEdges[random_.below(4)] - 4 + random_.below(8);
  }

  void change(Evaluation& evaluation, std::string& value) {
    const uint64_t what = random_.below(60), at = offset();
    if (what == 0) {
      evaluation.keys().remove(key_);
      value.clear();
    } else if (what == 1) {
      evaluation.strings().set(key_, evaluation.keep(value.assign(at + 1, 'x')));
    } else if (what < 8 && !value.empty()) {
      evaluation.keys().set_expiry(key_, random_.between(1000, 2000));
    } else if (what < (evaluation.log().agreed() ? 14 : 9)) {
      const std::string_view bytes = evaluation.keep(std::to_string(random_.below(100'000)));
      evaluation.strings().splice(key_, at, bytes);
      splice(value, at, bytes);
    } else {
      const uint64_t bit = random_.below(2);
      value.resize(std::max(value.size(), at + 1));
      if (random_.chance(0.9)) value[at] = static_cast<char>(value[at] ^ 0x80 >> bit);
      evaluation.version_editor().set_bit(key_, at * 8 + bit, (value[at] & 0x80 >> bit) != 0, value[at]);
    }
    evaluation.version_editor().finish_command();
  }

  void write_record(size_t log) {
    const Dot dot{kLogs[log], keyspace_->meta().applied()[kLogs[log]] + queues_[log].size() + 1};
    Record head{dot, Hlc{encoded_.size() + 1}, keyspace_->meta().applied()};
    head.context.set(dot.log, dot.number - 1);
    Evaluation evaluation(*keyspace_);
    evaluation.dependencies().attach(&*pending_, nullptr);
    evaluation.begin(log == 0, 0, {dot, head.hlc, head.context});
    std::string value = value_in(seen_by(log));
    do {
      const uint64_t at = std::min(offset(), value.size());
      BOOST_REQUIRE(evaluation.strings().range(key_, at, 5).value == value.substr(at, 5));
      change(evaluation, value);
    } while (random_.chance(0.6));
    BOOST_REQUIRE(evaluation.strings().get(key_).value == value);
    if (evaluation.effects().empty()) return;
    Encoder out(encoded_.emplace_back());
    encode_record(evaluation.effects().record(), out);
    Decoder in(encoded_.back());
    BOOST_REQUIRE(decode_record_into(dot.log, in, queues_[log].emplace_back()));
    const KeyState after = seen_by(log);
    BOOST_REQUIRE(value_in(after) == value &&
                  (value.empty() || evaluation.keys().digest(key_) == after.digest(key_.hash)));
    if (log == 0) pending_->add(queues_[0].back());
  }

  void apply_next(size_t log) {
    if (queues_[log].empty()) return;
    const Record& record = journal_.emplace_back(queues_[log].front());
    queues_[log].pop_front();
    keyspace_->applier().apply(record, Replay::kNo);
    join(model_, record);
    log == 0 ? pending_->applied(record) : pending_->note_joined(record);
    pending_->rejoin([&](auto visit) { std::for_each(queues_[0].begin(), queues_[0].end(), visit); });
  }

  // A partial flush leaves rows that are newer than the stored clock.
  void flush() {
    const auto job = keyspace_->flusher().begin(0, random_.chance(0.5) ? 1 : lmdb_store::Flusher::kWhole);
    apply_next(random_.below(3));
    BOOST_REQUIRE(job->run().ok());
    while (keyspace_->flusher().finish()) {
    }
    const auto view = std::move(*store_.read());
    uint64_t generation = 0;
    if (const auto keys = view->cursor(lmdb_store::Table::kKeys); keys->seek({})) {
      const auto stored = lmdb_store::StoredKey::parse(keys->key(), keys->value(), keyspace_->logs());
      BOOST_REQUIRE(stored && stored->is_complete(*view));
      generation = stored->standing.generation;
    }
    const auto rows = view->cursor(lmdb_store::Table::kElements);
    for (bool more = rows->seek({}); more; more = rows->next())
      BOOST_REQUIRE(load_be64(rows->key().data()) == generation);
  }

  void restart() {
    keyspace_ = std::move(*lmdb_store::Keyspace::open(store_, {}));
    pending_.emplace(*keyspace_);
    for (const Record& record : journal_) {
      if (!keyspace_->meta().applied().covers(record.dot)) keyspace_->applier().apply(record, Replay::kYes);
    }
  }

  Random random_;
  const KeyRef key_{0, "key"};
  lmdb_store::MemoryStore store_;
  std::unique_ptr<lmdb_store::Keyspace> keyspace_;
  std::optional<PendingKeys> pending_;
  std::deque<std::string> encoded_;
  std::deque<Record> queues_[3];  // by log: written, but not applied
  std::vector<Record> journal_;
  KeyState model_;
};

}  // namespace

BOOST_AUTO_TEST_CASE(stored_pending_and_own_changes_match_the_plain_join) {
  with_new_seeds(40, [](uint64_t seed) {
    BOOST_TEST_CONTEXT("seed " << seed) {
      LongStringHistory history(seed);
      for (int step = 0; step < 60; ++step) history.step();
    }
  });
}

BOOST_AUTO_TEST_CASE(a_splice_list_stays_small_and_keeps_the_last_write) {
  Random random(1);
  std::string list, expected, actual;
  for (int i = 0; i < 5000; ++i) {
    const uint64_t offset = random.below(10) * 30 + random.below(10);
    append_splice(list, offset, std::to_string(i));
    splice(expected, offset, std::to_string(i));
  }
  for_each_splice({.action = ElementEffect::Action::kSplices, .value = list},
                  [&](uint64_t offset, std::string_view bytes) { splice(actual, offset, bytes); });
  BOOST_TEST((actual == expected && list.size() < 1000));
  BOOST_TEST((is_splice_list(list) && !is_splice_list(list + '\1')));
  append_splice(list, kMaxValueBytes, "x");
  BOOST_TEST(!is_splice_list(list));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
