// A replica's notices for CLIENT TRACKING, collected for each node that has tracking clients.
//
// Replicas apply a write at different times. A notice from one that is ahead could precede a stale read from one that
// is behind, and the client would never hear again. So a read is invalidated by the replica that served it: the leader
// notifies STRONG readers, and any replica notifies the weak readers of the nodes that it has served. A replica that
// can no longer do so sends kReset. Belongs to the shard's worker.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/functional/function_ref.h>

#include <map>
#include <string>

#include "base/bytes.h"
#include "server/shard/commands/record_observer.h"
#include "server/shard/shard_state.h"
#include "server/table/level.h"

namespace capstan {

class RecordObservers;

// A set of readers, by the level of their reads.
using Readers = uint8_t;
inline constexpr Readers kStrongReaders = 1;
inline constexpr Readers kWeakReaders = 2;
inline constexpr Readers kAllReaders = kStrongReaders | kWeakReaders;
constexpr Readers readers_at(Level level) { return level == Level::kStrong ? kStrongReaders : kWeakReaders; }

struct ChangeNotice {
  enum class Kind : uint8_t {
    kChanged,
    kReadByScript,
    kFlushed,  // FLUSHDB, FLUSHALL or SWAPDB
    kReset,    // notices may be missing
  };

  Kind kind;
  Readers readers;
  uint64_t client = 0;  // the receiver's client that caused it, or 0
  std::string_view key = {};

  void encode(std::string& out) const;
  static ChangeNotice decode(Decoder& in);
};

class ChangeNotices final : private RecordObserver {
 public:
  // 0 is this node, and another node is its number plus one. Client ids carry it above kClientIdBits.
  using Subscriber = unsigned;
  static constexpr Subscriber kThisNode = 0;
  static constexpr unsigned kClientIdBits = 48;

  // The references outlive the object.
  ChangeNotices(ShardState& shard, RecordObservers& observers) : shard_(shard), observers_(observers) {}

  bool active() const { return !subscriptions_.empty(); }
  void set_subscribed(Subscriber subscriber, bool subscribed);

  // Call it before a client's command is evaluated.
  void set_caller(uint64_t client, Level level) {
    if (active()) [[unlikely]]
      note_caller(client, level);
  }
  // Whether the caller's node has subscribed.
  bool notifies_caller() const {
    return caller_ != 0 && subscriptions_.contains(static_cast<Subscriber>(caller_ >> kClientIdBits));
  }
  void clear_caller() { caller_ = 0; }
  // Precondition: active().
  void read_by_script(std::string_view key);
  // It takes time for each subscriber, which is a node.
  uint64_t memory_bytes() const {
    uint64_t bytes = authors_.capacity() * sizeof(decltype(authors_)::value_type);
    for (const auto& each : subscriptions_) bytes += each.second.notices.capacity();
    return bytes;
  }

  // Hands out the encoded notices. Call it once per loop iteration, after records were applied.
  void drain(absl::FunctionRef<void(Subscriber, std::string)> send);

 private:
  struct Subscription {
    Readers readers = kStrongReaders;
    std::string notices;
  };
  struct ReplicaState {
    consensus::Term leader_term = 0;  // 0: it does not lead
    uint64_t rebuilds = 0;
  };

  bool wants_records() const override { return active(); }
  void on_proposal(const Record& record, bool by_write) override;
  void on_applied(const Record& record) override;
  void note_caller(uint64_t client, Level level);
  ReplicaState replica_state() const;
  void broadcast(const ChangeNotice& notice);
  static void add(Subscriber subscriber, Subscription& subscription, ChangeNotice notice);

  ShardState& shard_;
  RecordObservers& observers_;
  std::map<Subscriber, Subscription> subscriptions_;
  uint64_t caller_ = 0;
  Level caller_level_ = Level::kStrong;
  // The clients of unapplied records, by the record's timestamp and number.
  absl::flat_hash_map<std::pair<uint64_t, uint64_t>, uint64_t> authors_;
  ReplicaState state_;
};

}  // namespace capstan
