// A replica that runs commands and applies records when a test says so, and checks its rows against the reference
// state.
#pragma once

#include <boost/test/unit_test.hpp>
#include <deque>

#include "lmdb-store/backend/memory_store.h"
#include "quorum/testing/oracle/state.h"
#include "server/table/run_command.h"

namespace capstan::test_replica {

using Script = std::vector<std::vector<std::string>>;

inline std::string text_of(const Script& script) {
  std::string shown;
  for (const auto& words : script) {
    for (const std::string& word : words) shown += " " + word;
  }
  return shown;
}

// A key as reads return it.
struct VisibleKey {
  std::optional<ElementKind> kind;
  int64_t expire_at_ms = kNeverExpires;
  std::map<std::string, std::string> elements;

  std::string text() const {
    std::string out = std::to_string(kind ? static_cast<int>(*kind) : -1) + " until " + std::to_string(expire_at_ms);
    for (const auto& [id, value] : elements)
      out.append(" ").append(kind == ElementKind::kPosition ? "" : id).append("=").append(value);
    return out;
  }
};

class TestReplica {
 public:
  // Without rules it is a single node.
  TestReplica(LogId log, const ResolveRules* rules) : log_(log), rules_(rules) {
    if (rules != nullptr) evaluation_.dependencies().attach(&pending_, nullptr);
  }

  const Record& begin(Hlc stamp) {
    Clock context = keyspace_->meta().applied();
    context.set(log_, written_);
    evaluation_.begin(log_.agreed(), 1, {{log_, written_ + 1}, stamp, context});
    evaluation_.conflicts().begin_command(rules_);
    return evaluation_.effects().record();
  }

  std::string run(const Script& script) {
    resp::OutputBuffer out;
    resp::Writer writer(out, resp::Protocol::kResp2);
    for (const std::vector<std::string>& words : script) {
      const std::vector<std::string_view> args(words.begin(), words.end());
      Call call{.spec = find_command(args[0]), .args = args, .evaluation = &evaluation_, .writer = &writer};
      call.resolve_rules = rules_;
      BOOST_REQUIRE(run_data_command(*call.spec, call) == Outcome::kDone);
    }
    return std::string(out.view());
  }

  VisibleKey read(std::string_view name) {
    const KeyRef key(0, name);
    VisibleKey visible{evaluation_.keys().kind(key), evaluation_.keys().expire_at_ms(key), {}};
    if (visible.kind == ElementKind::kString) {
      visible.elements[""] = evaluation_.strings().get(key).value;
    } else {
      evaluation_.collections().for_each(
          key, [&](const Element& element) { visible.elements.emplace(element.id, element.value); });
    }
    return visible;
  }

  void load(std::string_view name, const VisibleKey& visible) {
    if (!visible.kind) return;
    const KeyRef key(0, name);
    std::vector<Element> elements;
    for (const auto& [id, value] : visible.elements)
      elements.push_back({evaluation_.keep(id), evaluation_.keep(value)});
    evaluation_.collections().assign(key, *visible.kind, elements);
    evaluation_.keys().set_expiry(key, visible.expire_at_ms);
  }

  // A weak write leaves hidden types alone, so removing an element may reveal one.
  bool is_comparable() {
    const auto is_mixed = [](const auto& entry) { return entry.second.has_type_conflict(); };
    return !evaluation_.conflicts().refused() &&
           (log_.agreed() || std::none_of(reference_.keys().begin(), reference_.keys().end(), is_mixed));
  }

  void write(const Record& record) {
    ++written_;
    if (!log_.agreed()) return deliver(record);
    pending_.add(record);
    uncommitted_.push_back(&record);
  }

  void deliver(const Record& record) {
    if (!reference_.admits(record)) return;
    reference_.apply(record);
    keyspace_->applier().apply(record, Replay::kNo);
    if (record.dot.log == log_ && log_.agreed()) {
      pending_.applied(record);
      uncommitted_.pop_front();
    } else {
      pending_.note_joined(record);
      pending_.rejoin([this](absl::FunctionRef<void(const Record&)> join) {
        for (const Record* const each : uncommitted_) join(*each);
      });
    }
    for (const KeyEffect& effect : record.keys) {
      KeyState stored;
      if (keyspace_->reader().state_of(0, effect.key, stored) != (reference_.find(0, effect.key) != nullptr))
        BOOST_FAIL("a row is missing or left over");
      if (stored.empty()) continue;
      const uint64_t hash = hash64(effect.key);
      const lmdb_store::TableRow& row = *keyspace_->rows().find(0, effect.key, hash).row;
      BOOST_REQUIRE(stored == *reference_.find(0, effect.key));
      BOOST_REQUIRE_EQUAL(keyspace_->reader().digest(row, hash), stored.digest(hash));
      BOOST_REQUIRE(!stored.exists() || keyspace_->reader().info(row, 1).expire_at_ms == stored.expire_at_ms());
    }
  }

  const State& state() const { return reference_; }

 private:
  const LogId log_;
  const ResolveRules* const rules_;
  lmdb_store::MemoryStore store_;
  std::unique_ptr<lmdb_store::Keyspace> keyspace_ = std::move(lmdb_store::Keyspace::open(store_, {}).value());
  PendingKeys pending_{*keyspace_};
  Evaluation evaluation_{*keyspace_};
  State reference_;
  std::deque<const Record*> uncommitted_;
  uint64_t written_ = 0;
};

}  // namespace capstan::test_replica
