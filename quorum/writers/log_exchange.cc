#include "quorum/writers/log_exchange.h"

#include <algorithm>

namespace capstan {

namespace {
constexpr uint64_t kSlicesAtOnce = 4;  // in one answer, of different logs
}  // namespace

void LogExchange::set_others(std::vector<std::string> others) {
  if (others == others_) return;
  left_.insert(others_.begin(), others_.end());
  for (const std::string& node : others) {
    left_.erase(node);
    if (!std::ranges::contains(others_, node)) peers_[node].pushed = peers_[node].delivered = written_;
  }
  others_ = std::move(others);
}

void LogExchange::restart() {
  for (auto& [node, peer] : peers_) peer.awaits_got = false;
  announced_.reset();
}

void LogExchange::peer_connected(std::string_view node) {
  peers_[std::string(node)] = {written_, written_};
  hurry_.emplace_back(node);
}

void LogExchange::set_round_trip(std::string_view node, int64_t round_trip_ms) {
  if (const auto peer = peers_.find(node); peer != peers_.end()) peer->second.round_trip_ms = round_trip_ms;
}

void LogExchange::set_known_retirement(uint64_t index) {
  known_retirement_ = index;
  announced_.reset();
}

void LogExchange::receive(std::string_view node, Holdings holdings) {
  retired_.complete(holdings.clock, holdings.known_retirement);
  Peer& peer = peers_[std::string(node)];
  peer.has_more = peer.has_more && !held().covers(holdings.clock);
  peer.holds = std::move(holdings.clock);
  peer.known_retirement = holdings.known_retirement;
  peer.writer = holdings.writer;
  peer.heard = true;
  peer.has_asked |= holdings.at_once;
  if (holdings.got) peer.answer_window.end_sample(now_ms_, peer.round_trip_ms);
  if (peer.holds[records_.own_log()] >= peer.sampled_push) peer.push_window.end_sample(now_ms_, peer.round_trip_ms);
  if (holdings.got || !peer.awaits_got) send_missing(node, peer, holdings.at_once ? held() : older_);
}

// A gap in this node's own log is filled slice by slice, at the receiver's pace. But slices would never catch up with a
// busy writer, so the rest is then pushed.
bool LogExchange::outpaces_answers(const Peer& peer, const RecordRange& slice) const {
  return peer.lacks_more && 2 * own_bytes_above(peer.written_before_answer) >= slice.bytes;
}

// Records that were pushed are not sent again, because on a slow link they are still on their way. The confirmation of
// the answer, which follows them and may be empty, shows whether they were lost.
void LogExchange::send_missing(std::string_view node, Peer& peer, const Clock& most) {
  const LogId own = records_.own_log();
  if (std::exchange(peer.awaits_got, false)) peer.delivered = std::max(peer.delivered, peer.pushed_before_answer);
  if (peer.holds[own] < peer.delivered) peer.pushed.reset();
  std::optional<uint64_t> resumes_after = peer.holds[own];
  if (!transport_.connected(node)) return;
  const uint64_t slice_bytes = std::min(slice_bytes_, peer.answer_window.bytes());
  Clock cut;
  std::vector<RecordRange> runs;
  uint64_t bytes = 0;
  bool more = false;
  bool lacks_pushed = false;
  for (const auto& [id, last] : most.ahead_of(peer.holds)) {
    const uint64_t from = peer.holds[id] + 1;
    const uint64_t to = std::min(last, held()[id]);
    if (from > to) continue;
    if (id == own) resumes_after.reset();
    if (from <= records_.base(id)) {
      cut.set(id, records_.base(id));
    } else if (id == own && peer.pushed) {
      lacks_pushed = true;
    } else if (bytes >= kSlicesAtOnce * slice_bytes) {
      more = true;
    } else {
      runs.push_back(records_.range({id, from}, to, slice_bytes));
      if (id == own && (runs.back().last == to || outpaces_answers(peer, runs.back())))
        resumes_after = runs.back().last;
      more |= runs.back().last < to && (id != own || !resumes_after);
      bytes += runs.back().bytes;
    }
  }
  // The window applies to each log.
  if (!runs.empty()) peer.answer_window.begin_sample(std::ranges::max(runs, {}, &RecordRange::bytes).bytes, now_ms_);
  if (runs.empty() && lacks_pushed) runs.push_back(empty_range());
  if (!peer.pushed) {
    peer.pushed = resumes_after;
    peer.delivered = peer.holds[own];
  }
  peer.pushed_before_answer = peer.pushed.value_or(0);
  peer.written_before_answer = held()[own];
  peer.awaits_got = !runs.empty();
  peer.lacks_more = more;
  const Asked ending = more ? Asked::kMore : Asked::kYes;
  for (const RecordRange& run : runs) transport_.send(node, run, &run == &runs.back() ? ending : Asked::kNo);
  if (!cut.empty()) transport_.send_cut(node, cut);
}

void LogExchange::receive_answer(std::string_view node, bool has_more, bool usable) {
  Peer& peer = peers_[std::string(node)];
  peer.owed_got = true;
  peer.has_more = has_more;
  // Also if another node was quicker with the same records: that one may have no more.
  peer.ask_again = has_more && usable;
}

void LogExchange::flush(std::string_view leader, int64_t now_ms) {
  constexpr int64_t kWantIntervalMs = 10;
  now_ms_ = now_ms;
  push();
  if (wanted_ && !leader.empty() && now_ms >= next_want_ms_) {
    wanted_ = false;
    announce(leader, true);
    next_want_ms_ = now_ms + kWantIntervalMs;
  }
  for (const std::string& node : std::exchange(hurry_, {})) announce(node, true);
  for (auto& [node, peer] : peers_) {
    if (!paused_ && std::exchange(peer.ask_again, false)) announce(node, true);
    if (peer.wants_confirmation || peer.unconfirmed_bytes >= window_bytes_ / 4) announce(node, false);
  }
}

void LogExchange::push() {
  const LogId own = records_.own_log();
  const uint64_t last = held()[own];
  // Records of a writer that no node claims would make the leader try to retire it.
  if (std::exchange(written_, last) == 0 && last != 0) {
    for (const std::string& node : others_) announce(node, false);
  }
  for (auto& [node, peer] : peers_) {
    if (peer.pushed && *peer.pushed < last && std::ranges::contains(others_, node) && transport_.connected(node))
      push_to(node, peer);
  }
}

void LogExchange::push_to(std::string_view node, Peer& peer) {
  const LogId own = records_.own_log();
  const uint64_t lacking_bytes = own_bytes_above(std::max(peer.holds[own], peer.delivered));
  const uint64_t before = std::max({peer.pushed.value_or(0), peer.holds[own], records_.base(own)});
  const uint64_t limit = push_limit(peer);
  uint64_t& pushed = peer.pushed.emplace(before);
  const auto in_flight = [&] { return lacking_bytes - std::min(lacking_bytes, own_bytes_above(pushed)); };
  while (pushed < written_ && in_flight() < limit) {
    const RecordRange run = records_.range({own, pushed + 1}, written_, std::min(limit - in_flight(), kMessageBytes));
    transport_.send(node, run, Asked::kNo);
    pushed = run.last;
  }
  // The peer's periodic reports are enough while most of the window is free.
  if (pushed == before || in_flight() < limit / 2) return;
  transport_.send(node, empty_range(), Asked::kNo);
  if (peer.push_window.is_sampling()) return;
  peer.push_window.begin_sample(in_flight(), now_ms_);
  peer.sampled_push = pushed;
}

void LogExchange::announce(std::string_view node, bool at_once) {
  if (!transport_.connected(node)) return;
  Peer& peer = peers_[std::string(node)];
  const bool got = !paused_ && std::exchange(peer.owed_got, false);
  peer.has_asked = peer.wants_confirmation = false;
  peer.unconfirmed_bytes = 0;
  const uint64_t omitted = std::min(known_retirement_, peer.known_retirement);
  transport_.send(node,
                  Holdings{records_.own_log(), got, at_once, retired_.shorten(held(), omitted), known_retirement_});
}

void LogExchange::tick() {
  older_ = std::exchange(recent_, held());
  const bool asks = std::any_of(peers_.begin(), peers_.end(), [this](const auto& peer) {
    return !has_left(peer.first) && (peer.second.owed_got || !held().covers(peer.second.holds));
  });
  const bool tells_all = asks || announced_ != held() || announced_writer_ != records_.own_log();
  if (tells_all) {
    announced_ = held();
    announced_writer_ = records_.own_log();
  }
  for (const std::string& node : others_) {
    const auto peer = peers_.find(node);
    const bool is_unheard = peer == peers_.end() || !peer->second.heard;
    if (tells_all || is_unheard || peer->second.has_asked) announce(node, is_unheard);
  }
}

bool LogExchange::all_heard() const {
  return std::all_of(others_.begin(), others_.end(), [this](const std::string& node) {
    const auto peer = peers_.find(node);
    return peer != peers_.end() && peer->second.heard && transport_.connected(node);
  });
}

Clock LogExchange::held_by(std::string_view node) const {
  const auto peer = peers_.find(node);
  return peer == peers_.end() ? Clock() : peer->second.holds;
}

bool LogExchange::has_stopped_cleanly(std::string_view node) const {
  const auto peer = peers_.find(node);
  if (peer == peers_.end()) return false;
  const std::optional<Clock>& held_at_stop = peer->second.held_at_stop;
  return held_at_stop && records_.applied().covers(retired_.read(*held_at_stop));
}

uint64_t LogExchange::lag_bytes(std::string_view node) const {
  const auto found = peers_.find(node);
  const Peer unheard;
  const Peer& peer = found == peers_.end() ? unheard : found->second;
  uint64_t bytes = 0;
  for (const Dot& end : held().ahead_of(peer.holds)) {
    if (end.log != peer.writer) bytes += records_.bytes_above({end.log, peer.holds[end.log]});
  }
  return bytes - std::min(bytes, push_limit(peer));
}

std::string_view LogExchange::node_of(LogId writer) const {
  const auto peer = std::find_if(peers_.begin(), peers_.end(),
                                 [&](const auto& p) { return p.second.writer == writer && !has_left(p.first); });
  return peer == peers_.end() ? std::string_view() : std::string_view(peer->first);
}

bool LogExchange::has_backlog(std::string_view node) const {
  constexpr uint64_t kManyRecords = 10'000;
  const auto peer = peers_.find(node);
  if (peer == peers_.end()) return false;
  // Its first announcement on a link may have come before peer_connected(), which forgets it.
  if (!peer->second.heard) return peer->second.has_more;
  uint64_t records = 0;
  for (const Dot& end : peer->second.holds.ahead_of(held())) records += end.number - held()[end.log];
  return records > (peer->second.has_more ? 0 : kManyRecords);
}

// A node without a link, such as a leader that has just died, cannot complete a majority, whatever it holds.
bool LogExchange::has_own_backlog() const {
  constexpr uint64_t kManyWindows = 4;
  const auto is_away = [this](const std::string& node) { return !transport_.connected(node); };
  const auto is_behind = [&](const std::string& node) {
    const auto found = peers_.find(node);
    if (found == peers_.end() || is_away(node)) return false;
    const Peer& peer = found->second;
    return peer.lacks_more || (peer.pushed && own_bytes_above(*peer.pushed) > kManyWindows * push_limit(peer));
  };
  const auto behind = std::ranges::count_if(others_, is_behind);
  return behind > 0 && 2 * (behind + std::ranges::count_if(others_, is_away)) > std::ssize(others_);
}

}  // namespace capstan
