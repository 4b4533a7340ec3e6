#include "server/admin/health/node_monitor.h"

#include "server/admin/every_worker.h"
#include "server/admin/health/activity.h"
#include "server/admin/health/advice.h"
#include "server/admin/health/client_survey.h"
#include "server/admin/health/diagnosis.h"
#include "server/admin/health/distances.h"
#include "server/admin/health/setup.h"
#include "server/admin/node_report.h"
#include "server/admin/writer_names.h"
#include "server/execution/executor.h"
#include "server/node/membership/membership.h"
#include "server/node/node.h"

namespace capstan::health {
namespace {

constexpr int64_t kSurveyTimeoutMs = 2000;
// The checks run every second, so they use no part whose cost grows with keys, clients or subscriptions.
constexpr ReportParts kCheckedParts{.disk = true, .health = true, .memory = true};

bool is_valid_survey_answer(std::string_view bytes) { return decode_rows(bytes).has_value(); }

constexpr NodePoll kSurveyPoll{kSurveyMessage, is_valid_survey_answer};
constexpr NodePoll kEvictionPoll{kSurveyMessage, is_valid_survey_answer, Capability::kEvictionSurveys};

void gather_rows(Worker& caller, Rows (*report)(Worker&, size_t), size_t count, const std::function<void(Rows)>& done) {
  collect_from_workers<Rows>(
      caller, [=](Worker& worker, Rows& rows) { rows = report(worker, count); }, done);
}

Survey setup_survey(Node& node, const Rows& rows, Texts missing) {
  const cluster::MapSnapshot map = node.peers() != nullptr ? node.peers()->membership().agent().map() : nullptr;
  return {merge_setup(rows, map), std::move(missing), node_versions(rows)};
}

// `maxmemory` is 0 if the node evicts nothing, or only the keys of maxmemory-patterns.
Row eviction_row(const NodeReport& report) {
  const auto ignores_limit = [](const ShardReport& replica) {
    return replica.stats.figures["maxmemory_unconfirmed_shards"] != 0;
  };
  const auto& options = report.settings->eviction;
  const bool evicts = options.endangers_data() && std::ranges::none_of(report.replicas(), ignores_limit);
  return Row()
      .set("maxmemory", evicts ? options.max_bytes : 0)
      .set("policy", options.policy.name)
      .set("used", report.figures["maxmemory_used"]);
}

}  // namespace

void Question::encode(Encoder& out) const {
  out.u8(static_cast<uint8_t>(topic));
  out.varint(limit);
  if (topic != Topic::kClients) return;
  out.varint(caller);
  for (const std::string& word : request) out.bytes(word);
}

Question Question::decode(Decoder& in) {
  Question question{Topic{in.u8()}, static_cast<uint32_t>(in.varint())};
  if (question.topic != Topic::kClients) return question;
  question.caller = in.varint();
  while (in.ok() && !in.done()) question.request.emplace_back(in.bytes());
  return question;
}

NodeMonitor::NodeMonitor(Node& node) : worker_(node.worker(0)) {}

NodeMonitor& NodeMonitor::of(Node& node) { return static_cast<NodeMonitor&>(node.observer()); }

Result<> NodeMonitor::receive(const std::string& node, std::span<const std::string_view> words) {
  return kSurveyPoll.receive(worker_, node, words, [this](std::string_view bytes, const NodePoll::Reply& reply) {
    const std::optional<Question> question = from_bytes<Question>(bytes);
    if (question) answer(*question, [reply](const Rows& rows) { reply(encode_rows(rows)); });
    return question.has_value();
  });
}

void NodeMonitor::tick() {
  constexpr int64_t kCheckIntervalMs = 1000;
  traffic_.tick();
  local_master_.review();
  if (monotonic_ms() < next_check_ms_ || worker_.node().shutting_down()) return;
  next_check_ms_ = INT64_MAX;
  gather_report(worker_, kCheckedParts, [this](const NodeReport& report) {
    const int64_t now_ms = monotonic_ms();
    next_check_ms_ = now_ms + kCheckIntervalMs - Worker::kTickMs / 2;
    problems_.update(report, now_ms);
    history_.update(worker_.node(), report, now_ms);
  });
}

void NodeMonitor::answer(const Question& question, const TakeRows& done) {
  const auto sign = [name = own_node_name(worker_.settings()), done](Rows rows) {
    for (Row& row : rows) row.set("node", name);
    done(std::move(rows));
  };
  switch (question.topic) {
    case Topic::kProblems:
      return gather_report(worker_, kCheckedParts, [this, sign](const NodeReport& report) {
        problems_.update(report, monotonic_ms());
        sign(problems_.rows());
      });
    case Topic::kHistory:
      return sign(history_.rows(question.limit));
    case Topic::kActivity:
      return gather_report(worker_, {.transactions = true, .health = true},
                           [sign](const NodeReport& report) { sign(activity_rows(report)); });
    case Topic::kWriters:
      return gather_report(worker_, {}, [sign](const NodeReport& report) { sign(writer_rows(report)); });
    case Topic::kSetup:
      return gather_report(worker_, kCheckedParts, [sign](const NodeReport& report) { sign(setup_rows(report)); });
    case Topic::kEviction:
      return gather_report(worker_, {}, [sign](const NodeReport& report) { sign({eviction_row(report)}); });
    case Topic::kSlowCommands:
      return gather_rows(worker_, slow_command_rows, question.limit, sign);
    case Topic::kHotKeys:
      return gather_rows(worker_, hot_key_rows, question.limit, sign);
    case Topic::kTraffic:
      return traffic_.record(question.limit, sign);
    case Topic::kAdvice:
      return sign(advice_rows(worker_.host()));
    case Topic::kZones:
      return sign(link_rows(worker_.node()));
    case Topic::kClients:
      return survey_clients(worker_, question.caller, question.request, done);
  }
  done({});  // a topic of a later release
}

void NodeMonitor::own_problems(const Done& done) {
  answer({Topic::kProblems}, [done](const Rows& rows) { done({merge_problems(rows, false), {}}); });
}

// This node answers last, so that it already knows of a peer that failed meanwhile.
void NodeMonitor::survey(const Question& question, const Done& done) {
  if (question.topic == Topic::kTraffic || question.topic == Topic::kClients) return survey_at_once(question, done);
  const auto finish = [this, question, done](const NodePoll::Answers& answers) {
    answer(question, [this, question, done, answers](Rows own) { done(merge(question, std::move(own), answers)); });
  };
  const NodePoll& poll = question.topic == Topic::kEviction ? kEvictionPoll : kSurveyPoll;
  poll.ask(worker_, to_bytes(question), kSurveyTimeoutMs, finish);
}

// All nodes work on the answer at the same time, which may take `limit` seconds.
void NodeMonitor::survey_at_once(const Question& question, const Done& done) {
  struct Parts {
    std::optional<Rows> own;
    std::optional<NodePoll::Answers> others;
  };
  const auto parts = std::make_shared<Parts>();
  const auto finish_if_complete = [this, question, done, parts] {
    if (parts->own && parts->others) done(merge(question, std::move(*parts->own), *parts->others));
  };
  answer(question, [=](Rows own) {
    parts->own = std::move(own);
    finish_if_complete();
  });
  const auto take_others = [=](const NodePoll::Answers& answers) {
    parts->others = answers;
    finish_if_complete();
  };
  kSurveyPoll.ask(worker_, to_bytes(question), int64_t{1000} * question.limit + kSurveyTimeoutMs, take_others);
}

Survey NodeMonitor::merge(const Question& question, Rows rows, const NodePoll::Answers& answers) const {
  Texts missing;
  for (const auto& [node, bytes] : answers) std::ranges::move(decode_rows(bytes).value(), std::back_inserter(rows));
  if (const std::optional<cluster::Nodes>& nodes = worker_.settings().cluster) {
    for (const cluster::Node& node : nodes->all) {
      if (node.removed || node.name == nodes->me || answers.contains(node.name)) continue;
      missing.push_back(node.name);
      if (question.topic == Topic::kProblems) rows.push_back(silent_node_problem(node.name).set("node", nodes->me));
    }
  }
  switch (question.topic) {
    case Topic::kProblems:
      return {merge_problems(rows, missing.empty()), missing};
    case Topic::kActivity:
      return {merge_activity(rows), missing};
    case Topic::kSlowCommands:
      return {merge_slow_commands(std::move(rows), question.limit), missing};
    case Topic::kHotKeys:
      return {merge_hot_keys(rows, question.limit), missing};
    case Topic::kWriters:
      return {merge_writers(rows), missing};
    case Topic::kSetup:
      return setup_survey(worker_.node(), rows, std::move(missing));
    case Topic::kAdvice:
      return {merge_advice(rows, worker_.host()), missing};
    case Topic::kZones: {
      const cluster::ClusterMap* const map = worker_.executor().shards().placement();
      return {map != nullptr ? Distances(rows).between_zones(*map) : Rows(), missing};
    }
    case Topic::kClients:
    case Topic::kEviction:
    case Topic::kTraffic:
      return {std::move(rows), missing};
    case Topic::kHistory:
      break;
  }
  std::ranges::sort(rows, {}, [](const Row& row) { return std::pair(row.number("time"), row.text("node")); });
  return {std::move(rows), missing};
}

}  // namespace capstan::health
