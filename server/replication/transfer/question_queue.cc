#include "server/replication/transfer/question_queue.h"

#include <numeric>

namespace capstan {

using namespace rebuild_wire;

Result<bool> QuestionQueue::add(std::span<const std::string_view> words) {
  WordReader in(words.subspan(3));
  const std::string_view kind = in.next();
  const auto rebuild = in.number<uint64_t>();
  const bool replaces = rebuild != rebuild_ || !is_streaming() || kind == kAskEnd;
  if (replaces) *this = {};
  rebuild_ = rebuild;
  if (kind == kAskMore) {
    for (auto pieces = in.number<uint64_t>(); pieces > 0 && !in_flight_.empty(); --pieces) in_flight_.pop_front();
    window_bytes_ = in.number<uint64_t>();
  } else {
    if (is_streaming() && (words.size() <= kClockWord || questions_.size() > kMaxOpenQuestions)) return malformed();
    questions_.emplace_back(words.begin(), words.end());
    if (!sent_clock_.empty()) questions_.back()[kClockWord] = sent_clock_;
  }
  return in.ok() ? Result<bool>(replaces) : malformed();
}

bool QuestionQueue::has_room() const { return std::reduce(in_flight_.begin(), in_flight_.end()) <= window_bytes_; }

void QuestionQueue::answered(const std::optional<RebuildSource::PieceEnd>& end, uint64_t bytes) {
  if (!end || !is_streaming()) return questions_.clear();
  in_flight_.push_back(bytes);
  sent_clock_ = to_bytes(end->clock);
  questions_.front()[kFromWord] = end->next;
  if (end->next.empty()) questions_.pop_front();
  if (!empty()) questions_.front()[kClockWord] = sent_clock_;
}

}  // namespace capstan
