#include "server/shard/commands/remembered_replies.h"

#include <utility>

#include "base/check.h"
#include "server/table/run_command.h"

namespace capstan {

RememberedReplies::Recall RememberedReplies::recall(const RequestIdentity& request) try {
  const StringRead stored = evaluation_.strings().get(KeyRef(kSessionDatabase, request.id->client));
  evaluation_.lookups().take();  // this is not a user's key
  if (stored.lookup == Lookup::kMissing) return {Recall::Kind::kNew};
  if (stored.lookup == Lookup::kNotResident) return {Recall::Kind::kNotResident};
  std::optional<Remembered> last = Remembered::decode(stored.value);
  CHECK(stored.lookup == Lookup::kFound && last, "a remembered reply can be decoded");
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
  const std::optional<Remembered> other = Remembered::decode(encoded);
  const auto rank = [](const Remembered& each) { return std::pair(each.serial, each.reply != kClaimedReply); };
  if (other && (!own || rank(*own) < rank(*other))) evaluation_.strings().set(key, encoded);
}

void RememberedReplies::remember(const RequestIdentity& request, Remembered reply) {
  reply.serial = request.id->serial;
  reply.command = request.hash;
  reply.protocol = request.protocol;
  const KeyRef key(kSessionDatabase, evaluation_.keep(request.id->client));
  evaluation_.strings().set(key, evaluation_.keep(reply.encode()));
}

}  // namespace capstan
