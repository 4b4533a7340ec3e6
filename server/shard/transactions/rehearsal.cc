#include "server/shard/transactions/rehearsal.h"

#include "lmdb-store/keyspace/join_pages.h"
#include "server/process/running_command.h"
#include "server/shard/commands/command_parts.h"
#include "server/table/key_positions.h"
#include "server/table/router.h"
#include "server/table/run_command.h"

namespace capstan {
namespace {

bool is_worth_rehearsing(CommandParts& parts, const Call& call) {
  if (call.database >= kUserDatabases || !ColdAttempt::is_on_named_keys(call)) return false;
  bool has_pages = false;
  for_each_key(*call.spec, call.args, [&](size_t i) {
    has_pages = has_pages || lmdb_store::has_pages(*parts.shard.keyspace, call.database, call.args[i]);
  });
  return has_pages && call.router->stays_in(parts.shard.id, *call.spec, call.args);
}

}  // namespace

void rehearse(CommandParts& parts, Call call) {
  if (!is_worth_rehearsing(parts, call)) return;
  const RunningCommandScope running(*call.spec);
  Evaluation& evaluation = parts.evaluation;
  resp::OutputBuffer reply;
  resp::Writer writer(reply, resp::Protocol::kResp2);
  std::unique_ptr<CommandState> slices;  // a large command stops after its first slice
  call.writer = &writer;
  call.nested_state = &slices;
  call.evaluation = &evaluation;
  call.may_set_aside = call.options.no_touch = true;
  call.can_postpone = false;
  call.reply_route = kThroughTask | kInTransaction;
  call.transaction = 0;
  parts.records.begin(Level::kStrong, call.now_ms, false);
  evaluation.rows().read_at_once(true);
  parts.cold.seed_draws();
  if (run_data_command(*call.spec, call) == Outcome::kDone) parts.cold.add_pages_of_join(evaluation.rows().missing());
  evaluation.random().unseed();
  evaluation.rows().read_at_once(false);
  parts.missing_rows.add(std::move(evaluation.rows().missing()));
  slices.reset();
  evaluation.lookups().take();
  evaluation.start_again();
}

}  // namespace capstan
