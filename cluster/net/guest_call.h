// One request and its reply, on a connection of their own to a node's peer port. Both sides prove the cluster secret,
// but neither needs to list the other (handshake.h). A node joins this way, or reports that its address has changed.
// Links::Callbacks::guest answers.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "cluster/net/links.h"

namespace capstan::cluster {

class GuestCall : private Link::Owner {
 public:
  // `nodes` supplies the own name and the secret. It and `options` must outlive the call. The request is not empty.
  GuestCall(event_base* base, const Nodes& nodes, const LinksOptions& options, const Endpoint& to,
            std::vector<std::string> request);

  // Call after every loop iteration. Returns the reply or an error, or nullopt while the call is under way.
  // kInvalid: the node answered, but the handshake failed. Other codes: it could not be reached.
  const std::optional<GuestReply>& advance();

 private:
  std::span<char> receive_room() override { return receive_buffer_; }
  void on_proven(Link& link) override;
  void on_message(Link& link, std::span<const std::string_view> words) override;
  void on_broken(Link& link, const Error& why) override;
  void connect_to_next_address();
  void fail_attempt(const Error& why, bool may_retry);

  event_base* const base_;
  const Nodes& nodes_;
  const LinksOptions& options_;
  const std::string where_;
  const std::vector<std::string> request_;
  const Lookup lookup_;
  size_t next_address_ = 0;
  std::vector<char> receive_buffer_;
  std::unique_ptr<Link> link_;
  std::optional<GuestReply> reply_;
};

// Makes a call on an event loop of its own, and waits for the result.
GuestReply call_as_guest(const Nodes& nodes, const LinksOptions& options, const std::string& host,
                         uint16_t cluster_port, std::vector<std::string> request);

}  // namespace capstan::cluster
