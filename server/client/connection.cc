#include "server/client/connection.h"

#include <poll.h>
#include <sys/socket.h>

#include <algorithm>
#include <cerrno>
#include <utility>

#include "server/client/access_control.h"
#include "server/client/client_host.h"
#include "server/client/client_set.h"
#include "server/client/finishing_transaction.h"
#include "server/client/spanning_waits.h"
#include "server/config/tls_contexts.h"
#include "server/execution/executor.h"
#include "server/process/log.h"
#include "server/table/reply_limit.h"

namespace capstan {
namespace {

// The client may have sent or read something while the worker was busy.
bool is_socket_ready(int descriptor, bool to_read, bool to_write) {
  pollfd state{descriptor, static_cast<short>((to_read ? POLLIN : 0) | (to_write ? POLLOUT : 0)), 0};
  return poll(&state, 1, 0) > 0 && (state.revents & state.events) != 0;
}

// A command may write a large reply into the buffer and then truncate it. The unused capacity counts towards
// maxmemory-clients, and flow control does not limit it. So it is freed, or many waiting readers could be closed.
constexpr size_t kAllowedSpareBytes = ClientEviction::kSmallBytes;

}  // namespace

Connection::Connection(ClientHost& host, int descriptor, uint64_t id, ClientPort port)
    : session(*this, host, id),
      parser(host.limits()),
      host_(host),
      descriptor_(descriptor),
      channel_(descriptor, port.tls ? host.settings().tls_contexts->clients.get() : nullptr,
               cluster::Channel::Side::kAccepting),
      pipeline_timer_(host.executor().timers()),
      holding_timer_(host.executor().timers()),
      batch_(host.executor().timers()) {
  session.listener = port.kind;
  session.tls = port.tls;
  read_event_ = event_new(host.base(), descriptor, EV_READ | EV_PERSIST, &Connection::on_readable, this);
  CHECK(read_event_ != nullptr);
  want_reads(descriptor >= 0 && !port.tls);
  if (!port.tls) return;
  handshake_ = std::make_unique<HandshakeQueue::Entry>(host.clients().handshakes(), host.base(), descriptor,
                                                       [this] { want_reads(!dead_); });
}

Connection::~Connection() {
  event_free(read_event_);
  if (write_event_ != nullptr) event_free(write_event_);
  channel_.notify_close();
}

void Connection::attach(Gateway& gateway) {
  want_reads(false);
  gateway_ = &gateway;
  channel_.release();
}

// ---- input

void Connection::on_readable(evutil_socket_t, short, void* self) { static_cast<Connection*>(self)->receive(); }

void Connection::receive() {
  host_.mailbox().end_sleep();  // other workers need not wake this one while it reads its sockets
  host_.clients().departures().notice_freeze();
  if (dead_ || (read_turn_.is_contended() && awaits_turn_to_read())) return;
  if (!input_.empty() || !takes_commands()) return receive_into_own(parser.needed());
  const std::span<char> room = host_.clients().receive_room();
  const ssize_t bytes = channel_.receive(read_turn_.is_contended() ? room.first(RequestTurns::kFreeBytes) : room);
  if (received(bytes)) host_.clients().add_received(*this, static_cast<size_t>(bytes));
}

// A blocked client is always read, so that its departure is noticed.
bool Connection::awaits_turn_to_read() {
  if (session.blocked || session.no_evict) return false;
  const size_t other_bytes = submitted_bytes() + session.queue_bytes + parser.memory();
  if (read_turn_.admit(input_.size() + parser.needed(), other_bytes, [this] { take_turn_to_read(); })) return false;
  if (input_.size() <= kReadAhead && input_.capacity() > 2 * input_.size()) {
    const resp::OutputBuffer oversized = std::exchange(input_, {});
    input_.append(oversized.view());
  }
  host_.clients().eviction().recount(*this);
  has_unread_input_ = true;
  want_reads(false);
  return true;
}

void Connection::take_turn_to_read() {
  want_reads(!ended_);
  if (!ended_) receive_into_own(parser.needed());
  if (!reading_ || !takes_commands() || (input_.empty() && session.queue.empty())) read_turn_.end_turn();
}

// Appends to the bytes that wait already: the rest of a command, in place however large it is, or what comes while no
// command is taken.
void Connection::receive_into_own(size_t wanted) {
  const size_t most =
      std::min<size_t>(session.blocked ? kBlockedReadAhead : read_ahead_, host_.settings().query_buffer_limit / 2);
  if (!takes_commands() && input_.size() >= most) {
    has_unread_input_ = true;
    return want_reads(false);
  }
  const size_t room = std::max(wanted, kReadAhead);
  const ssize_t bytes = channel_.receive({input_.prepare(room), room});
  if (wanted > 1) read_turn_.note_room(input_.size() + wanted);
  if (!received(bytes)) return host_.clients().eviction().count(*this);
  note_arrival();
  input_.commit(static_cast<size_t>(bytes));
  if (input_.size() > host_.settings().query_buffer_limit) {
    ++host_.figures()["client_query_buffer_limit_disconnections"];
    return close_now();
  }
  resume();
  receive_held_input();
  host_.clients().eviction().after_commands(*this);
}

void Connection::note_arrival() {
  if (!has_unread_input_ && (input_.empty() || takes_commands())) arrived_ms_ = host_.turn().monotonic_now_ms();
  has_unread_input_ = has_unread_input_ && is_socket_ready(descriptor_, true, false);
}

void Connection::note_progress() {
  session.last_interaction_ms = host_.turn().monotonic_now_ms();
  idle_since_ms_.reset();
}

// Input that TLS has buffered does not make the socket readable. Precondition: earlier input has been processed.
void Connection::receive_held_input() {
  if (session.tls && reading_ && channel_.holds_more()) event_active(read_event_, EV_READ, 0);
}

bool Connection::received(ssize_t result) {
  const int error = result < 0 ? errno : 0;
  // Receiving drives the TLS handshake, which has output of its own and holds back ours.
  if (session.tls && (channel_.unsent() > 0 || !output_.empty())) host_.clients().list_output(*this);
  if (handshake_ && !channel_.handshaking()) {
    handshake_.reset();
    host_.access().log_in_by_certificate(session, tls_connection());
  }
  if (result > 0) [[likely]] {
    host_.figures()["total_net_input_bytes"] += static_cast<uint64_t>(result);
    request_bytes_ += static_cast<size_t>(result);
    if (counted_bytes != 0) read_turn_.note_received(static_cast<size_t>(result));
    batch_.note_input();
    note_progress();
    return true;
  }
  if (error == EAGAIN || error == EINTR) return false;
  if (result < 0 || channel_.handshaking()) {
    if (error != EPROTO && !handshake_) {
      lose_socket();
    } else {
      close_for_tls(error == EPROTO ? channel_.failure("cannot receive") : channel_.unfinished());
    }
    if (outstanding() > 0) host_.executor().departed_clients().note_departure(session.id);
  } else {
    end_of_input();
  }
  return false;
}

// The client sends no more, but may still read: what it sent is done and answered before the connection is closed.
void Connection::end_of_input() {
  ended_ = true;
  want_reads(false);
  resume();
  give_up_waiting();
  // At once, before the commands that other clients have sent since.
  if (outstanding() > 0) host_.executor().departed_clients().note_departure(session.id);
}

// A client may close without reading. Its commands that wait behind earlier ones must still run.
void Connection::lose_socket() {
  const bool has_work = pipeline.has_work() || (!input_.empty() && !session.has(kClosing));
  if (!has_work || session.blocked || session.has(kPostponed)) return close_now();
  if (std::exchange(socket_lost_, true)) return;
  ended_ = true;
  want_reads(false);
  if (writing_) want_writes(false);
  announce_departure();
  host_.clients().resume_later(*this);
  host_.clients().list_output(*this);
}

// Nobody can tell a client that only sends no more from one that is gone, so nothing waits for it without an end.
// As in Redis, the commands behind a blocked or paused one are dropped.
void Connection::give_up_waiting() {
  if (!dead_ && (session.blocked || session.has(kPostponed))) close_after_output();
  if (!dead_ && session.has(kPostponed) && (host_.flags() & (kPausedAll | kPausedWrites)) != 0)
    pipeline.refuse_queued("-ERR the connection was closed during a pause\r\n");
  announce_departure();  // first, or STRONG ID would remember a timeout that the client never got
  if (session.blocked) session.blocked->unblock(false, [](bool) {});
}

void Connection::announce_departure() {
  if (outstanding() == 0) return;
  host_.spanning_waits().unblock(session.id, Unblock::kAbandoned);
  host_.post_to_executors([client = session.id](Executor& each) { each.departed_clients().note_departure(client); });
}

void Connection::block(std::unique_ptr<BlockedCommand> command) {
  session.blocked = std::move(command);
  if (outstanding() > 0) places_.back().command.blocked_ns = monotonic_ns();
  push({});
  if (retryable_.any_held()) host_.clients().resume_later(*this);
  ended_ ? give_up_waiting() : want_reads(true);
}

void Connection::notice_hangup() {
  pollfd state{descriptor_, POLLRDHUP, 0};
  if (reading_ || dead_ || socket_lost_ || poll(&state, 1, 0) <= 0) return;
  if ((state.revents & (POLLERR | POLLHUP | POLLNVAL)) != 0) return lose_socket();
  has_hung_up_ = (state.revents & POLLRDHUP) != 0;
  if (has_hung_up_) give_up_waiting();
}

// It takes no memory that other clients' requests are waiting for.
void Connection::read_ahead(size_t bytes) {
  const size_t limit = read_turn_.is_contended() ? kReadAhead : std::max(bytes, kReadAhead);
  if (std::exchange(read_ahead_, limit) < limit && !ended_ && !handshake_ && !read_turn_.is_waiting()) want_reads(true);
}

void Connection::abandon() {
  session.set(kAbandoned);
  has_hung_up_ = true;
  if (outstanding() > 0) {
    pipeline.refuse_queued(encode_error(kAbandonedError));
    host_.executor().departed_clients().abandon(session.id);
    host_.post_to_executors([client = session.id](Executor& each) { each.departed_clients().abandon(client); });
  }
  give_up_waiting();
}

// Returns how many bytes are done with. The commands of a transaction count as one request.
size_t Connection::dispatch(std::string_view input) {
  constexpr size_t kLeastRequests = 16;
  const bool has_room = session.no_evict || !read_turn_.is_contended();
  fair_requests_ = has_room ? SIZE_MAX : std::max(read_turn_.fair_part() / kBytesPerRequest, kLeastRequests);
  const size_t queued_bytes = session.queue_bytes;
  const size_t done = host_.dispatcher().process(*this, input);
  if (done > 0) read_turn_.note_consumed();
  if ((done > 0 && session.queue_bytes <= queued_bytes) || !takes_commands()) read_turn_.end_turn();
  return done;
}

void Connection::process(std::string_view bytes) {
  host_.clients().departures().notice_freeze();
  if (dead_) return;
  note_arrival();
  const size_t done = dispatch(bytes);
  if (done < bytes.size() && (session.flags & kClosing) == 0) input_.append(bytes.substr(done));
  pipeline.advance();
  receive_held_input();
  if (gateway_ != nullptr) host_.clients().eviction().count(*this);
}

void Connection::resume() {
  if (!dead_ && takes_commands()) take_held_input();
  if (retryable_.any_held() && !dead_ && (write_awaits_errors_ || !waits_for_rest_of_pipeline()))
    release_retryable_errors();
  write_awaits_errors_ = false;
  pipeline.advance();
  if (retryable_.any_held() && !dead_) limit_holding();
  if (ended_ && session.has(kPostponed) && pipeline.has_work()) give_up_waiting();
}

void Connection::take_held_input() {
  want_reads(!ended_);
  if (!input_.empty()) {
    const size_t done = dispatch(input_.view());
    input_.consume((session.flags & kClosing) != 0 ? input_.size() : done);
  }
  if (!ended_) return;
  if (!takes_commands()) return give_up_waiting();
  // At once where nothing is left to say, so that its place is free for whoever comes in this turn.
  if (all_sent()) return close_now();
  announce_departure();
  close_after_output();
}

void Connection::want_reads(bool wanted) {
  if (reading_ == wanted || gateway_ != nullptr) return;
  reading_ = wanted;
  CHECK((wanted ? event_add(read_event_, nullptr) : event_del(read_event_)) == 0);
  receive_held_input();
}

// ---- the order of replies

resp::OutputBuffer& Connection::begin_reply_slowly() { return host_.clients().reply_scratch(); }

void Connection::end_reply_slowly() {
  resp::OutputBuffer& reply = host_.clients().reply_scratch();
  if (reply.empty()) return;
  const bool wanted = (session.flags & (kReplyOff | kReplySkip)) == 0;
  RetryableErrors::Command retry = retryable_.begin_command();
  retryable_.answer(retry, next_place(), reply.view(), wanted && holds_immediate_errors());
  if (retry.held) host_.clients().resume_later(*this);
  if (wanted && places_.empty() && !retry.held) {
    output_.append(reply.view());
  } else if (wanted) {
    Place& added = add_place();
    added.ready = !retry.held;
    added.retry = retry;
    keep(next_place() - 1, reply.view());
  }
  reply.clear();
}

// Takes a retryable error back out of the output, so that it can be held.
void Connection::end_error() {
  output_.free_spare_room(kAllowedSpareBytes);
  const std::string_view error = output_.view().substr(reply_begin_);
  if (!holds_immediate_errors() || !classify_reply(error).is_retried()) return;
  host_.clients().reply_scratch().append(error);
  output_.truncate(reply_begin_);
  end_reply_slowly();
}

// A Gather has its own copy of a part.
void Connection::keep(uint64_t number, std::string_view reply) {
  Place& target = place(number);
  target.gather ? void(target.gathered_bytes += reply.size()) : target.bytes.append(reply);
  place_bytes_ += reply.size();
  if (reply.size() >= ReplyWindow::kLargeReplyBytes) large_replies_end_ = std::max(large_replies_end_, number + 1);
}

// One loop iteration can add much to the output, so it is counted before send().
bool Connection::note_output_growth() {
  const size_t bytes = output_bytes();
  if (bytes > host_.hard_output_bytes(session.no_evict, session.has(kSubscribed))) check_output_limit();
  if (bytes >= counted_replies_ + ClientEviction::kSmallBytes) host_.clients().eviction().recount(*this);
  return !dead_;
}

Connection::Place& Connection::add_place() {
  Place& added = places_.emplace_back();
  added.begins_batch = batch_.take_new_input();
  return added;
}

uint64_t Connection::open_place(const RequestStep& step, WaitingCommand&& command) {
  output_.free_spare_room(kAllowedSpareBytes);
  Place& added = add_place();
  // CLIENT REPLY does not suppress the confirmation of a subscription.
  const bool confirms = (command.spec->flags & (kPubsub | kWhileSubscribed)) == (kPubsub | kWhileSubscribed);
  added.discard = (session.flags & (kReplyOff | kReplySkip)) != 0 && !confirms;
  if (session.blocked) command.blocked_ns = monotonic_ns();
  added.command = std::move(command);
  added.retry = retryable_.begin_command();
  added.operation = std::exchange(operation, {});
  pipeline.expect_reply(step, next_place() - 1);
  return next_place() - 1;
}

void Connection::gather_at(uint64_t number, std::unique_ptr<Gather> gather) {
  place(number).gather = std::move(gather);
  // next_command_writes() is not called for the first outstanding command.
  if ((place(number).command.spec->flags & kWrite) != 0) place(number).retry.pending_write = true;
}

void Connection::finish_at(uint64_t number, std::unique_ptr<FinishingTransaction> finishing) {
  place(number).finishing = std::move(finishing);
}

FinishingTransaction* Connection::finishing_at(uint64_t number) { return place(number).finishing.get(); }

void Connection::deliver(uint64_t number, uint32_t part, std::string_view reply, uint64_t weight) {
  if (dead_ || number < first_place_ || number >= next_place()) return;
  Place& target = place(number);
  if (target.finishing) return take_transaction_reply(*this, number, part, reply);
  if (!target.gather) return fill(number, reply);
  retryable_.answer_part(target.retry, number, reply);
  if (!target.gather->add(part, reply, weight)) {
    if (target.gather->is_too_large()) return void(place_bytes_ -= std::exchange(target.gathered_bytes, 0));
    keep(number, reply);
    note_output_growth();
    return;
  }
  place_bytes_ -= target.gathered_bytes;
  resp::OutputBuffer joined;
  std::exchange(target.gather, nullptr)->write(joined);
  fill(number, joined.view());
}

void Connection::fill(uint64_t number, std::string_view reply) {
  Place& target = place(number);
  CHECK(!target.ready);
  host_.account_waited(target.command, reply, session.id);
  session.audited.replied(number, reply);
  pipeline.note_reply(number, reply);
  host_.stats().operations().finish(target.operation, reply);
  if (reply == kReplyOverLimit && !target.discard && !gateway_limits_replies()) return close_for_output_limit();
  // The rest of a departed client's pipeline must not run when the shard is back.
  if (has_ended() && classify_reply(reply).interrupts_pipeline()) {
    session.set(kClosing);
    pipeline.refuse_queued(reply);
  }
  retryable_.answer(target.retry, number, reply, !target.discard && holds_retryable_errors());
  target.ready = !target.retry.held;
  if (retryable_.any_held()) host_.clients().resume_later(*this);
  if (number != first_place_ || !target.ready) {
    if (!target.discard) keep(number, reply);
  } else {
    if (std::exchange(target.begins_batch, false)) batch_.keep_from(sent_ + output_.size());
    if (!target.discard) output_.append(reply);
    move_ready_places();
    host_.clients().list_output(*this);
  }
  note_output_growth();
}

// An error inside MULTI aborts the transaction, which may then be repeated.
bool Connection::holds_immediate_errors() const { return holds_retryable_errors() && !session.has(kInMulti); }

// A pipeline that is longer than a packet arrives in pieces, and its writes may be in a later one.
bool Connection::waits_for_rest_of_pipeline() {
  constexpr size_t kPacketBytes = 1024;
  constexpr int64_t kWaitMs = 100;
  if (pipeline_timer_.is_pending()) return true;
  if (!input_.empty() && takes_commands()) return true;  // the rest of a request
  const int64_t silent_ms = host_.turn().monotonic_now_ms() - session.last_interaction_ms;
  const int64_t left_ms = has_unread_input_ ? kWaitMs : kWaitMs - silent_ms;
  if (request_bytes_ < kPacketBytes || left_ms <= 0) return false;
  pipeline_timer_.start(left_ms, [this] {
    request_bytes_ = 0;
    host_.clients().resume_later(*this);
  });
  return true;
}

void Connection::release_errors_for_write() {
  if (retryable_.any_held() && !std::exchange(write_awaits_errors_, true)) host_.clients().resume_later(*this);
}

void Connection::release_retryable_errors() {
  using Verdict = RetryableErrors::Verdict;
  RetryableErrors::Pass pass{next_place(),
                             write_awaits_errors_ || session.blocked || (!input_.empty() && !session.has(kClosing))};
  for (uint64_t number = next_place(); number-- > first_place_;) {
    Place& error = place(number);
    const Verdict verdict = retryable_.examine(error.retry, number, error.bytes.view(), pass);
    error.ready |= verdict != Verdict::kUnchanged;
    if (verdict != Verdict::kReleaseAsUncertain) continue;
    const resp::OutputBuffer original = std::exchange(error.bytes, {});
    place_bytes_ -= original.size();
    keep(number, RetryableErrors::as_uncertain(error.retry, original.view()));
  }
  if (!places_[head_].ready) return;
  holding_timer_.stop();
  move_ready_places();
  host_.clients().list_output(*this);
}

// A held error has to leave by its own timeout. So the writes that it waits for then stop waiting for a leader. If
// they are still unanswered after their grace, it leaves as UNCERTAIN.
void Connection::limit_holding() {
  const Place& first = places_[head_];
  if (!first.retry.held) return;
  const int64_t timeout_ms = first.command.timeout_ms;
  const int64_t waited_ms = first.command.started_ns != 0 ? first.command.waited_ns() / 1'000'000 : 0;
  const int64_t left_ms = std::max(timeout_ms - waited_ms, -3 * RequestDeadline::kGraceMs / 2);
  if (left_ms > RequestDeadline::kGraceMs)
    return holding_timer_.start(left_ms, [this] { host_.clients().resume_later(*this); });
  if (!holding_timer_.is_pending())
    holding_timer_.start(left_ms + 2 * RequestDeadline::kGraceMs, [this] { release_errors_for_write(); });
  if (first.retry.pipeline_end == 0) return;
  host_.post_to_executors([=, id = session.id](Executor& each) { each.stop_waiting_for_replicas(id, timeout_ms); });
}

// The first place is ready and its bytes are out.
void Connection::move_ready_places() {
  const bool was_full = too_much_outstanding();
  do {
    Place& first = places_[head_];
    if (first.begins_batch) batch_.keep_from(sent_ + output_.size());
    if (!first.bytes.empty() || !first.pushed.empty() || first.finishing) {
      place_bytes_ -= first.bytes.size() + first.pushed.size();
      output_.append(first.bytes.view());
      output_.append(first.pushed);
      first = Place();
    }
    ++head_;
    ++first_place_;
  } while (head_ < places_.size() && places_[head_].ready);
  if (head_ == places_.size() || places_[head_].begins_batch) batch_.release();
  if (head_ == places_.size()) {
    places_.clear();
    head_ = 0;
    outstanding_bytes_ = 0;
    idle_since_ms_.reset();
    session.set(kStalled, false);
    if (!input_.empty() || !reading_) host_.clients().resume_later(*this);
    return;
  }
  if (head_ > places_.size() / 2) {
    places_.erase(places_.begin(), places_.begin() + static_cast<ptrdiff_t>(head_));
    head_ = 0;
  }
  if (session.blocked) push({});
  if (was_full && takes_commands()) host_.clients().resume_later(*this);
}

void Connection::push(std::string_view bytes) {
  if (dead_) return;
  if (outstanding() > 1 || (outstanding() == 1 && !session.blocked)) {
    places_.back().pushed.append(bytes);
    place_bytes_ += bytes.size();
  } else {
    // It does not wait with a command that waits, nor does what came while that was on its way.
    if (outstanding() == 1) {
      std::string& earlier = places_.back().pushed;
      place_bytes_ -= earlier.size();
      output_.append(std::exchange(earlier, {}));
    }
    output_.append(bytes);
    host_.clients().list_output(*this);
  }
  note_output_growth();
}

// ---- sending

// Not at once: the output may have got replies of this turn, which wait for the journal.
void Connection::on_writable(evutil_socket_t, short, void* self) {
  auto* const connection = static_cast<Connection*>(self);
  connection->host_.clients().list_output(*connection);
}

size_t Connection::sendable_bytes() {
  const size_t durable = held_.empty() ? output_.size() : static_cast<size_t>(released_ - sent_);
  if (!batch_.keeps_replies()) return durable;
  if (session.blocked || output_.size() > kMaxBatchBytes) {
    batch_.release();
    return durable;
  }
  batch_.limit_wait([this] { host_.clients().list_output(*this); });
  return std::min<size_t>(durable, batch_.kept_from() - sent_);
}

void Connection::send() {
  if (dead_) return;
  if (pipeline.note_sending(first_place_)) batch_.release();
  size_t left = sendable_bytes();
  if (gateway_ != nullptr || socket_lost_) [[unlikely]] {
    const size_t taken = gateway_ != nullptr ? gateway_->take_replies(output_.view().substr(0, left)) : left;
    is_gateway_full_ = taken < std::exchange(left, 0);
    if (taken > 0) note_progress();
    output_.consume(taken);
    sent_ += taken;
  }
  bool may_have_room = false;
  if (left > 0 || (channel_.unsent() > 0 && !socket_lost_)) {
    // To a client that reads as fast as this writes, one call could go on for milliseconds.
    const ssize_t bytes = channel_.send(output_.view().substr(0, std::min(left, kMaxSentBytes)));
    if (bytes < 0 && errno != EAGAIN && errno != EWOULDBLOCK && errno != EINTR) return lose_socket();
    may_have_room = bytes == kMaxSentBytes;
    if (bytes > 0) {
      output_.consume(static_cast<size_t>(bytes));
      note_progress();
      if (counted_bytes != 0) host_.clients().shares().replies.note_transfer(session.id, static_cast<size_t>(bytes));
      request_bytes_ = 0;
      sent_ += static_cast<uint64_t>(bytes);
      left -= static_cast<size_t>(bytes);
      host_.figures()["total_net_output_bytes"] += static_cast<uint64_t>(bytes);
    }
  }
  if (!socket_lost_)
    want_writes(session.tls ? channel_.unsent() > 0 || (left > 0 && !channel_.handshaking()) : left > 0);
  // Fill the socket's buffer, so that room in it later means that the client has read.
  if (may_have_room && writing_) event_active(write_event_, EV_WRITE, 0);
  if (session.has(kClosing) && all_sent()) return end_output();
  if (left > 0) check_output_limit();
  ClientEviction& eviction = host_.clients().eviction();
  counted_bytes != 0 ? eviction.recount(*this) : eviction.count(*this);
}

void Connection::want_writes(bool wanted) {
  if (writing_ == wanted) return;
  writing_ = wanted;
  if (write_event_ == nullptr) {
    write_event_ = event_new(host_.base(), descriptor_, EV_WRITE | EV_PERSIST, &Connection::on_writable, this);
    CHECK(write_event_ != nullptr);
  }
  CHECK((wanted ? event_add(write_event_, nullptr) : event_del(write_event_)) == 0);
}

void Connection::hold(SyncPoint point) {
  const uint64_t end = sent_ + output_.size();
  if (held_.empty()) released_ = sent_;
  if (held_.empty() || held_.back().end < end) held_.push_back({point, end});
}

bool Connection::release(SyncPoint synced) {
  const auto waiting = std::ranges::find_if(held_, [synced](const Held& h) { return !synced.covers(h.point); });
  if (waiting == held_.begin()) return false;
  released_ = (waiting - 1)->end;
  // While something is held, no more than what was released leaves: the output may have got replies of this turn.
  send();
  held_.erase(held_.begin(), waiting);
  // What came behind it in turns that needed no sync has waited for it, too.
  if (held_.empty() && !output_.empty()) host_.clients().list_output(*this);
  return held_.empty();
}

// ---- limits

void Connection::check_limits() {
  const int64_t now_ms = host_.turn().monotonic_now_ms();
  if (channel_.handshaking() && now_ms - session.last_interaction_ms > host_.settings().tls_handshake_timeout_ms)
    return close_for_tls(channel_.unfinished());
  if (waits_for_server() && !writing_) {
    idle_since_ms_.reset();
  } else if (!idle_since_ms_) {
    idle_since_ms_ = now_ms;
  }
  if (is_idle_too_long()) return close_now();
  // A socket signals only when much of its buffer is free, so this finds the progress of a slow reader sooner.
  if (writing_) host_.clients().list_output(*this);
  notice_hangup();
  check_output_limit();
  free_empty_buffers();
  backlog_.renew();
  host_.clients().eviction().recount(*this);
}

// Turns cannot slow the messages that are pushed to a client, so these do not make other clients wait.
void Connection::count_in_shares(bool counts) {
  const bool counts_requests = counts && !session.blocked;
  const size_t buffered = (input_.empty() ? 0 : input_.capacity() + parser.memory()) + session.queue_bytes;
  read_turn_.count(counts_requests ? buffered : 0, counts_requests ? submitted_bytes() : 0);
  const bool counts_replies = counts && output_bytes() > 0 && (session.flags & (kSubscribed | kMonitoring)) == 0;
  const size_t unsent = counts_replies ? output_.capacity() + place_bytes_ : 0;
  const bool waits_for_reader = writing_ || is_gateway_full_;
  const bool is_held_up = !waits_for_reader && place_bytes_ > 0 && (holds_large_reply() || session.has(kAwaitsReader));
  counted_replies_ = counts ? output_bytes() : 0;
  backlog_.count(unsent, waits_for_reader || !(is_held_up || holding()), has_unread_input_);
  if (unsent != 0 && is_held_up && !places_[head_].ready && !places_[head_].retry.held)
    backlog_.request_first_turn(first_place_);
}

// A socket signals only when much of its buffer is free, so sending finds the progress of the reader sooner.
void Connection::check_backlog() {
  backlog_.renew();
  host_.clients().eviction().recount(*this);
  if (writing_) host_.clients().list_output(*this);
}

bool Connection::waits_for_server() const {
  return outstanding() > 0 || holding() || read_turn_.is_waiting() ||
         (session.flags & (kPostponed | kAwaitsReadIndex)) != 0;
}

bool Connection::is_idle_too_long() const {
  const int64_t timeout_ms = host_.settings().timeout_s * 1000;
  if (timeout_ms == 0 || !idle_since_ms_ || host_.turn().monotonic_now_ms() - *idle_since_ms_ < timeout_ms)
    return false;
  if (waits_for_server() || (session.flags & (kMonitoring | kSubscribed)) != 0) return false;
  return !is_socket_ready(descriptor_, reading_, writing_);
}

// A client that is still sending a pipeline reads nothing until the server has taken the rest.
bool Connection::is_stalled() const {
  constexpr int64_t kStalledAfterMs = 2000;
  if (gateway_ != nullptr) return gateway_->is_stalled();
  return (writing_ || !input_.empty() || session.has(kInMulti)) && idle_since_ms_ &&
         host_.turn().monotonic_now_ms() - *idle_since_ms_ >= kStalledAfterMs &&
         !is_socket_ready(descriptor_, reading_ || waits_for_server(), writing_);
}

void Connection::check_output_limit() {
  const int64_t now_ms = host_.turn().monotonic_now_ms();
  const Settings& settings = host_.settings();
  const OutputLimit& limit = session.has(kSubscribed) ? settings.output_limit_pubsub : settings.output_limit_normal;
  const size_t bytes = output_bytes();
  const bool over_soft = limit.soft_bytes != 0 && bytes > limit.soft_bytes;
  if (!over_soft) {
    over_soft_limit_since_ms_ = 0;
  } else if (over_soft_limit_since_ms_ == 0) {
    over_soft_limit_since_ms_ = now_ms;
  }
  if (bytes > host_.hard_output_bytes(session.no_evict, session.has(kSubscribed))) return close_for_output_limit();
  if (dead_ || !over_soft || now_ms - over_soft_limit_since_ms_ <= limit.soft_seconds * 1000) return;
  ++host_.figures()["client_output_buffer_limit_disconnections"];
  close_now();
}

bool Connection::gateway_limits_replies() const {
  return gateway_ != nullptr &&
         gateway_->max_reply_bytes() < host_.hard_output_bytes(session.no_evict, session.has(kSubscribed));
}

size_t Connection::max_reply_bytes() const {
  if (!gateway_limits_replies()) [[likely]]
    return host_.hard_output_bytes(session.no_evict, session.has(kSubscribed));
  const size_t limit = gateway_->max_reply_bytes();
  return std::max(limit - std::min(limit, output_bytes()), Gateway::kShortReplyBytes);
}

void Connection::close_for_output_limit() {
  if (dead_) return;
  if (host_.hard_output_bytes(session.no_evict, session.has(kSubscribed)) == host_.settings().client_memory.hard_bytes)
    return evict();
  ++host_.figures()["client_output_buffer_limit_disconnections"];
  close_now();
}

void Connection::evict() {
  if (dead_) return;
  log_info("closing client " + session.peer_address + " because of maxmemory-clients: it uses " +
           std::to_string(memory_bytes()) + " bytes");
  ++host_.figures()["evicted_clients"];
  close_now();
}

// The connection itself is freed only at the end of the loop iteration, in which other clients may need the memory.
void Connection::drop_buffers() {
  input_ = {};
  output_ = {};
}

void Connection::free_empty_buffers() {
  if (input_.empty()) input_ = {};
  if (output_.empty()) output_ = {};
  if (places_.empty()) places_ = std::vector<Place>();
  if (places_.empty()) pipeline.free_memory();
  if (session.queue.empty()) session.queue = std::vector<TransactionCommand>();
  if (input_.empty()) parser.free_memory();
}

// ---- the end

void Connection::close_after_output() {
  session.set(kClosing);
  host_.pubsub().unsubscribe_all(*this);
  host_.clients().list_output(*this);
}

void Connection::end_output() {
  if (!awaits_client_close_ || has_ended()) return close_now();
  channel_.notify_close();
  shutdown(descriptor_, SHUT_WR);
}

void Connection::close_now() {
  if (dead_) return;
  for (size_t i = head_; i < places_.size(); ++i) host_.account_waited(places_[i].command, {}, session.id);
  dead_ = true;
  session.set(kClosing);
  want_reads(false);
  if (writing_) want_writes(false);
  give_up_waiting();
  session.blocked.reset();
  if (gateway_ != nullptr) std::exchange(gateway_, nullptr)->on_closed();
  host_.clients().retire(*this);
  read_turn_.leave();
}

void Connection::close_for_tls(const Error& error) {
  // A load balancer's health check connects without sending anything.
  if (handshake_ && channel_.heard()) {
    host_.shared().mistakes().note_failed_handshake(session.peer_address, error.message);
  } else {
    log_verbose("closing TLS client " + session.peer_address + ": " + error.message);
  }
  close_now();
}

}  // namespace capstan
