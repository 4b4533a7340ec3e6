#include "server/client/local_split_read.h"

#include <absl/container/inlined_vector.h>

#include "server/client/client_host.h"
#include "server/client/dispatcher.h"
#include "server/execution/executor.h"

namespace capstan {

bool read_across_own_shards(Session& session, const CommandSpec& spec, Router::Words words, resp::OutputBuffer& out) {
  constexpr std::string_view kOneElement = "*1\r\n";
  ClientHost& host = session.host;
  Executor& executor = host.executor();
  const BasicConsistency strong;
  if (host.pubsub().wanted_event_classes() != 0) return false;  // a notification may have to precede the reply
  absl::InlinedVector<Shard*, 16> shards;
  for (const std::string_view key : words.subspan(1)) {
    Shard* const shard = shards.emplace_back(executor.shard(host.router().shard_of(key)));
    if (shard == nullptr || !executor.runs_at_once(*shard, spec, strong, session.id)) return false;
  }
  const size_t before = out.size();
  // A longer reply takes the ordinary path, which refuses it.
  constexpr uint64_t kCopiesOfReply = 2;
  const MemoryRules& rules = host.turn().memory_rules();
  const size_t max_bytes = std::min<size_t>(session.connection.max_reply_bytes(), rules.limit.bytes / kCopiesOfReply);
  uint64_t reported_bytes = 0;
  resp::OutputBuffer& part = host.dispatcher().scratch();
  int64_t found = 0;
  if (spec.join == Join::kArray) resp::Writer(out, session.protocol).array(shards.size());
  for (size_t i = 0; i < shards.size(); ++i) {
    const std::string_view one_key[] = {words[0], words[i + 1]};
    part.clear();
    resp::Writer writer(part, session.protocol, max_bytes);
    Call call = host.turn().make_call(spec, one_key, session.database, session.options(), writer, nullptr);
    const TaskOutcome outcome = executor.run(*shards[i], call, strong, session.id).outcome;
    const size_t bytes = out.size() - before + part.size();
    if (outcome != TaskOutcome::kDone || part.view().starts_with('-') || bytes > max_bytes ||
        rules.report({bytes * kCopiesOfReply, true}, reported_bytes) != HasRoom::kNow) {
      out.truncate(before);
      return false;
    }
    if (spec.join == Join::kArray) out.append(part.view().substr(kOneElement.size()));
    if (spec.join == Join::kSum && part.view() != resp::kZero) ++found;
  }
  if (spec.join == Join::kSum) resp::Writer(out, session.protocol).integer(found);
  return true;
}

}  // namespace capstan
