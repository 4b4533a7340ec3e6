// Checks this node's health every second, keeps its history, and surveys the cluster: it asks all nodes for a report,
// and merges their rows. Belongs to worker 0.
//
// A survey is a NodePoll. Its question is a Topic in one byte and a limit as a varint, and its answer is Rows.
#pragma once

#include "server/admin/health/history.h"
#include "server/admin/health/problems.h"
#include "server/admin/health/traffic_recorder.h"
#include "server/admin/local_master.h"
#include "server/node/node_observer.h"
#include "server/node/node_poll.h"

namespace capstan::health {

enum class Topic : uint8_t {
  kProblems,
  kHistory,
  kActivity,
  kSlowCommands,
  kHotKeys,
  kSetup,
  kTraffic,
  kAdvice,
  kClients,
  kWriters,
  kZones,
  kEviction
};

struct Question {
  Topic topic = Topic::kProblems;
  uint32_t limit = 0;  // of entries; for kHistory and kTraffic, of seconds
  // Only kClients has these two (client_survey.h). They follow as a varint and as strings with their lengths.
  uint64_t caller = 0;
  Texts request = {};

  void encode(Encoder& out) const;
  static Question decode(Decoder& in);
};

struct Survey {
  Rows entries;
  Texts missing;                                     // the nodes that have not answered
  std::map<std::string, std::string> versions = {};  // by node; only for kSetup
};

class NodeMonitor final : public NodeObserver {
 public:
  using Done = std::function<void(const Survey&)>;

  explicit NodeMonitor(Node& node);
  static NodeMonitor& of(Node& node);

  void tick() override;
  Result<> receive(const std::string& node, std::span<const std::string_view> words) override;

  void survey(const Question& question, const Done& done);
  // The problems that this node finds by itself.
  void own_problems(const Done& done);
  // The same by name, up to a second old. Any thread.
  std::set<std::string_view> problem_names() const { return problems_.names(); }

 private:
  using TakeRows = std::function<void(Rows)>;

  // This node's rows, each with the field "node".
  void answer(const Question& question, const TakeRows& done);
  void survey_at_once(const Question& question, const Done& done);
  Survey merge(const Question& question, Rows rows, const NodePoll::Answers& answers) const;

  Worker& worker_;
  ProblemTracker problems_;
  History history_;
  TrafficRecorder traffic_{worker_};
  LocalMaster local_master_{worker_};
  int64_t next_check_ms_ = 0;
};

}  // namespace capstan::health
