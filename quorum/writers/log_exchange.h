// Spreads writers' logs among the replicas of a shard. A node pushes its own new records at once, within a window for
// each peer. What was lost on the way, or while a node was away, is found by what each says that it holds, some ten
// times a second while anything changes. Only one answer per peer is on its way at a time, however large the records
// are and slow the link is. Pushes and answers both adapt their size to the link (send_window.h).
//
// A state machine without I/O.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "quorum/model/retired_writers.h"
#include "quorum/writers/send_window.h"
#include "quorum/writers/writer_protocol.h"

namespace capstan {

class LogExchange {
 public:
  // Of records that are sent together, if it is not one alone.
  static constexpr uint64_t kMessageBytes = uint64_t{1} << 20;

  // slice_bytes: the most that an answer contains of one log.
  LogExchange(const HeldRecords& records, const RetiredWriters& retired, WriterTransport& transport,
              uint64_t slice_bytes)
      : records_(records), retired_(retired), transport_(transport), slice_bytes_(slice_bytes) {}
  // window_bytes: the most pushed records that a peer may leave unconfirmed, on the fastest link.
  void set_limits(uint64_t slice_bytes, uint64_t window_bytes) {
    slice_bytes_ = slice_bytes;
    window_bytes_ = window_bytes;
  }

  // --- input
  // The other nodes that hold the shard.
  void set_others(std::vector<std::string> others);
  // A replica may have been created or deleted behind a link that stayed up: it has missed all that was sent so far.
  void restart();
  void peer_connected(std::string_view node);
  void set_round_trip(std::string_view node, int64_t round_trip_ms);
  void receive(std::string_view node, Holdings holdings);
  // The node shuts down, and holds these records.
  void receive_stop(std::string_view node, Clock held) { peers_[std::string(node)].held_at_stop = std::move(held); }
  // Records from the node were taken.
  void note_taken(std::string_view node, uint64_t bytes) { peers_[std::string(node)].unconfirmed_bytes += bytes; }
  // The node has sent an empty range.
  void confirm_soon(std::string_view node) { peers_[std::string(node)].wants_confirmation = true; }
  // The node's answer to a request has arrived. usable: its first record is held now.
  void receive_answer(std::string_view node, bool has_more, bool usable);
  // Asks the node, with the next flush(), for the records that this replica lacks.
  void request_missing(std::string_view node) { hurry_.emplace_back(node); }
  // The same of the leader, at a limited rate.
  void request_from_leader() { wanted_ = true; }
  // This replica has applied the retirements up to that index of log R.
  void set_known_retirement(uint64_t index);
  // While paused, answers are not acknowledged, so no further ones come. Pushed records still do.
  void set_paused(bool paused) { paused_ = paused; }

  // --- output
  // Once per turn, when the journal was written: sends new records and requests. leader: empty if none is known.
  void flush(std::string_view leader, int64_t now_ms);
  // About every 100 ms: tells the others what this replica holds, if that changed or it lacks something. It also asks
  // each peer that it has not heard, and answers each peer that has asked. Otherwise it sends nothing.
  void tick();

  // --- state
  const std::vector<std::string>& others() const { return others_; }
  uint64_t known_retirement() const { return known_retirement_; }
  // Every other replica is connected, and has said since what it holds and writes.
  bool all_heard() const;
  // What another node holds, as far as it has said.
  Clock held_by(std::string_view node) const;
  // The node has announced its shutdown on its last link, and this replica has applied all records that it held.
  bool has_stopped_cleanly(std::string_view node) const;
  // The size of the records that the node lacks, beyond one window of pushed records.
  uint64_t lag_bytes(std::string_view node) const;
  // Another node that says that it writes this log; empty: none does.
  std::string_view node_of(LogId writer) const;
  // That node holds much that this one lacks. As the leader it could commit nothing until that has spread.
  bool has_backlog(std::string_view node) const;
  // The same of this node: every majority that it can reach has a node that lacks much of what it holds.
  bool has_own_backlog() const;

 private:
  struct Peer {
    // These three are numbers of this node's own log. A peer drops the records behind a gap, so none are pushed then.
    std::optional<uint64_t> pushed;
    uint64_t delivered = 0;  // none up to here is still on its way
    uint64_t pushed_before_answer = 0;
    uint64_t unconfirmed_bytes = 0;  // taken from it since this node's last announcement
    Clock holds;
    LogId writer;
    bool heard = false;       // since the connection was made
    bool has_asked = false;   // since this node's last announcement to it
    bool awaits_got = false;  // it was sent what it lacked; more only when it says that this has come, or connects anew
    bool owed_got = false;    // it is to hear that what it sent on request has come
    bool ask_again = false;   // and to send more at once
    bool has_more = false;    // its last answer left records out
    bool lacks_more = false;  // this node's last answer did
    bool wants_confirmation = false;
    uint64_t known_retirement = 0;
    uint64_t written_before_answer = 0;  // of this node's own log
    uint64_t sampled_push = 0;           // the record that push_window is timing
    SendWindow push_window = {};
    SendWindow answer_window = {};
    int64_t round_trip_ms = 0;
    std::optional<Clock> held_at_stop = {};
  };

  const Clock& held() const { return records_.held(); }
  bool has_left(std::string_view node) const { return left_.contains(node); }
  uint64_t push_limit(const Peer& peer) const { return std::min(peer.push_window.bytes(), window_bytes_); }
  RecordRange empty_range() const { return {records_.own_log(), written_ + 1, written_}; }
  void push();
  void push_to(std::string_view node, Peer& peer);
  bool outpaces_answers(const Peer& peer, const RecordRange& slice) const;
  uint64_t own_bytes_above(uint64_t number) const { return records_.bytes_above({records_.own_log(), number}); }
  void announce(std::string_view node, bool at_once);
  void send_missing(std::string_view node, Peer& peer, const Clock& most);

  const HeldRecords& records_;
  const RetiredWriters& retired_;
  WriterTransport& transport_;
  uint64_t slice_bytes_;
  uint64_t window_bytes_ = kMessageBytes;
  std::vector<std::string> others_;
  std::map<std::string, Peer, std::less<>> peers_;
  std::set<std::string, std::less<>> left_;  // nodes that were among the others and are no more
  uint64_t known_retirement_ = 0;
  int64_t now_ms_ = 0;  // of the last flush()
  bool paused_ = false;
  uint64_t written_ = 0;            // of its own log, at the last flush()
  std::vector<std::string> hurry_;  // nodes that are asked at once for what this one lacks
  bool wanted_ = false;
  int64_t next_want_ms_ = 0;
  std::optional<Clock> announced_;
  LogId announced_writer_;
  Clock recent_;  // what was held at the last tick
  Clock older_;   // and at the one before: what was on its way to others then has come
};

}  // namespace capstan
