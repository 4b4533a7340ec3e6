// What the server needs of the links to the other nodes. Links implements it with sockets, and the simulator in memory.
#pragma once

#include <functional>
#include <optional>
#include <vector>

#include "cluster/map/nodes.h"
#include "cluster/net/address.h"
#include "cluster/net/link.h"

namespace capstan::cluster {

// A caller that has proved the secret, but need not be a member (guest_call.h).
struct Guest {
  std::string name;
  std::string host;  // the address that it connected from
};
using GuestReply = Result<std::vector<std::string>>;

class PeerLinks {
 public:
  struct Callbacks {
    // A connection is there: messages may be sent and will come. Alternates with `down`, per node.
    std::function<void(const std::string& node)> up;
    // It broke, or a newer one took its place: told at once. Not told by the destructor.
    std::function<void(const std::string& node)> down;
    // The words live during the call.
    std::function<void(const std::string& node, std::span<const std::string_view> words)> message;
    // One line for the log, of what an operator may want to know. Not repeated while nothing changes. May be empty.
    std::function<void(const std::string& what)> report;
    // Returns the reply to a guest's request, which is never empty. An empty reply, or no callback, disconnects the
    // guest.
    std::function<std::vector<std::string>(const Guest& guest, std::span<const std::string_view> request)> guest;
    // The node is still connected, but its keepalives have stopped (LinkLimits::freeze_ms). May be empty.
    std::function<void(const std::string& node)> frozen;
    // The node reports a long computation (LinksOptions::computing). Repeated while that lasts. May be empty.
    std::function<void(const std::string& node)> computing;
    // See Link::Owner::on_arriving(). May be empty.
    std::function<void(const ArrivingMessage& message)> arriving;
  };

  virtual ~PeerLinks() = default;

  // Listens on the cluster port and begins to connect. The base has to outlive this. Resolves the own host and may wait
  // for that. kExists: the port is in use; kNotFound, kIo: no such address here.
  virtual Result<> start(event_base* base) = 0;

  // Adds a peer or changes its address; an established link stays. Ignores this node itself.
  virtual void add_peer(const Node& node) = 0;
  // Sends what the socket takes of the queued messages, closes the link, and refuses the node from now on.
  virtual void remove_peer(std::string_view name) = 0;
  // Sets the address that a peer has announced. Attempts to connect alternate between it and the listed one.
  virtual void set_announced(std::string_view name, std::optional<Endpoint> endpoint) = 0;
  // For connections from now on.
  virtual void set_tls(std::shared_ptr<const TlsContext> tls) = 0;
  // Accepts the secrets of `configured` at once. The replaced ones stay valid until every connected node, and a
  // majority of all nodes, has proved a new one. So nodes may be given a new secret in any order, and no link breaks.
  virtual Result<> set_secrets(const Nodes& configured) = 0;
  // The nodes for whose sake a replaced secret is still valid.
  virtual std::vector<std::string> awaited_for_secret() const = 0;
  // Whether this node asks for relays and serves as one.
  virtual void set_relaying(bool enabled) = 0;
  // The node that carries the link; empty if the link is direct or down.
  virtual std::string_view relay_of(std::string_view node) const = 0;
  // Why handshakes with a node that answers keep failing; empty if they do not. The node has not proved its name.
  virtual std::string_view refusal_of(std::string_view node) const = 0;
  // This node and its current peers.
  virtual const Nodes& nodes() const = 0;
  // Makes a guest call. `done` is called from flush(). Precondition: started.
  virtual void call(const std::string& host, uint16_t cluster_port, std::vector<std::string> request,
                    std::function<void(const GuestReply&)> done) = 0;

  virtual bool connected(std::string_view node) const = 0;
  // Where a message for the node is to be appended, whole, before the next call of begin() or flush(). nullptr: not
  // connected, or more waits than may (the next flush() breaks that connection). Urgent ones may overtake others
  // (link.h).
  virtual resp::OutputBuffer* begin(std::string_view node, Link::Lane lane = Link::Lane::kOrdered) = 0;
  // Appends and empties `messages`. They are lost where begin() would return nullptr.
  virtual void append(std::string_view node, Lanes& messages) = 0;
  // Sends what was appended: once per turn of the loop, after every turn, also for what links do by themselves.
  virtual void flush() = 0;
  // Allows send_now() on the node's current connection, behind all that was appended so far.
  virtual void share(std::string_view node) = 0;
  // Any thread. Empties `messages`; they are lost unless the connection is shared. Returns false if some of them wait
  // for flush(), so that the caller must wake the owner's loop.
  virtual bool send_now(std::string_view node, Lanes& messages) = 0;
  // Bytes that wait to be sent.
  virtual size_t backlog(std::string_view node) const = 0;
  // The sum of Link::memory_bytes() over the connected nodes.
  virtual size_t memory_bytes() const = 0;
  // During Callbacks::message: returns the owner of the words, if the message is large; otherwise an empty buffer. The
  // words then live exactly as long as the result.
  virtual SharedBytes take_large_message() = 0;
  // 0 if the node is not connected or the round trip has not been measured.
  virtual int64_t round_trip_us(std::string_view node) const = 0;
  // Whether many of the packets to the node are lost (PacketLoss).
  virtual bool is_lossy(std::string_view node) const = 0;
  // Breaks the connection to a node whose messages make no sense; it is made anew.
  virtual void reset(std::string_view node, const std::string& why) = 0;

  // An identity that changes with each start of this node's process.
  virtual uint64_t own_process() const = 0;
};

}  // namespace capstan::cluster
