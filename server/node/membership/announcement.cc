#include "server/node/membership/announcement.h"

#include "base/bytes.h"
#include "cluster/net/address.h"
#include "server/config/settings.h"

namespace capstan {

std::string Announcement::encode() const {
  std::string bytes;
  Encoder out(bytes);
  out.bytes(host);
  out.u16(port);
  out.bytes(cluster_host);
  out.u16(cluster_port);
  out.varint(ports.size());
  for (const auto& [purpose, number] : ports) {
    out.bytes(purpose);
    out.u16(number);
  }
  out.varint(notify_events);
  out.varint(map_epoch);
  const std::set<std::string> lossy = lossy_peers.value_or(std::set<std::string>());
  out.varint(lossy.size());
  for (const std::string& name : lossy) out.bytes(name);
  out.varint(leads_last ? 1 : 0);
  return bytes;
}

Announcement Announcement::decode(std::string_view bytes) {
  Decoder in(bytes);
  Announcement decoded{std::string(in.bytes()), in.u16(), std::string(in.bytes()), in.u16()};
  for (uint64_t left = in.varint(); left > 0 && in.ok(); --left) {
    const std::string purpose(in.bytes());
    decoded.ports[purpose] = in.u16();
  }
  decoded.notify_events = static_cast<uint32_t>(in.varint());
  decoded.map_epoch = in.varint();
  std::set<std::string>& names = decoded.lossy_peers.emplace();
  for (uint64_t left = in.varint(); left > 0 && in.ok(); --left) names.emplace(in.bytes());
  decoded.leads_last = in.remaining() > 0 && in.varint() != 0;
  const auto valid = [](const std::string& text) { return text.empty() || cluster::is_host(text); };
  return in.ok() && valid(decoded.host) && valid(decoded.cluster_host) ? decoded : Announcement();
}

Announcement own_announcement(const Settings& settings) {
  Announcement own;
  own.host = settings.announce_hostname.empty() ? settings.announce_ip : settings.announce_hostname;
  own.port = settings.announce_port;
  // The port in the list of nodes is for plain clients, unless it is the TLS port.
  if (own.port == 0 && settings.cluster && settings.cluster->self().port == settings.tls_port) own.port = settings.port;
  const auto add_port = [&own](const char* purpose, uint16_t announced, uint16_t bound) {
    if (announced != 0 || bound != 0) own.ports[purpose] = announced != 0 ? announced : bound;
  };
  add_port("redirect", settings.announce_redirect_port, settings.redirect_port);
  add_port("sentinel", settings.sentinel.announce_port, settings.sentinel_port);
  // Without a plain port, the node's ordinary address is that of its TLS port.
  add_port("tls", settings.announce_tls_port, settings.port == 0 && own.port != 0 ? own.port : settings.tls_port);
  add_port("tls-redirect", settings.announce_tls_redirect_port, settings.tls_redirect_port);
  if (settings.tls_sentinel_port != 0)
    add_port("tls-sentinel", settings.sentinel_port == 0 ? settings.sentinel.announce_port : 0,
             settings.tls_sentinel_port);
  own.cluster_host = settings.announce_ip;
  own.cluster_port = settings.announce_bus_port;
  own.notify_events = settings.notify_events;
  if (settings.cluster) own.map_epoch = settings.cluster->map_epoch;
  return own;
}

}  // namespace capstan
