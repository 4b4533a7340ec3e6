// One connection to another node, from its handshake on (handshake.h): framing, one receive per readiness, one send per
// turn, bounds. What it is made of is the matter of channel.h, which links there are that of links.h.
//
// Messages keep their order, except that urgent ones go first: a large value on its way must not delay heartbeats and
// votes. Of more than kPartBytes each turn sends one piece, as a message of its own, and before it what is urgent; the
// pieces, one behind the other, are whole messages again:
//
//   part <bytes>
//
// Where a peer is silent, `alive` is sent, so that there always is something that its machine has to acknowledge.
// `alive ping <time>` is answered with `alive pong <time>`, which measures the round trip.
//
// `alive within <ms>` promises that the sender is never silent for that long while its process runs, because a
// KeepaliveThread serves the link. Only a peer that has made this promise can be reported as frozen. That thread sends
// `alive computing 0` while an event loop of the sender is in a long computation.
//
// `alive knows <proofs>` replaces the sender's proofs of the handshake with those of its current secrets.
//
// Thread: the owner's, which turns the event base and calls send() once per turn; that also sends what the handshake
// says. A link that is broken stays dead and calls nobody any more; the owner frees it, but not in a call that it got
// from that link.
#pragma once

#include <event2/event.h>

#include <atomic>
#include <cstdint>
#include <mutex>
#include <span>
#include <string>
#include <string_view>

#include "base/result.h"
#include "cluster/net/channel.h"
#include "cluster/net/handshake.h"
#include "cluster/net/link_health.h"
#include "cluster/net/send_queue.h"
#include "resp/output_buffer.h"
#include "resp/parser.h"

namespace capstan::cluster {

inline constexpr uint64_t kMaxMessageBytes = (uint64_t{512} << 20) + (uint64_t{1} << 20);

struct LinkLimits {
  // Of one message, received. A larger one breaks the link.
  uint64_t max_message_bytes = kMaxMessageBytes;
  // Of output that waits, besides the largest message in it: a single message may be larger than all that may wait
  // behind it. More breaks the link: a peer that does not read is as good as gone. Enough for what a few hundred
  // clients send at once, of values of 1 MB.
  size_t max_backlog_bytes = size_t{256} << 20;
  // From the start of the connection to the last proof; TLS's handshake is part of it. A distant peer gets several
  // round trips more.
  int64_t handshake_timeout_ms = 2000;
  // A guest's connection is closed this long after the handshake.
  int64_t guest_timeout_ms = 10'000;
  // The other machine has not acknowledged (TCP) for so long what was sent: more breaks the link. A process may take
  // far longer over a command, and its machine still answers. LinkHealth extends it on a slow network.
  int64_t silence_ms = 1000;
  // A peer counts as frozen when nothing has arrived for this long, or for the peer's own value if that is larger.
  // Above 0, the owner must call keep_alive() several times within this time.
  int64_t freeze_ms = 0;
};

// What is known of a large message while it arrives. RESP announces the size of each word only just before that word.
struct ArrivingMessage {
  uint64_t bytes = 0;  // so far, and the rest of the current word
  uint64_t words = 0;  // of the whole message
};

class Link {
 public:
  class Owner {
   public:
    virtual ~Owner() = default;
    // A buffer that all links receive in; what is in it is done with before any of them receives again.
    virtual std::span<char> receive_room() = 0;
    // The peer has proved who it is. What it sends comes to on_message() from now on.
    virtual void on_proven(Link& link) = 0;
    // The words live during the call. It may close the link.
    virtual void on_message(Link& link, std::span<const std::string_view> words) = 0;
    // A large message is arriving. Called before the link allocates that size, and again for each further MiB.
    virtual void on_arriving(Link&, const ArrivingMessage&) {}
    // The link is dead, its socket closed; also by close().
    virtual void on_broken(Link& link, const Error& why) = 0;
    // The peer's keepalives have stopped. Called once per silence; the link stays open.
    virtual void on_frozen(Link&) {}
    // The peer is in a long computation. Called for each of its keepalives.
    virtual void on_computing(Link&) {}
    // peer_knows() may have changed. It may close the link.
    virtual void on_secrets(Link&) {}
    // Called several times per LinkLimits::silence_ms.
    virtual void on_sample(Link&, const TcpSample&) {}

    Congestion congestion;
    // During on_message() for a large message, it owns the words and their bytes. The owner may take it.
    SharedBytes large_message;
  };
  enum class State : uint8_t { kConnecting, kConnected };
  enum class Lane : uint8_t { kOrdered, kUrgent };
  static constexpr std::string_view kAliveMessage = "alive";

  // The channel is over a socket that is being connected, or one that was accepted. `where`: for the log.
  Link(event_base* base, Owner& owner, const LinkLimits& limits, Channel channel, State state, std::string where,
       Handshake handshake);
  // Says nothing to the owner.
  ~Link();
  Link(const Link&) = delete;
  Link& operator=(const Link&) = delete;

  // Bytes to send first on a connection that is being made, outside TLS: a relay's ticket.
  void set_preamble(std::string bytes) { preamble_ = std::move(bytes); }
  // Where a message is to be appended, whole, before the next call of begin() or send(). nullptr: too much waits, and
  // the next send() breaks the link. Urgent messages are small, and keep their order among each other. Precondition:
  // proven().
  resp::OutputBuffer* begin(Lane lane = Lane::kOrdered);
  // Appends one message to the ordered lane.
  void append(std::span<const std::string> words);
  // Appends and empties `messages`. Precondition: proven().
  void append(Lanes& messages);
  // Sends what the socket takes.
  void send();
  // Moves what was appended since begin() to the queue, so that it precedes the messages of a later send_now().
  void end();
  // Any thread. Queues and empties `messages`, and sends what the socket takes. Returns false if the owner must call
  // send() for the rest. Precondition: proven().
  bool send_now(Lanes& messages);
  // Any thread. Sends something, unless the link has done so since the last call and there is no computation to report.
  void keep_alive(bool computing);
  // Proves this node's current secrets to the peer. Precondition: proven().
  void announce_secrets();
  // Breaks the link. The owner's on_broken() is called before this returns.
  void close(const Error& why);

  bool dead() const { return channel_.descriptor() < 0; }
  bool proven() const { return handshake_.done(); }
  // The peer's keepalives have stopped, and nothing has arrived since.
  bool frozen() const { return health_.frozen() && silent_; }
  bool guest() const { return handshake_.guest(); }
  bool peer_knows(std::string_view secret) const { return handshake_.peer_knows(secret); }
  int64_t round_trip_us() const { return health_.round_trip_us(); }
  const std::string& peer() const { return handshake_.peer(); }
  uint64_t peer_process() const { return handshake_.peer_process(); }
  const std::string& where() const { return where_; }
  size_t backlog() const;
  // Of its input and output buffers, without those that SharedBytes::total_bytes() counts.
  size_t memory_bytes() const;
  // The other side has sent at least a byte.
  bool heard() const { return channel_.heard(); }

 private:
  struct Stream {
    explicit Stream(const resp::Limits& limits) : parser(limits) {}
    size_t memory_bytes() const { return parser.memory() + words.capacity() * sizeof(words[0]) + input.capacity(); }

    resp::Parser parser;
    resp::Arguments words;
    resp::OutputBuffer input;  // a message that is not complete
  };

  static void on_readable(evutil_socket_t, short, void* self);
  static void on_writable(evutil_socket_t, short, void* self);
  static void on_deadline(evutil_socket_t, short, void* self);
  void set_deadline(int64_t microseconds);
  void look_for_life();
  void schedule_look();
  void send_alive(std::initializer_list<std::string_view> arguments);
  void take_alive(std::span<const std::string_view> words);
  void finish_connecting();
  void receive();
  void receive_into_own();
  size_t read_channel(std::span<char> room);
  bool write_channel();
  size_t process(Stream& stream, std::string_view input);
  bool take(const Stream& stream, std::span<const std::string_view> words, size_t bytes);
  void take_large(size_t end, size_t bytes);
  void take_part(std::span<const std::string_view> words);
  void expect_rest();
  void advance_handshake(size_t bytes);
  uint64_t max_bytes() const;
  void enqueue(Lanes& messages);
  bool write_queue();
  void want_writes(bool wanted);
  Error ended(Error why) const;

  Owner& owner_;
  const LinkLimits& limits_;
  // Guards what keep_alive() uses: I/O on channel_, output_ and the two flags. Never held during a call to the owner.
  mutable std::mutex channel_mutex_;
  bool handshake_queued_ = false;  // its last message has reached output_, so that keepalives may follow
  bool sent_recently_ = false;
  Channel channel_;  // closed: dead
  State state_;
  const std::string where_;
  std::string preamble_;
  Handshake handshake_;
  size_t handshake_bytes_ = 0;  // received in whole messages
  event* read_event_;
  event* write_event_;
  event* deadline_;  // of the handshake; then of the next look_for_life()
  bool writing_ = false;
  bool more_to_read_ = false;  // in the channel's buffer
  bool silent_ = false;        // nothing was received since the last look
  bool handshake_extended_ = false;
  int64_t next_ping_ms_ = 0;
  LinkHealth health_;

  resp::Limits parser_limits_;
  Stream received_;               // from the socket
  Stream pieced_;                 // from parts
  resp::OutputBuffer output_;     // what the socket gets next, whole messages at its end
  uint64_t announced_bytes_ = 0;  // to on_arriving(), of the message in pieced_
  Lanes staged_;                  // the owner's latest messages

  // Taken before channel_mutex_. It is a lock of its own so that copying a large message delays no keepalive.
  mutable std::mutex queue_mutex_;
  SendQueue queue_;
  std::atomic<bool> overflowed_ = false;
  std::atomic<bool> needs_owner_ = true;  // send() has work besides staged_
};

}  // namespace capstan::cluster
