// The requests that a worker, a node or the cluster has served for a few seconds, in bounded memory: the load of each
// slot, and groups of the requests whose keys are in several slots. It does not depend on the shards, so it can be
// applied to a planned layout too. A shard is one range of slots, so a request's lowest and highest slot tell whether
// it spans shards.
#pragma once

#include <algorithm>
#include <map>
#include <string>
#include <vector>

#include "base/slot.h"
#include "server/traffic/key_patterns.h"

namespace capstan {

// The lowest and the highest slot of a request.
struct SlotSpan {
  Slot lowest = kSlots;
  Slot highest = 0;

  void add(Slot slot) {
    lowest = std::min(lowest, slot);
    highest = std::max(highest, slot);
  }
  bool has_several() const { return lowest < highest; }
};

// A uniform sample of spans. Each gets a random rank and the lowest ranks stay, so merged samples are uniform too.
class SpanSample {
 public:
  static constexpr size_t kSize = 512;

  void add(SlotSpan span, uint32_t rank);
  void merge(const SpanSample& other);
  // At most kSize.
  std::vector<SlotSpan> spans() const;

  void encode(Encoder& out) const;
  static SpanSample decode(Decoder& in);

 private:
  std::vector<uint64_t> heap_;  // rank, lowest and highest slot; the greatest comes first
};

// Decides the remedy. Peer messages contain these values.
enum class RequestKind : uint8_t {
  kAtomicCommand,
  kDivisibleCommand,  // such as MGET
  kKeyspaceCommand,   // such as DBSIZE
  kTransaction,
  kScript,
  kScriptWithoutKeys,  // it declares none
};

struct RequestGroup {
  uint64_t requests = 0;
  SpanSample spans;
  KeyPatterns keys;
  KeyPatterns undeclared_keys;  // of scripts
};

struct GroupName {
  RequestKind kind = RequestKind::kAtomicCommand;
  std::string command;
  std::string detail;  // the script's name, or the commands of the transaction
  std::string family;  // of the first key

  auto operator<=>(const GroupName&) const = default;
};

struct TrafficSample {
  // Further requests are grouped only by their command.
  static constexpr size_t kMaxDetailedGroups = 64;
  static constexpr size_t kMaxExampleBytes = 128;

  RequestGroup& group(GroupName name);
  // Turns the counts of that long a time into rates per minute. Only such samples can be merged.
  void scale_to_minute(int64_t elapsed_ms);
  // Keeps the examples of only so many slots, the busiest ones.
  void trim_examples(size_t count);
  void merge(const TrafficSample& other);

  void encode(Encoder& out) const;
  static TrafficSample decode(Decoder& in);

  uint64_t observed = 0;  // requests; it is never scaled
  uint64_t requests = 0;
  std::vector<uint64_t> key_uses = std::vector<uint64_t>(kSlots);
  std::map<Slot, std::string> examples;  // the start of a recently used key, for busy slots
  std::map<GroupName, RequestGroup> groups;
};

}  // namespace capstan
