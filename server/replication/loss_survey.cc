#include "server/replication/loss_survey.h"

#include "server/replication/peer_message.h"

namespace capstan {
namespace {

constexpr std::string_view kAskLosses = "ask";
constexpr std::string_view kAnswerLosses = "answer";

Error malformed_losses_message() { return {ErrorCode::kInvalid, "a malformed losses message"}; }

}  // namespace

uint64_t count_unverified_copies(lmdb_store::Keyspace& keyspace) {
  uint64_t copies = 0;
  for (Database database = 0; database < kDatabases; ++database) copies += keyspace.damage().unverified_keys(database);
  return copies;
}

std::optional<LossSurvey::Obstacle> LossSurvey::poll(std::span<const std::string> nodes, Copies copies,
                                                     int64_t now_ms) {
  constexpr int64_t kPauseMs = 200;
  constexpr int64_t kAnswerTimeoutMs = 1500;
  if (!asked_ms_ || asked_ != services_.keyspace.lost() || now_ms - *asked_ms_ > kAnswerTimeoutMs) ask(nodes, now_ms);
  std::optional<Obstacle> first;
  for (const std::string& node : nodes) {
    std::optional<Obstacle> obstacle = obstacle_at(node, copies);
    if (obstacle && (!first || obstacle->kind < first->kind)) first = std::move(obstacle);
  }
  if (first && answers_.size() >= nodes.size() && now_ms - asked_ms_.value_or(0) > kPauseMs) restart();
  return first;
}

std::optional<LossSurvey::Obstacle> LossSurvey::obstacle_at(const std::string& node, Copies copies) const {
  using Kind = Obstacle::Kind;
  const auto found = answers_.find(node);
  if (found == answers_.end())
    return Obstacle{services_.to_node(node) == nullptr ? Kind::kUnreachable : Kind::kSilent, node};
  const Answer& given = found->second;
  if (!given.ready) return Obstacle{Kind::kNotReady, node};
  if (given.copies > 0 && copies == Copies::kProtect) return Obstacle{Kind::kCopies, node, given.copies};
  if (given.intact) return Obstacle{Kind::kIntact, node};
  return std::nullopt;
}

void LossSurvey::ask(std::span<const std::string> nodes, int64_t now_ms) {
  ++round_;
  asked_ms_ = now_ms;
  asked_ = services_.keyspace.lost();
  answers_.clear();
  for (const std::string& node : nodes) {
    send_fields(services_.to_node(node), kLossesMessage, kLossesVersion, shard_, kAskLosses, round_, services_.clock(),
                asked_.encode());
  }
}

Result<> LossSurvey::receive(std::string_view node, std::span<const std::string_view> words) {
  WordReader in(words);
  in.take(3);
  const std::string_view kind = in.next();
  const auto round = in.number<uint64_t>();
  if (kind == kAskLosses) {
    const auto clock = in.value<Clock>();
    std::optional<lmdb_store::LostKeys> asked = lmdb_store::LostKeys::decode(in.next());
    if (!in.ok() || !asked) return malformed_losses_message();
    answer(node, round, clock, std::move(*asked));
    return {};
  }
  const Answer given{in.number<unsigned>() != 0, in.number<unsigned>() != 0, in.number<uint64_t>()};
  if (!in.ok() || kind != kAnswerLosses) return malformed_losses_message();
  if (round == round_) answers_[std::string(node)] = given;
  return {};
}

// A replica that lags may yet get the only copy of a key from the log.
void LossSurvey::answer(std::string_view node, uint64_t round, const Clock& clock, lmdb_store::LostKeys asked) {
  resp::OutputBuffer* const out = services_.to_node(node);
  if (out == nullptr) return;
  lmdb_store::Keyspace& keyspace = services_.keyspace;
  const bool current = services_.includes(clock);
  const uint64_t copies = current ? count_unverified_copies(keyspace) : 0;
  for (const lmdb_store::SortKeyRange& range : keyspace.lost().ranges()) asked.remove(range);
  const bool ready = current && !keyspace.damage().needs_salvage();  // the counting may have met damage
  send_fields(out, kLossesMessage, kLossesVersion, shard_, kAnswerLosses, round, ready, !asked.empty(), copies);
}

}  // namespace capstan
