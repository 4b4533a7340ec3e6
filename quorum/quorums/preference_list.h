// A shard's preference list as one node sees it: the home replicas, then the fallback nodes in ring order, and which of
// them are connected. It also counts quorums. No I/O.
#pragma once

#include <absl/functional/function_ref.h>

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace capstan {

// W or R: how many replicas have to answer.
struct Quorum {
  enum class Kind : uint8_t { kDefault, kNumber, kQuorum, kAll, kLocalQuorum, kEachQuorum };
  Kind kind = Kind::kDefault;
  uint32_t number = 0;  // of kNumber

  bool is_set() const { return kind != Kind::kDefault; }
  bool per_data_centre() const { return kind == Kind::kLocalQuorum || kind == Kind::kEachQuorum; }
  // Of so many home replicas in one data centre; kDefault counts as QUORUM.
  uint32_t needed(uint32_t replicas) const;
  bool operator==(const Quorum&) const = default;
};

struct QuorumTally {
  uint32_t count = 0;
  uint32_t needed = 0;
  bool met() const { return count >= needed; }
};

// A position in the preference list.
using NodeIndex = uint32_t;

class PreferenceList {
 public:
  // While replicas move, the home replicas form an old and a new set, and a quorum must be met in each.
  enum class Part : uint8_t { kBoth, kOld, kNew };
  struct Member {
    std::string name;
    std::string data_centre;
    Part part = Part::kBoth;
    bool operator==(const Member&) const = default;
  };

  // The first `homes` members are the home replicas. Precondition: `self` is a member.
  PreferenceList(std::vector<Member> members, uint32_t homes, std::string_view self);

  uint32_t size() const { return static_cast<uint32_t>(members_.size()); }
  uint32_t homes() const { return homes_; }
  bool spans_data_centres() const { return data_centres_.size() > 1; }
  // N: the size of the old set.
  uint32_t replicas() const { return replicas_; }
  bool joint() const { return joint_; }
  bool has_same_members(const PreferenceList& other) const {
    return homes_ == other.homes_ && members_ == other.members_;
  }
  NodeIndex self() const { return self_; }
  bool is_home(NodeIndex node) const { return node < homes_; }
  const std::string& name(NodeIndex node) const { return members_[node].name; }
  const std::string& data_centre(NodeIndex node) const { return members_[node].data_centre; }
  std::optional<NodeIndex> find(std::string_view node_name) const;

  // A node is neither connected nor down right after this node's start, while its link is being made. This node itself
  // is always neither.
  bool connected(NodeIndex node) const { return links_[node] == Link::kUp; }
  bool down(NodeIndex node) const { return links_[node] == Link::kDown; }
  uint32_t homes_down() const;
  void set_connected(NodeIndex node, bool up) {
    links_[node] = up ? Link::kUp : Link::kDown;
    failed_[node] = transferring_[node] = false;
  }
  // If state transfers leave this data centre without a majority, that of another one meets LOCAL_QUORUM.
  void set_transferring(NodeIndex node, bool transfers) { transferring_[node] = transfers; }
  // Gossip has declared the node dead, although its link may be up. Hints replace it without a wait.
  bool failed(NodeIndex node) const { return failed_[node]; }
  void set_failed(NodeIndex node, bool dead) { failed_[node] = dead; }
  void clear_failed() { failed_.assign(failed_.size(), false); }
  // Marks the nodes that have not connected since the start as down.
  void end_startup();

  // Counts the home replicas for which `counts` is true towards the quorum.
  QuorumTally tally(const Quorum& quorum, absl::FunctionRef<bool(NodeIndex)> counts) const;

 private:
  enum class Link : uint8_t { kUnknown, kUp, kDown };

  QuorumTally tally_without(Part excluded, const Quorum& quorum, absl::FunctionRef<bool(NodeIndex)> counts) const;
  // Needs nothing if the set has no replica there.
  QuorumTally tally_in(const std::string& data_centre, Part excluded, absl::FunctionRef<bool(NodeIndex)> counts) const;

  std::vector<Member> members_;
  uint32_t homes_;
  uint32_t replicas_ = 0;
  bool joint_ = false;
  NodeIndex self_;
  std::vector<Link> links_;
  std::vector<bool> failed_ = std::vector<bool>(members_.size());
  std::vector<bool> transferring_ = failed_;
  std::vector<std::string> data_centres_;  // of the home replicas, each once
};

}  // namespace capstan
