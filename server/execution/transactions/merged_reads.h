// Sends consecutive MGETs of a run as one, which saves a call per request and shard.
#pragma once

#include <list>

#include "server/execution/transactions/command_planner.h"

namespace capstan {

class MergedReads {
 public:
  // `planner` outlives the object.
  explicit MergedReads(CommandPlanner& planner) : planner_(planner) {}

  static bool takes(const CommandSpec& spec) { return spec.name == "mget"; }
  // The command's words and `reply` must stay valid until split_replies().
  void add(const PlannedCommand& command, std::string& reply);
  // Passes the added commands to the planner. Call it before the planner gets any other.
  void start();
  // Precondition: start(), and the planner's flush(). Returns false after an error, which may belong to any request.
  bool split_replies();

 private:
  struct Request {
    size_t keys;
    std::string* reply;
  };
  struct Group {
    std::vector<Request> requests;
    std::string reply;
  };

  CommandPlanner& planner_;
  std::list<Group> groups_;
  PlannedCommand command_;               // the first of the last group
  std::vector<std::string_view> words_;  // of the last group, until it starts
};

}  // namespace capstan
