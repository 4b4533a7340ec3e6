#include "server/commands/admin/cluster/promotion.h"

#include "base/text.h"
#include "server/client/session.h"
#include "server/feed/feed_call.h"
#include "server/node/node.h"
#include "server/node/standby_job.h"
#include "server/node/worker/worker.h"

namespace capstan {
namespace {

// The job runs on worker 0, and goes on if the client disconnects.
Outcome start_standby_job(Call& call, std::function<void(StandbyJob&)> start) {
  const Session& session = *call.session;
  Consistency consistency = session.effective;
  if (call.node->peers() == nullptr) consistency.level = Level::kStrong;  // a single node has one log for all levels
  if (consistency.level != Level::kStrong) return reply_error(call, backup::kNeedsStrongError);
  Worker& worker = worker_of(session);
  worker.post(0, [begin = std::move(start), origin = worker.index(), client = session.id, consistency,
                  later = LaterReply(session)](Worker& zero) {
    const auto reply = [&zero, origin, later](const std::string& error) {
      zero.post(origin, [later, error](Worker&) { later.send(error.empty() ? resp::kOk : encode_error(error)); });
    };
    begin(*std::make_shared<StandbyJob>(zero, client, consistency, reply));
  });
  return Outcome::kLater;
}

}  // namespace

Outcome capstan_promote(Call& call) {
  StandbyJob::PromoteOptions options;
  for (size_t i = 2; i < call.args.size(); ++i) {
    if (same_word(call.args[i], "force")) {
      options.force = true;
    } else if (same_word(call.args[i], "allow-eviction")) {
      options.allow_eviction = true;
    } else {
      return reply_syntax_error(call);
    }
  }
  return start_standby_job(call, [options](StandbyJob& job) { job.promote(options); });
}

Outcome capstan_demote(Call& call) {
  const bool fences = call.args.size() > 2;
  if (fences && (call.args.size() > 3 || !same_word(call.args[2], "fence"))) return reply_syntax_error(call);
  return start_standby_job(call, [fences](StandbyJob& job) { job.demote(fences); });
}

}  // namespace capstan
