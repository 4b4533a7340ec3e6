// Turns a command with keys in any shards into calls to those shards, and their results into its reply. The commands'
// own code runs at the shards, so replies and errors are those of one shard.
#pragma once

#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "server/execution/transactions/coordinator.h"
#include "server/table/gather.h"
#include "server/table/key_positions.h"
#include "server/table/router.h"

namespace capstan {

// The transaction, as the code that plans it sees it. That code runs on a fiber.
class CallRounds {
 public:
  virtual Coordinator::Ticket add(ShardId shard, BranchCall call) = 0;
  // Sends the added calls, and pauses until all are answered. Returns false if the transaction has failed.
  virtual bool run_round(bool last) = 0;
  virtual CallResult& result(const Coordinator::Ticket& ticket) = 0;
  // Aborts the transaction with an error for the client.
  virtual void fail(std::string_view error) = 0;

 protected:
  ~CallRounds() = default;
};

struct PlannedCommand {
  const CommandSpec* spec = nullptr;
  Router::Words words;
  Database database = 0;
  resp::Protocol protocol = resp::Protocol::kResp2;
  bool from_script = false;
  const std::vector<SlotRange>* covered_slots = nullptr;  // SpanningPart::covered_slots
  uint32_t position = 0;                                  // among the transaction's commands
  const OwnedArguments* owner = nullptr;  // of the words, or of most of them; calls share it instead of copying
};

class CommandPlanner {
 public:
  // The references outlive the object. `random` is for Join::kPick.
  CommandPlanner(CallRounds& rounds, const Router& router, ShardId home, uint64_t random)
      : rounds_(rounds), router_(router), home_(home), random_(random) {}

  // Both return false if the transaction has failed.
  // May run rounds. The command's last calls stay unsent, so that commands share a round, and `reply` is set by the
  // next flush().
  bool start(const PlannedCommand& command, std::string& reply);
  bool flush(bool last = false);

  // Adds calls that lock the command's keys as it will need them.
  void lock_keys(const PlannedCommand& command);

  // --- for GuestPlan
  CallRounds& rounds() { return rounds_; }
  const Router& router() const { return router_; }
  Coordinator::Ticket call(ShardId shard, const PlannedCommand& command, std::vector<GuestKey> guests = {},
                           std::optional<ExportedKey> exports = {});
  Coordinator::Ticket call(const PlannedCommand& within, const CommandSpec& spec, Router::Words arguments);
  // The next flush() sets `reply` to the call's.
  void expect(const Coordinator::Ticket& ticket, std::string& reply) {
    pending_.push_back({{ticket}, nullptr, &reply});
  }
  static const CommandSpec& peek_command();

 private:
  struct Pending {
    std::vector<Coordinator::Ticket> tickets;
    std::unique_ptr<Gather> gather;  // nullptr for one ticket
    std::string* reply = nullptr;
    bool writes = false;
  };
  using KeysByShard = std::map<ShardId, std::vector<size_t>>;  // positions in the command
  enum class Presence : uint8_t { kNoSource, kBoth, kOther };  // of a source and a destination

  bool finish(Pending& pending);
  void narrow(const PlannedCommand& command, std::vector<Part>& parts) const;
  bool scan(const PlannedCommand& command, std::string& reply);
  bool start_split(const PlannedCommand& command, std::string& reply);
  bool start_set_pairs(const PlannedCommand& command, std::string& reply);
  bool narrow_to_failing_part(const PlannedCommand& command, bool must_exist, KeysByShard& parts, std::string& reply);
  bool start_pop(const PlannedCommand& command, std::string& reply);
  std::optional<Presence> probe_keys(const PlannedCommand& command, Database destination);
  bool start_rename(const PlannedCommand& command, std::string& reply);
  bool start_copy(const PlannedCommand& command, std::string& reply);
  bool start_move(const PlannedCommand& command, std::string& reply);
  bool read_streams(const PlannedCommand& command, std::string& reply);
  std::optional<size_t> first_failing_stream(const PlannedCommand& command, const StreamKeys& keys);

  CallRounds& rounds_;
  const Router& router_;
  const ShardId home_;
  uint64_t random_;
  std::vector<Pending> pending_;
};

}  // namespace capstan
