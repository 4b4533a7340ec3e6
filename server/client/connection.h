// A client's socket on its worker: receiving, the order of replies, sending, limits. What the commands mean is
// dispatcher.h's matter.
//
// Replies leave in the order of requests. While nothing is outstanding, commands write straight into the output buffer.
// A command that cannot be answered at once opens a place; from then on every reply has a place, and the first place
// that is filled moves to the output.
#pragma once

#include <event2/event.h>

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cluster/net/channel.h"
#include "lmdb-store/journal/journal_format.h"
#include "resp/output_buffer.h"
#include "resp/parser.h"
#include "server/client/connected_hosts.h"
#include "server/client/gateway.h"
#include "server/client/handshake_queue.h"
#include "server/client/pipeline/pipeline_driver.h"
#include "server/client/read_turn.h"
#include "server/client/reply_backlog.h"
#include "server/client/reply_batch.h"
#include "server/client/retryable_errors.h"
#include "server/client/session.h"
#include "server/client/waiting_command.h"
#include "server/execution/timer.h"
#include "server/stats/operation_stats.h"
#include "server/table/gather.h"

namespace capstan {

// How far a node's journals are synced, as one worker sees it.
struct SyncPoint {
  lmdb_store::Position position = 0;  // in the worker's own journal
  uint64_t round = 0;                 // of the worker's requests to sync all journals

  bool covers(const SyncPoint& other) const { return position >= other.position && round >= other.round; }
};

// The rest of EXEC when its queue holds commands that need no shard: they run here, in order, after the shard part.
struct FinishingTransaction;

class Connection {
 public:
  // Takes the descriptor over. With -1, the connection only lends its session to commands.
  Connection(ClientHost& host, int descriptor, uint64_t id, ClientPort port);
  ~Connection();
  Connection(const Connection&) = delete;
  Connection& operator=(const Connection&) = delete;

  Session session;
  resp::Parser parser;
  PendingOperation operation;  // of the command that is being dispatched
  PipelineDriver pipeline{session};

  // Once: addresses, socket options, whether the client may be here at all.
  void open();
  // Before open(): the gateway reads, writes and closes the socket.
  void attach(Gateway& gateway);
  // nullptr: the client speaks RESP, or the connection is dead.
  const Gateway* gateway() const { return gateway_; }
  // Whether AUTH has to come first.
  void require_authentication(bool required);
  // nullptr for a plain connection, and behind a gateway.
  const ssl_st* tls_connection() const { return channel_.tls_connection(); }

  // --- replies
  // Where a reply goes that is written now: the output, or a new place at the end. end_reply() when it is written.
  resp::OutputBuffer& begin_reply() {
    if (places_.empty() && (session.flags & (kReplyOff | kReplySkip)) == 0) [[likely]] {
      reply_begin_ = output_.size();
      return output_;
    }
    return begin_reply_slowly();
  }
  void end_reply(const resp::OutputBuffer& reply) {
    if (&reply != &output_) [[unlikely]]
      return end_reply_slowly();
    if (output_.size() > reply_begin_ && output_.view()[reply_begin_] == '-') [[unlikely]]
      end_error();
  }
  resp::OutputBuffer& output() { return output_; }

  // The number that open_place() will return.
  uint64_t next_place() const { return first_place_ + (places_.size() - head_); }
  // The requests before it have been answered.
  uint64_t first_place() const { return first_place_; }
  // A reply to come.
  uint64_t open_place(const RequestStep& step, WaitingCommand&& command);
  int64_t waited_ns(uint64_t number) { return place(number).command.waited_ns(); }
  // Call it before a command that follows outstanding ones: see retryable_errors.h.
  void next_command_writes(bool writes) { retryable_.next_command_writes(writes); }
  bool holds_errors() const { return retryable_.any_held(); }
  // A write is about to start, so the held errors become UNCERTAIN. It does not change the places.
  void release_errors_for_write();
  // The place waits for several parts.
  void gather_at(uint64_t place, std::unique_ptr<Gather> gather);
  void finish_at(uint64_t place, std::unique_ptr<FinishingTransaction> finishing);
  FinishingTransaction* finishing_at(uint64_t place);
  // weight: for Join::kPick. Ignored if the place is no more.
  void deliver(uint64_t place, uint32_t part, std::string_view reply, uint64_t weight);
  size_t outstanding() const { return places_.size() - head_; }
  // Argument bytes of outstanding commands (for back-pressure).
  void add_outstanding_bytes(size_t bytes) { outstanding_bytes_ += bytes; }
  // Sends bytes that are no reply (MONITOR's feed), behind the replies of all commands so far.
  void push(std::string_view bytes);

  // --- input
  // Commands as they came from the socket. They are taken at once, or kept.
  void process(std::string_view bytes);
  // Takes commands up again after something kept it from that.
  void resume();
  bool takes_commands() const {
    constexpr uint32_t kWaits =
        kStalled | kPostponed | kAwaitsReadIndex | kAwaitsQueue | kAwaitsReader | kAwaitsHangup | kClosing;
    return (session.flags & kWaits) == 0 && !too_much_outstanding();
  }
  size_t input_bytes() const { return input_.size(); }
  // When the input arrived. A backlog has the time of its first request.
  int64_t arrived_ms() const { return arrived_ms_; }
  // The command that it takes no others behind begins to wait.
  void block(std::unique_ptr<BlockedCommand> command);

  // --- sending
  // Sends what may leave. Called once per turn for a connection with new output.
  void send();
  // What is in the output now may leave only when the journals are synced up to `point`.
  void hold(SyncPoint point);
  // True if nothing is held any more.
  bool release(SyncPoint synced);
  // The reply to the next command may leave only when all journals of the node are synced.
  void sync_before_next_reply() { synced_places_end_ = next_place() + 1; }
  // Whether the output may have such a reply. Call it once before each send().
  bool take_sync_request() {
    const bool is_requested = synced_places_end_ != 0;
    if (is_requested && (outstanding() == 0 || first_place_ >= synced_places_end_)) synced_places_end_ = 0;
    return is_requested;
  }
  bool has_output() const { return !output_.empty(); }
  // Replies that wait to be sent, those behind an outstanding one included.
  size_t output_bytes() const { return output_.size() + place_bytes_; }
  bool holding() const { return !held_.empty(); }

  // --- limits
  // Called about once per second. Enforces timeouts and limits, notices clients that have gone, and frees empty
  // buffers.
  void check_limits();
  // Closes the connection if its output exceeds client-output-buffer-limit or maxmemory-clients.
  void check_output_limit();
  void close_for_output_limit();
  // The size at which the next command stops building its reply, and answers kReplyOverLimit.
  size_t max_reply_bytes() const;
  // Whether the gateway's limit is below the server's. Then kReplyOverLimit is an ordinary reply.
  bool gateway_limits_replies() const;
  // The field tot-mem of CLIENT LIST.
  size_t memory_bytes() const {
    const size_t requests = input_.capacity() + parser.memory() + submitted_bytes();
    const size_t replies = output_.capacity() + places_.capacity() * sizeof(Place) + place_bytes_;
    const size_t at_gateway = gateway_ != nullptr ? gateway_->memory_bytes() : 0;
    return sizeof(Connection) + requests + replies + at_gateway + session.memory_bytes() + pipeline.memory_bytes();
  }
  // Tells ClientShares the size of its requests and replies, or that they do not count.
  void count_in_shares(bool counts);
  // Counts new output, and enforces the hard limit for it. Returns false if the connection has closed.
  bool note_output_growth();
  // Called ten times a second while the connection is paused by ReplyBacklog.
  void check_backlog();
  // Whether the client has for seconds neither read its replies nor continued its unfinished request.
  bool is_stalled() const;
  // Closes the connection because of maxmemory-clients.
  void evict();
  // Precondition: the connection is dead, and no command is running.
  void drop_buffers();

  // --- the end
  // After the output was sent; no further command is taken.
  void close_after_output();
  // The same for a client that may still be sending. Closing a socket with unread input would discard the replies in
  // it, so this ends only the output, and waits for the client to close. The caller bounds that wait.
  void close_gracefully() {
    awaits_client_close_ = true;
    close_after_output();
  }
  // At once, without sending anything.
  void close_now();
  // The client sends no more, though some of its input may still be unread.
  bool has_ended() const { return ended_ || has_hung_up_; }
  // While no command is taken, reads up to so much input to find its end. 0 restores the usual amount.
  void read_ahead(size_t bytes);
  // The client has left while this node could not serve it. Its commands that have not started get an error.
  void abandon();
  bool dead() const { return dead_; }

  // One line of CLIENT LIST, without the newline.
  std::string describe() const;
  // Its field `flags`.
  std::string flag_letters() const;
  int descriptor() const { return descriptor_; }

  // Is on the worker's list of connections to send at the end of the turn.
  bool listed = false;
  size_t counted_bytes = 0;  // by ClientEviction

 private:
  struct Place {
    bool ready = false;
    bool discard = false;  // CLIENT REPLY OFF or SKIP
    bool begins_batch = false;
    RetryableErrors::Command retry;
    size_t gathered_bytes = 0;
    resp::OutputBuffer bytes;
    std::string pushed;  // sent behind it
    std::unique_ptr<Gather> gather;
    std::unique_ptr<FinishingTransaction> finishing;
    WaitingCommand command;
    PendingOperation operation;
  };
  struct Held {
    SyncPoint point;
    uint64_t end;  // in bytes ever put out
  };
  static constexpr size_t kMaxOutstandingBytes = 1 << 20;
  static constexpr size_t kBytesPerRequest = 768;     // of its task or held reply, besides the arguments
  static constexpr size_t kMaxBatchBytes = 64 << 10;  // of replies that wait for the rest of their batch
  static constexpr size_t kMaxSentBytes = 512 << 10;  // per turn
  // While no command is taken, this much input is read nevertheless: a client that goes is noticed at once.
  static constexpr size_t kReadAhead = 64 << 10;
  // More behind a blocked command, which must not take an element for a client that has gone.
  static constexpr size_t kBlockedReadAhead = 16 << 20;

  static void on_readable(evutil_socket_t, short, void* self);
  static void on_writable(evutil_socket_t, short, void* self);
  void receive();
  bool awaits_turn_to_read();
  void take_turn_to_read();
  size_t dispatch(std::string_view input);
  bool holds_large_reply() const { return large_replies_end_ > first_place_; }
  void take_held_input();
  void note_arrival();
  void receive_into_own(size_t bytes);
  bool received(ssize_t result);
  void receive_held_input();
  void close_for_tls(const Error& error);
  bool all_sent() const { return output_.empty() && outstanding() == 0 && (socket_lost_ || channel_.unsent() == 0); }
  void end_of_input();
  void end_output();
  void lose_socket();
  void give_up_waiting();
  void announce_departure();
  // Of a client whose input is not read now.
  void notice_hangup();
  void want_reads(bool wanted);
  void want_writes(bool wanted);
  bool too_much_outstanding() const {
    return outstanding() >= std::min(pipeline.max_requests(), fair_requests_) ||
           outstanding_bytes_ >= kMaxOutstandingBytes;
  }
  size_t submitted_bytes() const { return outstanding_bytes_ + outstanding() * kBytesPerRequest; }
  resp::OutputBuffer& begin_reply_slowly();
  void end_reply_slowly();
  void end_error();
  Place& place(uint64_t number) { return places_[head_ + (number - first_place_)]; }
  Place& add_place();
  void fill(uint64_t number, std::string_view reply);
  void move_ready_places();
  size_t sendable_bytes();
  bool holds_retryable_errors() const { return gateway_ == nullptr; }  // a gateway reports each command's own outcome
  bool holds_immediate_errors() const;
  bool waits_for_rest_of_pipeline();
  void release_retryable_errors();
  void limit_holding();
  void keep(uint64_t number, std::string_view reply);
  void note_progress();
  bool waits_for_server() const;
  bool is_idle_too_long() const;
  void free_empty_buffers();

  ClientHost& host_;
  const int descriptor_;
  cluster::Channel channel_;
  std::unique_ptr<HandshakeQueue::Entry> handshake_;  // until the TLS handshake has ended
  std::unique_ptr<ConnectedHosts::Entry> sentinel_host_;
  Gateway* gateway_ = nullptr;
  event* read_event_;
  event* write_event_ = nullptr;
  Timer pipeline_timer_;
  Timer holding_timer_;  // for a held error at the first place
  ReplyBatch batch_;
  ReadTurn read_turn_{session};
  ReplyBacklog backlog_{session};
  bool reading_ = false;
  bool ended_ = false;  // the client sends no more
  bool has_hung_up_ = false;
  bool awaits_client_close_ = false;
  bool socket_lost_ = false;  // the commands that have arrived still run, and their replies are dropped
  bool writing_ = false;
  bool is_gateway_full_ = false;  // it has left replies in the output
  bool dead_ = false;
  resp::OutputBuffer output_;
  size_t reply_begin_ = 0;    // in output_, of the reply that is being written
  resp::OutputBuffer input_;  // an incomplete command, or what came while none was taken
  size_t read_ahead_ = kReadAhead;
  int64_t arrived_ms_ = 0;
  bool has_unread_input_ = false;  // in the socket, since reading was stopped

  std::vector<Place> places_;  // from head_ on
  size_t head_ = 0;
  uint64_t first_place_ = 0;  // the number of places_[head_]
  size_t outstanding_bytes_ = 0;
  size_t fair_requests_ = SIZE_MAX;  // how many may be outstanding while requests fill their share
  size_t place_bytes_ = 0;           // of what places_ hold
  size_t counted_replies_ = 0;       // output_bytes() at the last count_in_shares()
  uint64_t large_replies_end_ = 0;   // behind the last place that has held a large reply or part
  RetryableErrors retryable_;
  bool write_awaits_errors_ = false;
  size_t request_bytes_ = 0;  // received since replies were last sent

  uint64_t sent_ = 0;               // bytes ever sent
  uint64_t synced_places_end_ = 0;  // 0: no reply has asked for a sync
  std::vector<Held> held_;
  uint64_t released_ = 0;  // while anything is held: bytes up to here may leave
  int64_t over_soft_limit_since_ms_ = 0;
  // The first check_limits() after the last progress. The time of the progress itself would be that of its loop
  // iteration's start, which a slow command can make arbitrarily old.
  std::optional<int64_t> idle_since_ms_;
};

}  // namespace capstan
