#include "server/commands/admin/tracking.h"

#include <memory>

#include "base/text.h"
#include "server/client/client_set.h"
#include "server/client/tracking/client_tracking.h"
#include "server/commands/data/common/arguments.h"
#include "server/node/worker/worker.h"

namespace capstan {
namespace {

struct TrackingRequest {
  TrackingOptions options;
  std::vector<std::string> prefixes;
  bool lacks_target = false;  // until a worker has found the REDIRECT target
};

TrackedClient* tracked_client(const Call& call) { return call.session->host.tracking().find(call.session->id); }

// Returns false after replying the error.
bool parse_tracking(Call& call, TrackingRequest& request) {
  const auto reject = [&call](std::string_view error) {
    call.reply().error(error);
    return false;
  };
  for (size_t i = 3; i < call.args.size(); ++i) {
    const std::string_view word = call.args[i];
    const bool has_value = i + 1 < call.args.size();
    if (same_word(word, "redirect") && has_value) {
      if (std::exchange(request.lacks_target, true))
        return reject("ERR A client can only redirect to a single other client");
      const std::optional<int64_t> target = integer_argument(call, ++i);
      if (!target) return false;
      request.options.redirect.public_id = static_cast<uint64_t>(*target);
    } else if (same_word(word, "prefix") && has_value) {
      request.prefixes.emplace_back(call.args[++i]);
    } else if (same_word(word, "bcast")) {
      request.options.broadcast = true;
    } else if (same_word(word, "optin")) {
      request.options.opt_in = true;
    } else if (same_word(word, "optout")) {
      request.options.opt_out = true;
    } else if (same_word(word, "noloop")) {
      request.options.no_loop = true;
    } else {
      return reject("ERR syntax error");
    }
  }
  return true;
}

const std::string* overlapping_prefix(const std::set<std::string>& prefixes, const std::string& prefix) {
  if (prefixes.contains("")) return &*prefixes.begin();
  const auto next = prefixes.lower_bound(prefix);
  if (next != prefixes.begin() && prefix.starts_with(*std::prev(next))) return &*std::prev(next);
  return next != prefixes.end() && next->starts_with(prefix) ? &*next : nullptr;
}

// These two return the error, or an empty string.
std::string check_prefixes(const std::vector<std::string>& prefixes, const TrackedClient* client) {
  const auto overlap = [](const std::string& prefix, const char* kind, const std::string& other) {
    return "ERR Prefix '" + prefix + "' overlaps with " + kind + " prefix '" + other +
           "'. Prefixes for a single client must not overlap.";
  };
  std::set<std::string> earlier;
  for (const std::string& prefix : prefixes) {
    if (const std::string* const other = client ? overlapping_prefix(client->prefixes, prefix) : nullptr)
      return overlap(prefix, "an existing", *other);
    if (const std::string* const other = overlapping_prefix(earlier, prefix))
      return overlap(*other, "another provided", prefix);
    earlier.insert(prefix);
  }
  return {};
}

std::string check_tracking(const TrackingRequest& request, const TrackedClient* client) {
  const auto cannot_switch = [](const std::string& mode) {
    return "ERR You can't switch " + mode +
           " before disabling tracking for this client, and then re-enabling it with a different mode.";
  };
  const TrackingOptions& wanted = request.options;
  if (!wanted.broadcast && !request.prefixes.empty()) return "ERR PREFIX option requires BCAST mode to be enabled";
  if (client && client->options.broadcast != wanted.broadcast) return cannot_switch("BCAST mode on/off");
  if (wanted.broadcast && (wanted.opt_in || wanted.opt_out))
    return "ERR OPTIN and OPTOUT are not compatible with BCAST";
  if (wanted.opt_in && wanted.opt_out) return "ERR You can't specify both OPTIN mode and OPTOUT mode";
  if (client && ((wanted.opt_in && client->options.opt_out) || (wanted.opt_out && client->options.opt_in)))
    return cannot_switch("OPTIN/OPTOUT mode");
  return check_prefixes(request.prefixes, client);
}

Outcome enable_tracking(Call& call, const std::shared_ptr<TrackingRequest>& request) {
  // At most one worker has the target, so only one writes to the request.
  const auto find_target = [request](Worker& worker) {
    const Connection* const target = worker.clients().find_by_public_id(request->options.redirect.public_id);
    if (target == nullptr || target->gateway() != nullptr) return;
    request->options.redirect.client = target->session.id;
    request->options.redirect.worker = worker.index();
    request->lacks_target = false;
  };
  const auto enable = [request, later = LaterReply(*call.session), client = call.session->id](Worker& home) {
    Connection* const connection = home.clients().find(client);
    if (connection == nullptr) return;
    if (request->lacks_target) {
      const std::string hint =
          home.settings().cluster ? " on this node; use one node for both connections, or RESP3" : "";
      return later.send(encode_error("ERR The client ID you want redirect to does not exist" + hint));
    }
    home.host().tracking().enable(connection->session, request->options, request->prefixes);
    home.on_every_worker([](Worker& worker) { worker.host().tracking().relay().poll(); },
                         [later](Worker&) { later.send(resp::kOk); });
  };
  worker_of(*call.session).on_every_worker(find_target, enable);
  return Outcome::kLater;
}

}  // namespace

Outcome client_tracking(Call& call) {
  const auto request = std::make_shared<TrackingRequest>();
  if (!parse_tracking(call, *request)) return Outcome::kDone;
  if (same_word(call.args[2], "off")) {
    call.session->host.tracking().disable(*call.session);
    call.reply().ok();
    return Outcome::kDone;
  }
  if (!same_word(call.args[2], "on")) return reply_syntax_error(call);
  if (const std::string error = check_tracking(*request, tracked_client(call)); !error.empty())
    return reply_error(call, error);
  // That port has no keys, so nothing is ever invalidated. Its clients must not learn the names of keys either.
  if (call.session->listener == ListenerKind::kSentinel) {
    call.reply().ok();
    return Outcome::kDone;
  }
  if (call.session->connection.gateway() != nullptr) return reply_error(call, "ERR tracking needs a RESP connection");
  return enable_tracking(call, request);
}

Outcome client_caching(Call& call) {
  TrackedClient* const client = tracked_client(call);
  if (client == nullptr) {
    return reply_error(call,
                       "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT "
                       "mode enabled");
  }
  const bool yes = same_word(call.args[2], "yes");
  if (!yes && !same_word(call.args[2], "no")) return reply_syntax_error(call);
  if (yes && !client->options.opt_in)
    return reply_error(call, "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.");
  if (!yes && !client->options.opt_out)
    return reply_error(call, "ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.");
  // In a transaction it has had its effect already: ClientTracking::before_command().
  client->caching_called = call.session->exec_commands == 0;
  call.reply().ok();
  return Outcome::kDone;
}

Outcome client_getredir(Call& call) {
  call.reply().integer(redirect_id(tracked_client(call)));
  return Outcome::kDone;
}

Outcome client_trackinginfo(Call& call) {
  const TrackedClient* const client = tracked_client(call);
  std::vector<std::string_view> flags{client != nullptr ? "on" : "off"};
  std::vector<std::string_view> prefixes;
  if (client != nullptr) {
    const TrackingOptions& options = client->options;
    if (options.broadcast) flags.emplace_back("bcast");
    if (options.opt_in || options.opt_out) {
      flags.emplace_back(options.opt_in ? "optin" : "optout");
      if (client->caching_called) flags.emplace_back(options.opt_in ? "caching-yes" : "caching-no");
    }
    if (options.no_loop) flags.emplace_back("noloop");
    if (client->broken_redirect) flags.emplace_back("broken_redirect");
    prefixes.assign(client->prefixes.begin(), client->prefixes.end());
  }
  resp::Writer& writer = call.reply();
  writer.map(3);
  writer.bulk("flags");
  writer.set(flags.size());
  for (const std::string_view flag : flags) writer.bulk(flag);
  writer.bulk("redirect");
  writer.integer(redirect_id(client));
  writer.bulk("prefixes");
  writer.array(prefixes.size());
  for (const std::string_view prefix : prefixes) writer.bulk(prefix);
  return Outcome::kDone;
}

}  // namespace capstan
