// Sets an evaluation aside when it would wait for the disk (docs/internals/storage.md, "Cold pages"). Its record
// is dropped, the read pool fetches the pages, and it runs again. That also covers the pages that the join of its
// record will need. Nothing here is used while the shard's data are in memory. Belongs to the shard's worker.
#pragma once

#include "server/shard/commands/missing_rows.h"
#include "server/table/call.h"

namespace capstan {

class ColdAttempt {
 public:
  // Why a request has got kFetch.
  struct Miss {
    uint64_t pages = 0;      // 0: it lacks only rows
    bool is_shared = false;  // its first page is being fetched for another request
    uint64_t seed = 0;       // for repeat_draws()
  };

  // The references outlive the object.
  ColdAttempt(ShardState& shard, Evaluation& evaluation, MissingRows& missing_rows)
      : shard_(shard), evaluation_(evaluation), missing_rows_(missing_rows) {}

  bool may_meet_cold_pages() const { return !shard_.keyspace->rows().reads_at_once(); }
  // Only such a command may be abandoned.
  static bool is_on_named_keys(const Call& call);
  // Adds the cold pages that the join of the evaluation's record will need.
  void add_pages_of_join(lmdb_store::WantedRows& wanted);

  // Before Shard::fetch().
  Miss last_miss() const;
  // The next attempts draw the random numbers of an earlier one. 0 ends that.
  void repeat_draws(uint64_t seed) { repeated_seed_ = seed; }
  // Call RandomDraws::unseed() after the attempt.
  void seed_draws() { last_seed_ = evaluation_.random().seed(repeated_seed_); }

  // --- a command on its own
  // Before it runs. It may set Call::may_set_aside.
  void begin_command(Call& call) {
    if (may_meet_cold_pages()) [[unlikely]]
      allow_setting_aside(call);
  }
  // After it has run. Returns its outcome, or kFetch with RowReader::missing() and without a reply.
  Outcome end_command(Call& call, Outcome outcome, size_t reply_start) {
    return call.may_set_aside ? set_aside_if_cold(call, outcome, reply_start) : outcome;
  }

  // --- a script or transaction whose record can be dropped
  void begin() {
    if (may_meet_cold_pages()) [[unlikely]]
      open();
  }
  bool is_open() const { return evaluation_.reports().is_holding(); }
  // Before each of its commands. Returns false if no command may run until take_miss(). Precondition: is_open().
  bool begin_nested(Call& call);
  // The command has returned kFetch. The attempt is lost, and the write set may hold half of the command.
  void note_nested_miss();
  // Whether there was a miss since the last call.
  bool take_miss() { return std::exchange(has_new_miss_, false); }
  // `checks_join`: the record is about to be proposed, and its join should not wait for the disk either. Returns true
  // if it has to be dropped, and the request run again after Shard::fetch().
  bool end(bool checks_join) {
    evaluation_.random().unseed();
    return is_open() && close(checks_join);
  }

 private:
  // Of ShardStats.
  struct Counters {
    uint64_t commands = 0;
    uint64_t keyspace_hits = 0;
    uint64_t keyspace_misses = 0;
  };

  void allow_setting_aside(Call& call);
  Outcome set_aside_if_cold(Call& call, Outcome outcome, size_t reply_start);
  void add_chunks_of_keys(const Call& call, lmdb_store::WantedRows& wanted);
  void open();
  bool close(bool checks_join);

  ShardState& shard_;
  Evaluation& evaluation_;
  MissingRows& missing_rows_;
  lmdb_store::WantedRows missed_;
  bool has_new_miss_ = false;
  uint64_t repeated_seed_ = 0;
  uint64_t last_seed_ = 0;
  Counters counters_;  // before the attempt
};

}  // namespace capstan
