// Decides when a link has failed or its peer is frozen, and estimates its round trip. No sockets and no clock: Link
// supplies the samples.
#pragma once

#include <cstdint>
#include <deque>

namespace capstan::cluster {

// The kernel's view of a TCP connection. All zero for other sockets.
struct TcpSample {
  bool unacknowledged = false;  // sent data awaits its acknowledgement
  int64_t since_acknowledgement_ms = 0;
  int64_t min_round_trip_ms = 0;
  int64_t smoothed_round_trip_ms = 0;  // includes queueing and delayed acknowledgements
  int64_t round_trip_variation_ms = 0;
  uint64_t acknowledged_bytes = 0;
  int64_t lost_segments = 0;  // retransmitted, and not reported as duplicates
  int64_t sent_segments = 0;  // with data; wraps at 32 bits
};

// Decides whether the path to a peer is lossy: from a lasting loss of over 5 % of the segments, until it is below 0.5
// %. The gap keeps a steady rate from switching back and forth. It outlives connections, because loss breaks them.
class PacketLoss {
 public:
  void begin_connection() { previous_ = {}; }
  void add(const TcpSample& tcp, int64_t now_ms);
  bool is_lossy() const { return is_lossy_; }

 private:
  TcpSample previous_;
  bool is_lossy_ = false;
  int64_t excess_ = 0;  // segments that would have to arrive to bring the rate down to the threshold
  int64_t window_start_ms_ = 0;
};

// Shared by a node's links, because a transfer on one of them fills the queues that all of them use.
struct Congestion {
  int64_t until_ms = 0;
};

// A link has failed when the other machine acknowledges nothing for `silence_ms`. That is less than TCP needs to
// retransmit a segment, so a distant, lossy or congested link gets the time for two retransmissions in addition.
class LinkHealth {
 public:
  static constexpr int kSamplesPerSilence = 4;

  LinkHealth(int64_t silence_ms, Congestion& congestion) : silence_ms_(silence_ms), congestion_(congestion) {}

  // `bulk`: a large transfer is under way in either direction. Returns false if the link has failed.
  bool check(const TcpSample& tcp, bool bulk, int64_t now_ms);

  // From now on, the peer counts as frozen after a silence of `freeze_ms`, or longer on a slow network.
  void expect_keepalives(int64_t freeze_ms) { freeze_ms_ = freeze_ms; }
  // Call after each check(). `silent`: nothing has arrived since the previous call. Returns true once per freeze.
  bool peer_froze(bool silent);
  bool frozen() const { return frozen_; }

  void add_round_trip(int64_t microseconds);
  // The least of the recent measurements, so that a busy peer does not count as a distant one. 0 without any.
  int64_t round_trip_us() const;

 private:
  void note_conditions(const TcpSample& tcp, bool bulk, int64_t now_ms);
  int64_t timeout_ms(const TcpSample& tcp, int64_t now_ms) const;

  const int64_t silence_ms_;
  Congestion& congestion_;
  std::deque<int64_t> round_trips_us_;
  TcpSample previous_;
  bool previous_bulk_ = false;
  int64_t checked_ms_ = 0;
  int64_t waited_ms_ = 0;  // for an acknowledgement
  int64_t freeze_ms_ = 0;  // 0: the peer has promised no keepalives
  int64_t silent_samples_ = 0;
  bool frozen_ = false;
  int64_t counted_losses_ = 0;
  std::deque<int64_t> loss_times_ms_;  // of the recent samples that showed new losses
};

}  // namespace capstan::cluster
