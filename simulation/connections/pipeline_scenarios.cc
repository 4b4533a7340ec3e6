#include <algorithm>

#include "simulation/connections/scenarios.h"
#include "simulation/simulation_checks.h"

namespace capstan::scenarios {

// The keys are all different, so only the connection keeps its runs in order.
void a_write_shows_earlier_ones(Actor& actor) {
  const std::string prefix = actor.name("ordered") + ':';
  Actor::Client& writer = actor.connect();
  Actor::Client& witness = actor.connect();
  CommandWords removal{"del"};
  std::vector<const Actor::Future*> writes;
  // Other transactions on a key of the first burst delay its run.
  for (int rival = 0; rival < 3; ++rival)
    actor.send(actor.connect(), {{"renamenx", actor.name("missing"), prefix + '5'}});
  for (int burst = 0; burst < 3; ++burst) {
    actor.sleep(actor.random().between(0, 6));
    for (int i = 0; i < 10; ++i)
      writes.push_back(
          &actor.send(writer, {{"set", removal.emplace_back(prefix + std::to_string(writes.size())), "v"}}));
  }
  const bool scans = actor.random().chance(0.5);
  const auto seen = static_cast<size_t>(actor.random().between(10, 30));
  bool has_seen = false;
  for (; !has_seen && !*writes.back() && !actor.is_cancelled(); actor.sleep(has_seen ? 0 : 1))
    has_seen = actor.call(witness, {"exists", removal[seen]}).bytes == ":1\r\n";
  const std::string& earlier = removal[1 + actor.random().below(scans ? seen : 10)];
  const SimulatedReply read = actor.call(witness, {scans ? "keys" : "exists", earlier});
  actor.await(*writes.back());
  const auto succeeded = [](const Actor::Future* write) { return *write && !(*write)->failed(); };
  if (has_seen && !read.failed() && std::ranges::all_of(writes, succeeded))
    actor.expect(read.bytes[1] == '1', scans ? "a scan sees the earlier writes" : "a read sees the earlier writes",
                 earlier + " before " + removal[seen]);
  actor.call(writer, removal);
}

// SET a; GET b beside SET b; GET a.
void reads_follow_writes(Actor& actor) {
  const std::string keys[] = {actor.name("flag"), actor.name("flag")};
  std::vector<const Actor::Future*> replies;
  for (size_t i = 0; i < 2; ++i) {
    Actor::Client& client = actor.connect();
    replies.push_back(&actor.send(client, {{"set", keys[i], "v"}}));
    replies.push_back(&actor.send(client, {{"exists", keys[1 - i]}}));
  }
  bool failed = false;
  for (const Actor::Future* const reply : replies) failed |= actor.await(*reply).failed();
  if (!failed)
    actor.expect((*replies[1])->bytes == ":1\r\n" || (*replies[3])->bytes == ":1\r\n",
                 "a read follows its pipeline's writes", keys[0]);
}

}  // namespace capstan::scenarios
