#include "server/shard/commands/remembered_replies.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "formats/protocol/error_table.h"
#include "server/table/run_command.h"

namespace capstan {
namespace {

// EVAL stores its script even if that fails, and an expired token is removed.
bool has_effect(Evaluation& evaluation) {
  const Record& record = evaluation.effects().record();
  const auto is_message = [](const Event& event) { return event.event_class >= EventClass::kMessage; };
  return std::ranges::any_of(evaluation.events(), is_message) || !record.clears.empty() ||
         std::ranges::any_of(record.keys, [](const KeyEffect& key) {
           return key.database != kScriptDatabase && key.database != kSessionDatabase;
         });
}

}  // namespace

bool has_refusal(const Remembered& result) {
  const auto begins_refusal = [&](size_t at) { return is_refusal_reply(std::string_view(result.reply).substr(at)); };
  return begins_refusal(0) || std::ranges::any_of(result.reply_ends, begins_refusal);
}

RememberedReplies::Recall RememberedReplies::recall(const RequestIdentity& request) {
  Recall found = look_up(request);
  // Another node may already have sent a copy of the request with its user, and this one would not find that entry.
  if (found.kind == Recall::Kind::kNew && request.id->is_shared() &&
      evaluation_.active_protocol().supports(Capability::kUserIds))
    return {Recall::Kind::kRefused, "TRYAGAIN the cluster's protocol version has changed; repeat the request"};
  return found;
}

RememberedReplies::Recall RememberedReplies::look_up(const RequestIdentity& request) try {
  StringOperations& strings = evaluation_.strings();
  const auto read = [&strings](std::string_view name) {
    const KeyRef key(kSessionDatabase, name);
    return strings.resident(key) ? std::optional(strings.get(key)) : std::nullopt;
  };
  std::optional<StringRead> stored = read(request.id->client);
  const std::string_view shared = request.id->shared_name();
  if (stored && stored->lookup == Lookup::kMissing && !shared.empty()) stored = read(shared);
  evaluation_.lookups().take();  // these are not a user's keys
  if (!stored) return {Recall::Kind::kMustFetch};
  if (stored->lookup == Lookup::kMissing) return {Recall::Kind::kNew};
  std::optional<Remembered> last = Remembered::decode(stored->value);
  CHECK(stored->lookup == Lookup::kFound && last, "a remembered reply can be decoded");
  std::optional<std::string> error = check_repetition(*last, request.id->serial, request.hash, request.protocol);
  if (!error) return {Recall::Kind::kNew};
  if (!error->empty()) return {Recall::Kind::kRefused, std::move(*error)};
  return {.kind = Recall::Kind::kRepeated, .first = std::move(*last)};
} catch (const lmdb_store::DamagedData&) {
  return {Recall::Kind::kRefused, std::string(kCorruptError)};
}

void RememberedReplies::merge(std::string_view client, std::string_view encoded) {
  const KeyRef key(kSessionDatabase, client);
  const std::optional<Remembered> own = Remembered::decode(evaluation_.strings().get(key).value);
  std::optional<Remembered> other = Remembered::decode(encoded);
  const auto rank = [](const Remembered& each) { return std::pair(each.serial, each.reply != kClaimedReply); };
  if (!other || (own && rank(*own) >= rank(*other))) return;
  // A run's reply gets its time from the claim that it replaces.
  if (own) other->expire_at_ms = std::max(other->expire_at_ms, own->expire_at_ms);
  store(client, *other);
}

void RememberedReplies::remember_unless_refused(const RequestIdentity& request, Remembered reply) {
  if (!has_refusal(reply) || has_effect(evaluation_)) remember(request, std::move(reply));
}

void RememberedReplies::remember(const RequestIdentity& request, Remembered reply) {
  reply.serial = request.id->serial;
  reply.command = request.hash;
  reply.protocol = request.protocol;
  reply.expire_at_ms = evaluation_.now_ms() + request.id->ttl_ms;
  store(request.id->client, reply);
}

void RememberedReplies::store(std::string_view client, const Remembered& reply) {
  const KeyRef key(kSessionDatabase, evaluation_.keep(client));
  evaluation_.strings().set(key, evaluation_.keep(reply.encode()));
  if (reply.serial == kTokenSerial) evaluation_.keys().set_expiry(key, reply.expire_at_ms);
}

}  // namespace capstan
