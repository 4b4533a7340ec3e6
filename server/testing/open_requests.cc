#include "server/testing/open_requests.h"

#include <algorithm>
#include <utility>

#include "base/check.h"

namespace capstan {

bool SimulatedReply::refused() const {
  const auto errors = {"-CLUSTERDOWN", "-TRYAGAIN", "-STALE", "-OVERLOADED", "-MISCONF"};
  return std::any_of(errors.begin(), errors.end(), [this](const char* error) { return bytes.starts_with(error); });
}

uint64_t OpenRequests::open(OnReply on_reply) {
  requests_[++last_place_].on_reply = std::move(on_reply);
  return last_place_;
}

void OpenRequests::expect_parts(uint64_t place, const std::vector<Part>& parts, std::unique_ptr<Gather> gather) {
  Request& request = requests_.at(place);
  request.gather = std::move(gather);
  for (const Part& part : parts) request.reply.parts.push_back({.shard = part.shard});
}

void OpenRequests::deliver(const ReplyAddress& to, SimulatedReply reply, uint64_t weight) {
  const auto found = requests_.find(to.place);
  CHECK(found != requests_.end() && found->second.reply.bytes.empty(), "a request is answered once");
  Request& request = found->second;
  if (request.gather) {
    const bool was_last = request.gather->add(to.part, reply.bytes, weight);
    reply.shard = request.reply.parts[to.part].shard;
    request.reply.parts[to.part] = std::move(reply);
    if (!was_last) return;
    resp::OutputBuffer joined;
    request.gather->write(joined);
    request.reply.bytes = joined.view();
  } else {
    request.reply = std::move(reply);
  }
  complete_.push_back(to.place);
}

void OpenRequests::send() {
  for (const uint64_t place : std::exchange(complete_, {})) {
    const auto request = requests_.extract(place);
    request.mapped().on_reply(request.mapped().reply);
  }
}

void OpenRequests::disconnect() {
  complete_.clear();
  for (const auto& [place, request] : std::exchange(requests_, {}))
    request.on_reply({"-UNCERTAIN the connection was lost\r\n"});
}

}  // namespace capstan
