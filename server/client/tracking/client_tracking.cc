#include "server/client/tracking/client_tracking.h"

#include "base/text.h"
#include "server/client/client_host.h"
#include "server/client/client_set.h"
#include "server/config/memory_plan.h"
#include "server/table/key_positions.h"

namespace capstan {

// ---- clients

void ClientTracking::enable(Session& session, const TrackingOptions& options,
                            const std::vector<std::string>& prefixes) {
  TrackedClient& client = clients_.try_emplace(session.id, session.connection).first->second;
  if (!session.has(kTracking)) host_.shared().count_tracking_client(true);
  session.set(kTracking);
  has_clients_ = true;
  client.options = options;
  client.broken_redirect = false;
  const auto add_prefix = [&](const std::string& prefix) {
    client.prefixes.insert(prefix);
    prefixes_[prefix].insert(session.id);
  };
  for (const std::string& prefix : prefixes) add_prefix(prefix);
  if (options.broadcast && prefixes.empty()) add_prefix("");
  // The reads of a transaction have run before its connection commands.
  if (session.exec_commands > 0) queue_of(session.id).add_everything();
  publish_totals();
}

void ClientTracking::disable(Session& session) {
  if (!session.has(kTracking)) return;
  session.set(kTracking, false);
  for (const std::string& prefix : clients_.at(session.id).prefixes) {
    prefixes_[prefix].erase(session.id);
    if (prefixes_[prefix].empty()) prefixes_.erase(prefix);
  }
  clients_.erase(session.id);
  to_deliver_.erase(session.id);
  host_.shared().count_tracking_client(false);
  has_clients_ = !clients_.empty();
  if (clients_.empty()) table_ = TrackingTable();
  publish_totals();
}

TrackedClient* ClientTracking::find(uint64_t client) {
  const auto found = clients_.find(client);
  return found == clients_.end() ? nullptr : &found->second;
}

InvalidationQueue& ClientTracking::queue_of(uint64_t client) {
  to_deliver_.insert(client);
  return clients_.at(client).invalidations;
}

void ClientTracking::redirect_broke(uint64_t client, uint64_t target) {
  TrackedClient* const tracked = find(client);
  Connection* const connection = host_.clients().find(client);
  if (tracked == nullptr || connection == nullptr || tracked->options.redirect.client != target) return;
  tracked->broken_redirect = true;
  if (connection->session.protocol != resp::Protocol::kResp3) return;
  resp::OutputBuffer out;
  resp::Writer writer(out, resp::Protocol::kResp3);
  writer.push(2);
  writer.bulk("tracking-redir-broken");
  writer.integer(static_cast<int64_t>(tracked->options.redirect.public_id));
  connection->push(out.view());
}

// ---- reads

void ClientTracking::before_command(Session& session, const CommandSpec& spec, std::span<const std::string_view> words,
                                    Level level) {
  // Earlier changes would otherwise invalidate the reply of this command.
  relay_.poll();
  TrackedClient& client = clients_.at(session.id);
  if (session.connection.outstanding() == 0) client.invalidations.deliver(client.options.redirect);
  if (!spec.is(kRunsTransaction)) return track_command(session, spec, words, level);
  for (const TransactionCommand& queued : session.queue) {
    if (queued.spec->is(kChoosesCaching))
      client.caching_called |= same_word(queued.arguments.words()[2], client.options.opt_in ? "yes" : "no");
    track_command(session, *queued.spec, queued.arguments.words(), level);
  }
}

void ClientTracking::after_command(const Session& session, const CommandSpec* spec) {
  bool& called = clients_.at(session.id).caching_called;
  called = called && (session.has(kInMulti) || (spec != nullptr && spec->is(kKeepsCachingChoice)));
}

void ClientTracking::track_command(Session& session, const CommandSpec& spec, std::span<const std::string_view> words,
                                   Level level) {
  TrackedClient& client = clients_.at(session.id);
  if ((spec.flags & (kReadonly | kScripting)) == 0) return;
  if (client.caching_called ? client.options.opt_out : client.options.opt_in) return;
  client.cached |= readers_at(level);
  // Only the shard knows what a script reads.
  if ((spec.flags & kScripting) != 0) {
    client.tracks_scripts = true;
    return;
  }
  const bool may_be_overtaken = client.options.redirect.client != 0 || may_block(spec, words);
  for_each_key(spec, words, [&](size_t i) {
    track_key(session.id, words[i], readers_at(level));
    if (may_be_overtaken) queue_of(session.id).guard_read(words[i], session.connection.next_place() + 1);
  });
}

void ClientTracking::track_script_read(const ChangeNotice& notice) {
  const TrackedClient* const client = find(notice.client);
  if (client == nullptr || !client->tracks_scripts) return;
  track_key(notice.client, notice.key, notice.readers);
  const Connection* const connection = host_.clients().find(notice.client);
  if (connection != nullptr && client->options.redirect.client != 0)
    queue_of(notice.client).guard_read(notice.key, connection->next_place());
}

void ClientTracking::track_key(uint64_t client, std::string_view key, Readers readers) {
  TrackedClient& tracked = clients_.at(client);
  if (tracked.options.broadcast) return;
  tracked.cached |= readers;
  table_.add(key, {client, readers}, [this](const auto& holder) { return !clients_.contains(holder.client); });
}

// ---- changes

void ClientTracking::receive(std::string_view notices) {
  for (Decoder in(notices); !clients_.empty() && in.ok() && in.remaining() > 0;) {
    const ChangeNotice notice = ChangeNotice::decode(in);
    if (notice.kind == ChangeNotice::Kind::kChanged) {
      invalidate_readers(notice);
      invalidate_prefixes(notice);
    } else if (notice.kind == ChangeNotice::Kind::kReadByScript) {
      track_script_read(notice);
    } else {
      invalidate_everything(notice);
    }
  }
}

// After its own write a NOLOOP client stays registered, because it may have cached the new value.
void ClientTracking::invalidate_readers(const ChangeNotice& notice) {
  table_.remove_if(notice.key, [&](const TrackingTable::Holder& holder) {
    const TrackedClient* const client = find(holder.client);
    if (client == nullptr || client->options.broadcast) return true;
    if ((holder.readers & notice.readers) == 0 || (client->options.no_loop && holder.client == notice.client))
      return false;
    queue_of(holder.client).add(notice.key);
    return true;
  });
}

// Visits the key's prefixes from the longest to the shortest, and skips the entries between them.
void ClientTracking::invalidate_prefixes(const ChangeNotice& notice) {
  const std::string_view key = notice.key;
  for (auto next = prefixes_.upper_bound(key); next != prefixes_.begin();) {
    const auto& [prefix, clients] = *--next;
    if (!key.starts_with(prefix)) {
      const auto common_end = std::mismatch(key.begin(), key.end(), prefix.begin(), prefix.end()).first;
      next = prefixes_.upper_bound(std::string_view(key.begin(), common_end));
      continue;
    }
    for (const uint64_t client : clients) {
      if (client != notice.client || !clients_.at(client).options.no_loop) queue_of(client).add(key, &prefix);
    }
  }
}

void ClientTracking::invalidate_everything(const ChangeNotice& notice) {
  const bool everybody = notice.kind == ChangeNotice::Kind::kFlushed && (notice.readers & kStrongReaders) != 0;
  bool any_cached = false;
  for (auto& [id, client] : clients_) {
    if (!everybody && !client.options.broadcast && (client.cached & notice.readers) == 0) continue;
    queue_of(id).add_everything();
    any_cached |= std::exchange(client.cached, 0) != 0;
  }
  if (!any_cached) return;
  table_.remove_if([this](const TrackingTable::Holder& holder) {
    const TrackedClient* const client = find(holder.client);
    return client == nullptr || client->cached == 0;
  });
}

// ---- the loop

void ClientTracking::end_turn() {
  relay_.poll();
  if (clients_.empty()) return;
  limit_table();
  absl::erase_if(to_deliver_, [this](uint64_t id) {
    TrackedClient& client = clients_.at(id);
    return !client.invalidations.deliver(client.options.redirect);
  });
}

// The limits are the node's. A worker gives up only the keys above its even part.
void ClientTracking::limit_table() {
  publish_totals();
  const uint64_t max_keys = host_.settings().tracking_table_max_keys;
  const uint64_t max_bytes = tracking_memory(host_.settings());
  const auto exceeds = [this](uint64_t own, uint64_t Totals::*figure, uint64_t limit) {
    return limit != 0 && own > limit / host_.workers() && node_totals().*figure > limit;
  };
  while (exceeds(table_.keys(), &Totals::keys, max_keys) || exceeds(table_.memory_bytes(), &Totals::bytes, max_bytes)) {
    invalidate_readers({ChangeNotice::Kind::kChanged, kAllReaders, 0, table_.next_victim()});
    publish_totals();
  }
}

void ClientTracking::publish_totals() {
  key_count_.set(table_.keys());
  item_count_.set(table_.items());
  prefix_count_.set(prefixes_.size());
  byte_count_.set(table_.memory_bytes());
}

ClientTracking::Totals ClientTracking::node_totals() const {
  Totals totals;
  for (unsigned i = 0; i < host_.workers(); ++i) {
    const ClientTracking& worker = host_.shared().host(i).tracking();
    totals.keys += worker.key_count_.get();
    totals.items += worker.item_count_.get();
    totals.prefixes += worker.prefix_count_.get();
    totals.bytes += worker.byte_count_.get();
  }
  return totals;
}

}  // namespace capstan
