#include "cluster/net/link.h"

#include <sys/socket.h>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <optional>

#include "base/check.h"
#include "base/clock.h"
#include "cluster/net/address.h"
#include "resp/number.h"
#include "resp/writer.h"

namespace capstan::cluster {
namespace {

// Of a message that is not complete, at least so much is received at once.
constexpr size_t kReadBytes = 64 << 10;
constexpr char kArray = '*';
// A transaction that a client may send has more words than a command; its bytes are limited.
constexpr uint32_t kMaxWords = uint32_t{1} << 30;
constexpr std::string_view kEncodedKeepalive = "*1\r\n$5\r\nalive\r\n";
constexpr std::string_view kEncodedComputing = "*3\r\n$5\r\nalive\r\n$9\r\ncomputing\r\n$1\r\n0\r\n";
constexpr int64_t kPingIntervalMs = 250;
constexpr int64_t kHandshakeRoundTrips = 12;  // four with TLS, and retransmissions

struct ParsedMessage {
  std::string_view view() const { return bytes.view(); }

  resp::OutputBuffer bytes;
  resp::Arguments words;
};

Error protocol_error(std::string what) { return Error{ErrorCode::kInvalid, std::move(what)}; }

event* make_event(event_base* base, int descriptor, short what, event_callback_fn callback, void* link) {
  event* const made = event_new(base, descriptor, what, callback, link);
  CHECK(made != nullptr);
  return made;
}

}  // namespace

Link::Link(event_base* base, Owner& owner, const LinkLimits& limits, Channel channel, State state, std::string where,
           Handshake handshake)
    : owner_(owner),
      limits_(limits),
      channel_(std::move(channel)),
      state_(state),
      where_(std::move(where)),
      handshake_(std::move(handshake)),
      read_event_(make_event(base, channel_.descriptor(), EV_READ | EV_PERSIST, &Link::on_readable, this)),
      write_event_(make_event(base, channel_.descriptor(), EV_WRITE | EV_PERSIST, &Link::on_writable, this)),
      deadline_(make_event(base, -1, 0, &Link::on_deadline, this)),
      health_(limits.silence_ms, owner.congestion),
      parser_limits_{.max_bulk_bytes = limits.max_message_bytes, .max_arguments = kMaxWords},
      received_(parser_limits_),
      pieced_(parser_limits_) {
  received_.parser.set_authenticated(false);
  set_deadline(limits.handshake_timeout_ms * 1000);
  if (state_ == State::kConnecting) {
    want_writes(true);
  } else {
    CHECK(event_add(read_event_, nullptr) == 0);
  }
}

Link::~Link() {
  for (event* const each : {read_event_, write_event_, deadline_}) event_free(each);
}

void Link::close(const Error& why) {
  if (dead()) return;
  for (event* const each : {read_event_, write_event_, deadline_}) CHECK(event_del(each) == 0);
  {
    const std::lock_guard lock(channel_mutex_);
    channel_.close();
  }
  owner_.on_broken(*this, why);
}

// What there is to say about a connection that ended for a reason of no interest by itself.
Error Link::ended(Error why) const {
  if (state_ == State::kConnecting || proven() || why.code == ErrorCode::kInvalid) return why;
  const Error unfinished = channel_.handshaking() ? channel_.unfinished() : handshake_.unfinished();
  return Error{ErrorCode::kInvalid, why.message + ": " + unfinished.message};
}

// ---- the handshake

void Link::set_deadline(int64_t microseconds) {
  const timeval delay{microseconds / 1'000'000, microseconds % 1'000'000};
  CHECK(event_add(deadline_, &delay) == 0);
}

void Link::on_deadline(evutil_socket_t, short, void* self) {
  auto* const link = static_cast<Link*>(self);
  if (link->proven() && !link->guest()) return link->look_for_life();
  const int64_t round_trip_ms = sample_tcp(link->channel_.descriptor()).min_round_trip_ms;
  if (round_trip_ms > 0 && !std::exchange(link->handshake_extended_, true)) {
    return link->set_deadline(kHandshakeRoundTrips * round_trip_ms * 1000);
  }
  link->close(link->ended(Error{ErrorCode::kIo, "no answer in time"}));
}

void Link::finish_connecting() {
  int error = 0;
  socklen_t size = sizeof error;
  CHECK(getsockopt(channel_.descriptor(), SOL_SOCKET, SO_ERROR, &error, &size) == 0);
  if (error != 0) return close(system_error(error, "cannot connect"));
  if (!preamble_.empty() &&
      ::send(channel_.descriptor(), preamble_.data(), preamble_.size(), MSG_NOSIGNAL) != std::ssize(preamble_)) {
    return close(system_error(errno, "cannot send"));
  }
  state_ = State::kConnected;
  want_writes(false);
  CHECK(event_add(read_event_, nullptr) == 0);
  handshake_.begin(staged_.urgent);  // sent at the end of this turn
}

void Link::advance_handshake(size_t bytes) {
  handshake_bytes_ += bytes;
  handshake_.bind(channel_.binding());
  const Result<> taken = handshake_.receive(received_.words, staged_.urgent);
  if (!taken) return close(taken.error());
  if (!handshake_.done()) return;
  if (guest()) {
    set_deadline(limits_.guest_timeout_ms * 1000);
  } else {
    schedule_look();
    if (limits_.freeze_ms > 0) send_alive({"within", std::to_string(limits_.freeze_ms)});
  }
  received_.parser.set_authenticated(true);
  owner_.on_proven(*this);
}

// ---- whether the peer can be reached

// All links look at the same moments, and so share a wake-up. A look that comes late leaves out a moment that is near.
void Link::schedule_look() {
  const int64_t interval_us = std::max<int64_t>(limits_.silence_ms * 1000 / LinkHealth::kSamplesPerSilence, 1);
  const int64_t now_us = monotonic_ns() / 1000;
  set_deadline((now_us + interval_us * 3 / 2) / interval_us * interval_us - now_us);
}

void Link::look_for_life() {
  const int64_t now_ms = monotonic_ms();
  std::unique_lock lock(queue_mutex_);
  const bool bulk = queue_.sends_bulk() || !pieced_.input.empty();
  lock.unlock();
  const TcpSample tcp = sample_tcp(channel_.descriptor());
  owner_.on_sample(*this, tcp);
  if (!health_.check(tcp, bulk, now_ms)) {
    return close(Error{ErrorCode::kIo, "its machine does not answer"});
  }
  if (now_ms >= next_ping_ms_) {
    next_ping_ms_ = now_ms + kPingIntervalMs;
    send_alive({"ping", std::to_string(monotonic_ns())});
  } else if (silent_) {
    send_alive({});
  }
  schedule_look();
  if (health_.peer_froze(std::exchange(silent_, true))) owner_.on_frozen(*this);
}

void Link::keep_alive(bool computing) {
  const std::lock_guard lock(channel_mutex_);
  if (dead() || !handshake_queued_ || (std::exchange(sent_recently_, false) && !computing)) return;
  // The rest of a partly sent message serves as a keepalive too.
  if (output_.empty() && channel_.unsent() == 0) output_.append(computing ? kEncodedComputing : kEncodedKeepalive);
  write_channel();  // after a failure, the owner's next read or write fails as well
}

void Link::send_alive(std::initializer_list<std::string_view> arguments) {
  resp::Writer writer(staged_.urgent, resp::Protocol::kResp2);
  writer.array(1 + arguments.size());
  writer.bulk(kAliveMessage);
  for (const std::string_view argument : arguments) writer.bulk(argument);
}

void Link::announce_secrets() { send_alive({"knows", handshake_.current_proofs()}); }

void Link::take_alive(std::span<const std::string_view> words) {
  if (words.size() == 3 && words[1] == "knows") {
    handshake_.take_proofs(words[2]);
    return owner_.on_secrets(*this);
  }
  const std::optional<int64_t> number = words.size() == 3 ? resp::parse_integer(words[2]) : std::nullopt;
  if (!number || *number < 0) return;
  if (words[1] == "within") return health_.expect_keepalives(std::max(*number, limits_.freeze_ms));
  if (words[1] == "computing") return owner_.on_computing(*this);
  if (words[1] == "ping") return send_alive({"pong", words[2]});
  const int64_t elapsed_ns = monotonic_ns() - *number;
  if (words[1] == "pong" && elapsed_ns >= 0) health_.add_round_trip(elapsed_ns / 1000);
}

// ---- receiving

void Link::on_readable(evutil_socket_t, short, void* self) {
  auto* const link = static_cast<Link*>(self);
  link->silent_ = false;  // even if only part of a TLS record has arrived
  do {
    link->receive();
  } while (!link->dead() && link->more_to_read_);
}

void Link::receive() {
  if (!received_.input.empty()) return receive_into_own();
  const std::span<char> room = owner_.receive_room();
  const size_t bytes = read_channel(room);
  if (bytes == 0) return;
  const std::string_view input(room.data(), bytes);
  const size_t done = process(received_, input);
  if (!dead()) received_.input.append(input.substr(done));
}

// The rest of a message that is not complete, in place however large it is.
void Link::receive_into_own() {
  resp::OutputBuffer& input = received_.input;
  const size_t wanted = proven() ? std::max(received_.parser.needed(), kReadBytes) : kMaxHandshakeBytes;
  const size_t bytes = read_channel({input.prepare(wanted), wanted});
  if (bytes == 0) return;
  input.commit(bytes);
  input.consume(process(received_, input.view()));
}

// Returns 0 if nothing has arrived, or if the link broke.
size_t Link::read_channel(std::span<char> room) {
  std::unique_lock lock(channel_mutex_);
  const ssize_t result = channel_.receive(room);
  more_to_read_ = result > 0 && channel_.holds_more();
  if (channel_.unsent() > 0) needs_owner_ = true;  // TLS has something to answer
  if (result > 0) [[likely]]
    return static_cast<size_t>(result);
  if (result < 0 && would_block(errno)) return 0;
  const Error why =
      result == 0 ? Error{ErrorCode::kIo, "it closed the connection"} : channel_.failure("cannot receive");
  lock.unlock();
  close(ended(why));
  return 0;
}

// Takes the messages that are complete. Returns how many bytes the caller has to drop from the input.
size_t Link::process(Stream& stream, std::string_view input) {
  size_t done = 0;
  while (!dead() && done < input.size()) {
    const std::string_view rest = input.substr(done);
    const resp::Parsed parsed =
        rest.front() == kArray ? stream.parser.next(rest, stream.words) : resp::Parsed{resp::Outcome::kError, 0};
    done += parsed.consumed;
    // A line of words is RESP for a client alone.
    if (parsed.outcome == resp::Outcome::kError || parsed.in_parser) {
      const bool tls = !proven() && begins_as_tls(rest);
      close(protocol_error(std::string("it sent bytes that are no RESP array") +
                           (tls ? ", but TLS; is tls-cluster the same on both nodes?" : "")));
    } else if (parsed.outcome == resp::Outcome::kIncomplete) {
      if (rest.size() + stream.parser.needed() > max_bytes()) close(protocol_error("its message is too large"));
      if (!proven()) handshake_bytes_ += parsed.consumed;  // arrays without words
      break;
    } else if (parsed.consumed >= kLargeBytes && &stream == &pieced_) [[unlikely]] {
      take_large(std::exchange(done, 0), parsed.consumed);
      input = pieced_.input.view();
    } else if (!take(stream, stream.words, parsed.consumed)) {
      break;
    }
  }
  return done;
}

// The words of a message of so many bytes. False: the link is dead.
bool Link::take(const Stream& stream, std::span<const std::string_view> words, size_t bytes) {
  if (bytes > max_bytes()) {
    close(protocol_error("its message is too large"));
  } else if (!proven()) {
    advance_handshake(bytes);
  } else if (&stream == &received_ && !words.empty() && words[0] == SendQueue::kPartMessage) {
    take_part(words);
  } else if (!words.empty() && words[0] == kAliveMessage) {
    take_alive(words);
  } else {
    owner_.on_message(*this, words);
  }
  return !dead();
}

// Gives the buffer of pieced_ away with its message, which ends at offset `end`. A new buffer gets the bytes behind it.
void Link::take_large(size_t end, size_t bytes) {
  ParsedMessage message{std::exchange(pieced_.input, {}), std::exchange(pieced_.words, {})};
  pieced_.input.append(message.view().substr(end));
  announced_bytes_ = 0;
  const std::span<const std::string_view> words = message.words;
  owner_.large_message = SharedBytes::adopt(std::move(message));
  take(pieced_, words, bytes);
  owner_.large_message = {};
}

void Link::take_part(std::span<const std::string_view> words) {
  if (words.size() != 2) return close(protocol_error("it sent a malformed part"));
  pieced_.input.append(words[1]);
  pieced_.input.consume(process(pieced_, pieced_.input.view()));
  if (!dead() && !pieced_.input.empty()) expect_rest();
}

// Makes room for a long word at once, because growing step by step would hold its bytes twice.
void Link::expect_rest() {
  constexpr uint64_t kAnnouncedStepBytes = 1 << 20;
  const std::string_view begun = pieced_.input.view();
  const size_t needed = pieced_.parser.needed();
  if (begun.size() + needed >= announced_bytes_ + kAnnouncedStepBytes) {
    announced_bytes_ = begun.size() + needed;
    ArrivingMessage message{announced_bytes_};
    std::from_chars(begun.data() + 1, begun.data() + begun.size(), message.words);
    owner_.on_arriving(*this, message);
  }
  if (needed >= kLargeBytes) pieced_.input.reserve(needed + SendQueue::kPartBytes);
}

// Of the message that comes.
uint64_t Link::max_bytes() const {
  return proven() ? limits_.max_message_bytes : kMaxHandshakeBytes - handshake_bytes_;
}

// ---- sending

resp::OutputBuffer* Link::begin(Lane lane) {
  CHECK(proven());
  end();
  if (overflowed_) return nullptr;
  return lane == Lane::kUrgent ? &staged_.urgent : &staged_.ordered.tail();
}

void Link::end() {
  if (staged_.size() == 0) return;
  const std::lock_guard lock(queue_mutex_);
  enqueue(staged_);
  needs_owner_ = true;
}

void Link::append(std::span<const std::string> words) {
  resp::OutputBuffer* const out = begin();
  if (out == nullptr) return;
  resp::Writer writer(*out, resp::Protocol::kResp2);
  writer.array(words.size());
  for (const std::string& word : words) writer.bulk(word);
}

void Link::append(Lanes& messages) {
  CHECK(proven());
  end();
  const std::lock_guard lock(queue_mutex_);
  enqueue(messages);
  needs_owner_ = true;
}

size_t Link::memory_bytes() const {
  const std::lock_guard queue_lock(queue_mutex_);
  const std::lock_guard channel_lock(channel_mutex_);
  return received_.memory_bytes() + pieced_.memory_bytes() + staged_.memory_bytes() + queue_.memory_bytes() +
         output_.capacity() + channel_.unsent();
}

size_t Link::backlog() const {
  const std::lock_guard lock(queue_mutex_);
  return queue_.size() + staged_.size();
}

// After an overflow nothing more is sent, so the peer sees no gap. Precondition: queue_mutex_ is held.
void Link::enqueue(Lanes& messages) {
  if (overflowed_) return messages.clear();
  queue_.add(messages);
  if (queue_.exceeds(limits_.max_backlog_bytes)) overflowed_ = true;
}

// Returns false if the channel has failed. Precondition: channel_mutex_ is held.
bool Link::write_channel() {
  const ssize_t bytes = channel_.send(output_.view());
  if (bytes < 0) return would_block(errno);
  output_.consume(static_cast<size_t>(bytes));
  return true;
}

// The same, and queue_mutex_ is held too.
bool Link::write_queue() {
  if (output_.empty() && channel_.unsent() == 0) {
    queue_.take(output_);
    handshake_queued_ = proven();
  }
  const bool has_output = !output_.empty() || channel_.unsent() > 0;
  sent_recently_ |= has_output;
  const bool works = !has_output || write_channel();
  queue_.set_unsent(output_.size() + channel_.unsent());
  return works;
}

// After a failure the bytes stay, so the owner's next write fails too and closes the link.
bool Link::send_now(Lanes& messages) {
  const std::lock_guard queue_lock(queue_mutex_);
  enqueue(messages);
  const std::lock_guard channel_lock(channel_mutex_);
  if (dead() || (write_queue() && queue_.size() == 0 && !overflowed_)) return true;
  needs_owner_ = true;
  return false;
}

void Link::send() {
  if ((staged_.size() == 0 && !needs_owner_) || dead() || state_ == State::kConnecting) return;
  std::optional<Error> failure;
  {
    const std::lock_guard queue_lock(queue_mutex_);
    enqueue(staged_);
    const std::lock_guard channel_lock(channel_mutex_);
    if (!write_queue()) {
      failure = ended(channel_.failure("cannot send"));
    } else if (overflowed_) {
      failure = Error{ErrorCode::kFull, "it does not read: " + std::to_string(queue_.size()) + " bytes wait"};
    }
    // Not while TLS waits for the other side: the socket is writable all the time.
    want_writes(channel_.unsent() > 0 || (queue_.size() > 0 && !channel_.handshaking()));
    needs_owner_ = queue_.size() > 0 || !handshake_queued_;
  }
  if (failure) close(*failure);
}

// A writable socket only wakes the loop: send() follows at the end of the turn.
void Link::on_writable(evutil_socket_t, short, void* self) {
  auto* const link = static_cast<Link*>(self);
  if (link->state_ == State::kConnecting) link->finish_connecting();
}

void Link::want_writes(bool wanted) {
  if (writing_ == wanted) return;
  writing_ = wanted;
  CHECK((wanted ? event_add(write_event_, nullptr) : event_del(write_event_)) == 0);
}

}  // namespace capstan::cluster
