// Asks the other replicas what they hold of the keys that this one has lost, before the operator's decision on these
// keys takes effect. Repairs and state transfers spread that decision, and would replace any copy that it overlooked.
//
//   losses 1 <shard> ask <round> <clock> <lost keys>
//   losses 1 <shard> answer <round> <ready> <intact> <copies>
//
// <ready> is 1 if the replica is complete and has applied <clock>. <intact> is 1 if it has not lost all of these keys.
// <copies> is the number of its unverified copies. Belongs to the shard's worker.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "base/result.h"
#include "lmdb-store/keyspace/keyspace.h"
#include "resp/output_buffer.h"

namespace capstan {

inline constexpr std::string_view kLossesMessage = "losses";
inline constexpr std::string_view kLossesVersion = "1";

// In all databases.
uint64_t count_unverified_copies(lmdb_store::Keyspace& keyspace);

class LossSurvey {
 public:
  struct Services {
    lmdb_store::Keyspace& keyspace;
    // The buffer for messages to a node; nullptr if it is not connected.
    std::function<resp::OutputBuffer*(std::string_view node)> to_node;
    // The applied clock, as other nodes get it.
    std::function<Clock()> clock;
    // Whether this replica's state is complete and includes the clock.
    std::function<bool(const Clock&)> includes;
  };
  // Whether the unverified copies of other replicas stand in the way.
  enum class Copies : uint8_t { kProtect, kIgnore };
  struct Obstacle {
    // In the order of precedence.
    enum class Kind : uint8_t { kCopies, kUnreachable, kIntact, kNotReady, kSilent };
    Kind kind = Kind::kSilent;
    std::string node;
    uint64_t copies = 0;
  };

  LossSurvey(ShardId shard, Services services, uint64_t seed)
      : shard_(shard), services_(std::move(services)), round_(seed) {}

  // Forgets the answers, so that the next poll() asks again.
  void restart() { asked_ms_.reset(); }
  // Returns nullopt once all nodes have answered that they lost these keys too. Call it repeatedly until then.
  std::optional<Obstacle> poll(std::span<const std::string> nodes, Copies copies, int64_t now_ms);
  // Handles a `losses` message. kInvalid: malformed.
  Result<> receive(std::string_view node, std::span<const std::string_view> words);

 private:
  struct Answer {
    bool ready = false;
    bool intact = false;
    uint64_t copies = 0;
  };

  void ask(std::span<const std::string> nodes, int64_t now_ms);
  void answer(std::string_view node, uint64_t round, const Clock& clock, lmdb_store::LostKeys asked);
  std::optional<Obstacle> obstacle_at(const std::string& node, Copies copies) const;

  const ShardId shard_;
  const Services services_;
  uint64_t round_;
  std::optional<int64_t> asked_ms_;
  lmdb_store::LostKeys asked_;
  std::map<std::string, Answer> answers_;  // of this round, by node
};

}  // namespace capstan
