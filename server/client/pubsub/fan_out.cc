#include "server/client/pubsub/fan_out.h"

#include "server/client/client_context.h"
#include "server/client/client_set.h"

namespace capstan {

bool FanOut::has_room() const { return pushed_bytes_ < clients_.shares().replies.limit() / context_.workers(); }

void FanOut::push(Connection& connection, std::string_view message, std::shared_ptr<const std::string>& kept) {
  if (waiting_.empty() && has_room()) [[likely]] {
    pushed_bytes_ += message.size();
    return connection.push(message);
  }
  if (!kept) {
    kept_bytes_ += message.size();
    kept = std::shared_ptr<const std::string>(new std::string(message), [this](const std::string* copy) {
      kept_bytes_ -= copy->size();
      delete copy;
    });
  }
  waiting_.push_back({connection.session.id, kept, nullptr});
}

void FanOut::confirm_later(PendingDelivery& delivery) {
  if (has_waiting()) waiting_.push_back({0, nullptr, await_confirmation(delivery)});
}

void FanOut::hand_out(Waiting& waiting) {
  const std::shared_ptr<const std::string> message = std::move(waiting.message);
  Connection* const connection = message ? clients_.find(waiting.client) : nullptr;
  if (connection == nullptr) return;
  pushed_bytes_ += message->size();
  connection->push(*message);
}

void FanOut::flush(Connection& connection) {
  if (connection.dead()) return;
  for (Waiting& waiting : waiting_) {
    if (waiting.client == connection.session.id) hand_out(waiting);
  }
}

void FanOut::begin_turn() {
  pushed_bytes_ = 0;
  while (has_waiting() && has_room()) {
    Waiting first = std::move(waiting_.front());
    waiting_.pop_front();
    first.delivery ? first.delivery->confirm() : hand_out(first);
  }
}

}  // namespace capstan
