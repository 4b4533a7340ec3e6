// Runs a command that computes from keys in several shards at one of them, on copies of the other keys. That is the
// destination's shard, unless a source is large: then it is the shard of the largest one, and the result is copied.
#pragma once

#include <map>
#include <set>

#include "server/execution/transactions/command_planner.h"

namespace capstan {

class GuestPlan {
 public:
  // The references outlive the object. `database` is the destination's.
  GuestPlan(CommandPlanner& planner, const PlannedCommand& command, Database database, std::string& reply);

  // As CommandPlanner::start().
  bool start();

 private:
  struct Source {
    uint64_t elements = 0;      // 0 unless it is large
    std::string copy;           // unless it is large
    bool is_undecided = false;  // it has siblings
    bool was_sent = false;      // in pieces
  };

  // These return false if the command cannot go on: `reply_` has its error, or the transaction has failed.
  bool flush() { return is_running_ = planner_.flush(); }
  bool accepts(const std::string& reply);
  bool peek(const std::set<std::string>& names);
  bool choose_shard();
  bool send_large_guests();
  bool read_pieces(const std::string& name, Source& source, bool decides);
  bool run();
  bool store_result(std::string part);
  bool decide_siblings();

  std::set<std::string> source_names(bool local) const;
  std::vector<GuestKey> guests() const;
  std::optional<ExportedKey> exported_key() const;

  CommandPlanner& planner_;
  CallRounds& rounds_;
  const Router& router_;
  const PlannedCommand& command_;
  const Database database_;
  std::string& reply_;
  size_t destination_ = 0;  // its position, if the command overwrites a key
  size_t last_source_ = 0;  // its position
  ShardId shard_ = 0;       // where the command runs
  std::map<std::string, Source> sources_;
  bool is_running_ = true;
};

}  // namespace capstan
