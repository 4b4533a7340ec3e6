#include "cluster/net/guest_call.h"

#include <utility>

#include "base/check.h"

namespace capstan::cluster {
namespace {

constexpr size_t kGuestReceiveBytes = 16 << 10;
constexpr timeval kGuestPollInterval{0, 20'000};  // a finished lookup does not wake the loop

}  // namespace

GuestCall::GuestCall(event_base* base, const Nodes& nodes, const LinksOptions& options, const Endpoint& to,
                     std::vector<std::string> request)
    : base_(base),
      nodes_(nodes),
      options_(options),
      where_(host_and_port(to.host, to.port)),
      request_(std::move(request)),
      lookup_(to.host, to.port),
      receive_buffer_(kGuestReceiveBytes) {
  CHECK(!request_.empty());
}

const std::optional<GuestReply>& GuestCall::advance() {
  while (!reply_ && lookup_.done() && (link_ == nullptr || link_->dead())) connect_to_next_address();
  if (link_ != nullptr) link_->send();
  return reply_;
}

void GuestCall::connect_to_next_address() {
  if (!lookup_.addresses()) return fail_attempt(lookup_.addresses().error(), false);
  const Result<int> descriptor = connect_to(lookup_.addresses().value()[next_address_++]);
  if (!descriptor) return fail_attempt(descriptor.error(), true);
  Link::Owner& owner = *this;
  link_ = std::make_unique<Link>(
      base_, owner, options_.link, Channel(*descriptor, options_.tls.get(), Channel::Side::kConnecting),
      Link::State::kConnecting, where_,
      Handshake(Handshake::Role::kConnecting, nodes_, std::string(kAnyNode), random_nonce(), 0));
}

void GuestCall::fail_attempt(const Error& why, bool may_retry) {
  if (reply_ || (may_retry && next_address_ < lookup_.addresses()->size())) return;
  reply_.emplace(Error{why.code, where_ + ": " + why.message});
}

void GuestCall::on_proven(Link& link) { link.append(request_); }

void GuestCall::on_message(Link&, std::span<const std::string_view> words) {
  if (!reply_) reply_.emplace(std::vector<std::string>(words.begin(), words.end()));
}

void GuestCall::on_broken(Link& link, const Error& why) {
  fail_attempt(link.heard() ? why : Error{ErrorCode::kIo, why.message}, !link.heard());
}

GuestReply call_as_guest(const Nodes& nodes, const LinksOptions& options, const std::string& host,
                         uint16_t cluster_port, std::vector<std::string> request) {
  const std::unique_ptr<event_base, decltype(&event_base_free)> base(event_base_new(), &event_base_free);
  if (base == nullptr) return Error{ErrorCode::kIo, "cannot create an event loop"};
  const auto wake_up = [](evutil_socket_t, short, void*) {};
  const std::unique_ptr<event, decltype(&event_free)> timer(event_new(base.get(), -1, EV_PERSIST, wake_up, nullptr),
                                                            &event_free);
  CHECK(timer != nullptr && event_add(timer.get(), &kGuestPollInterval) == 0);
  GuestCall call(base.get(), nodes, options, {host, cluster_port}, std::move(request));
  for (;;) {
    if (const std::optional<GuestReply>& reply = call.advance()) return *reply;
    event_base_loop(base.get(), EVLOOP_ONCE);
  }
}

}  // namespace capstan::cluster
