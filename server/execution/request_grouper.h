// Finds the groups among the requests that a worker takes one after the other (docs/internals/model.md, "Groups"). A
// group consists of consecutive plain STRONG commands of one connection for one shard. At the leader they share a Raft
// entry (SharedRecord) and a held reply (FollowingReplies). At a node that forwards them they share a task (CallGroup).
//
// A group forms only inside a Scope, from requests that have already arrived. Belongs to the worker.
#pragma once

#include <span>
#include <string_view>

#include "server/execution/task.h"

namespace capstan {

class Shard;

enum class GrouperMutant : uint8_t { kNone, kFormsNoGroups };

// Whether a request with these arguments and options may be part of a group.
bool is_groupable(const CommandSpec& spec, std::span<const std::string_view> words,
                  const BasicConsistency& consistency);
bool is_groupable(const Task& task);

class RequestGrouper {
 public:
  // While a scope that allows groups is the innermost one, its owner may use shards only through the Executor. The
  // Raft log lacks the group's entry until the group ends, which it does at both ends of any scope.
  class [[nodiscard]] Scope {
   public:
    Scope(RequestGrouper& grouper, bool allows_groups)
        : grouper_(grouper), was_allowed_(std::exchange(grouper.is_allowed_, allows_groups)) {
      grouper_.end();
    }
    Scope(const Scope&) = delete;
    Scope& operator=(const Scope&) = delete;
    ~Scope() {
      grouper_.end();
      grouper_.is_allowed_ = was_allowed_;
    }

   private:
    RequestGrouper& grouper_;
    const bool was_allowed_;
  };

  bool is_allowed() const { return is_allowed_; }
  // Call it before a request runs or is forwarded. The request continues the group, begins one, or ends it.
  // Precondition: is_allowed().
  void take_request(Shard& shard, uint64_t client, bool is_groupable);
  // Whether the last request began or continued a group.
  bool is_open() const { return shard_ != nullptr; }
  // Call it when the last request has been forwarded, and the next ones may follow its call.
  void note_forwarded() { is_forwarded_ = is_open(); }
  bool is_forwarded() const { return is_forwarded_; }
  void end() {
    if (is_open()) close();
  }

 private:
  void close();

  bool is_allowed_ = false;
  Shard* shard_ = nullptr;  // of the open group
  uint64_t client_ = 0;
  bool is_forwarded_ = false;
};

}  // namespace capstan
