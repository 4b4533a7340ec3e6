// The arguments and the output of changes (docs/reference/changes.md).
#include <iostream>
#include <utility>

#include "base/clock.h"
#include "formats/feed/part_marks.h"
#include "tools/backup/catalog.h"
#include "tools/backup/change_json.h"
#include "tools/backup/change_watcher.h"
#include "tools/backup/interrupt.h"
#include "tools/commands/common/feed_endpoint.h"
#include "tools/commands/common/subcommand.h"

namespace capstan::tools {
namespace {

constexpr int64_t kChangesLeaseMs = 86'400'000;

struct ChangesArguments {
  std::vector<std::string> source;
  backup::ReadOptions read;
  std::optional<std::string> pattern;
  std::optional<std::string> cursor;
  std::string name = "default";
  bool follow = false;
  bool stop = false;
};

// The fields that relate the lines of a transaction across shards, each with a comma after it.
std::string part_fields(const backup::PartMark& mark) {
  std::string fields = R"("transaction":")" + mark.id + "\",";
  if (mark.step != backup::PartMark::Step::kDecision) return fields;
  fields += R"("shards":[)" + std::to_string(mark.home);
  for (const ShardId shard : mark.participants) fields += ',' + std::to_string(shard);
  return fields + "],";
}

class ChangePrinter {
 public:
  ChangePrinter(backup::ChangeWatcher& watcher, std::optional<std::string> pattern)
      : watcher_(watcher), pattern_(std::move(pattern)) {}

  // Prints the next frame of a shard. Returns whether the shard is caught up.
  bool poll(ShardId shard) {
    const bool caught_up = watcher_.poll(shard, [this](ShardId from, const auto& each) { print(from, each); });
    flush();
    return caught_up;
  }
  // A line without changes keeps the reader's cursor from getting too old while nothing matches.
  void print_cursor() {
    std::cout << R"({"cursor":")" << watcher_.cursor().text() << "\",\"changes\":[]}\n";
    mark_printed();
    flush();
  }
  bool has_skipped() const { return skipped_; }
  int64_t silent_ms() const { return monotonic_ms() - printed_ms_; }

 private:
  void print(ShardId shard, const backup::Transaction& transaction) {
    const SlotRange slots = watcher_.cursor().table().slots_of(shard);
    const std::string changes = backup::changes_as_json(transaction.changes, slots, pattern_);
    const std::optional<backup::PartMark> mark = backup::PartMark::of(transaction.changes);
    const bool is_part = mark && mark->has_writes();
    skipped_ = changes.empty() && (!is_part || pattern_);  // a reader may be waiting for all parts
    if (skipped_) return;
    if (transaction.time_ms != time_ms_) time_ = backup::time_text(transaction.time_ms);
    time_ms_ = transaction.time_ms;
    std::cout << R"({"cursor":")" << watcher_.cursor().text() << R"(","id":")" << std::hex << transaction.dot.log.value
              << std::dec << '-' << transaction.dot.number << R"(","shard":)" << shard << R"(,"time":")" << time_
              << "\"," << (is_part ? part_fields(*mark) : "") << R"("changes":[)" << changes << "]}\n";
    mark_printed();
  }
  void mark_printed() {
    skipped_ = false;
    printed_ms_ = monotonic_ms();
  }
  static void flush() {
    if (!std::cout.flush()) throw std::runtime_error("cannot write to standard output");
  }

  backup::ChangeWatcher& watcher_;
  const std::optional<std::string> pattern_;
  bool skipped_ = false;  // since the last line
  int64_t printed_ms_ = monotonic_ms();
  int64_t time_ms_ = -1;
  std::string time_;
};

backup::WatchCursor starting_cursor(backup::FeedClient& source, backup::Subscription& subscription,
                                    const std::optional<std::string>& text) {
  if (text) {
    backup::WatchCursor cursor(source.slot_table(), *text);
    subscription.renew(0, cursor.table().ids());
    return cursor;
  }
  std::vector<backup::Frame> present;
  source.with_current_table([&] {
    subscription.renew(0);
    present = source.read_present();
  });
  return {source.slot_table(), present};
}

// Earlier cursors may need a retired shard, so the subscription there is left to its lease.
void print_changes(backup::FeedClient& source, backup::Subscription& subscription, const ChangesArguments& arguments,
                   int timeout_s) {
  constexpr std::chrono::milliseconds kPollInterval(20);
  constexpr int64_t kCursorIntervalMs = 10'000;
  backup::ChangeWatcher watcher(source, starting_cursor(source, subscription, arguments.cursor));
  ChangePrinter printer(watcher, arguments.pattern);
  // Earlier cursors stay valid for as long as the lease.
  const auto oldest_kept_ms = [&] { return std::max<int64_t>(watcher.time_ms() - subscription.lease_ms(), 0); };
  if (!arguments.cursor) printer.print_cursor();
  for (bool caught_up = false; arguments.cursor || arguments.follow;) {
    const std::vector<ShardId> open = arguments.follow ? watcher.cursor().table().ids() : watcher.shards_behind();
    if (open.empty()) break;
    if (std::exchange(caught_up, true)) backup::interruptible_sleep(kPollInterval);
    for (const ShardId shard : open) {
      caught_up &= printer.poll(shard);
      if (!arguments.follow && watcher.stalled_ms(shard) > int64_t{timeout_s} * 1000)
        throw std::runtime_error("a bulk write in shard " + std::to_string(shard) +
                                 " makes no progress, so its key is incomplete; resume from the last cursor later");
    }
    subscription.renew_if_due(oldest_kept_ms(), watcher.cursor().table().ids());
    if (printer.has_skipped() && printer.silent_ms() >= kCursorIntervalMs) printer.print_cursor();
  }
  if (printer.has_skipped()) printer.print_cursor();
  subscription.renew(oldest_kept_ms(), watcher.cursor().table().ids());
}

Report run_changes(const GlobalOptions& options, const ChangesArguments& arguments) try {
  FeedEndpoint source(options.server, arguments.source, arguments.follow ? wait_forever("source") : nullptr);
  backup::Subscription subscription(source.client, std::string(backup::kChangesSubscriberPrefix) + arguments.name,
                                    kChangesLeaseMs, arguments.read);
  if (arguments.stop) {
    subscription.cancel();
    log_feed_event("the cluster no longer keeps changes for " + arguments.name);
    return {};
  }
  print_changes(source.client, subscription, arguments, options.server.timeout_s);
  return {};
} catch (const backup::FeedGap& gap) {
  if (gap.is_older_state())
    throw std::runtime_error("the cursor is ahead of the cluster, which has gone back to an older state");
  throw std::runtime_error("the cursor is too old: the cluster no longer has the changes that follow it");
} catch (const backup::Interrupted&) {
  if (!arguments.follow) throw;
  return {};
}

}  // namespace

Action define_changes(CLI::App& command) {
  const auto arguments = std::make_shared<ChangesArguments>();
  add_source_options(command, arguments->source, arguments->read);
  command.remove_option(command.get_option("--load-percent"));
  CLI::Option* const match = command.add_option("--match", arguments->pattern, "Only keys that match this glob");
  // CLI11 would take an empty value for no value.
  const auto not_empty = [](const std::string& value) { return value.empty() ? "must not be empty" : ""; };
  match->check(not_empty);
  CLI::Option* const cursor =
      command.add_option("--cursor", arguments->cursor, "Resume after the line with this cursor")->check(not_empty);
  CLI::Option* const follow = command.add_flag("--follow", arguments->follow, "Wait for further changes");
  command.add_option("--name", arguments->name, "Readers with one name share their retention")->capture_default_str();
  command.add_flag("--stop", arguments->stop, "Tell the cluster that the readers with this name have ended for good")
      ->excludes(match, cursor, follow);
  return [arguments](const GlobalOptions& options) {
    backup::catch_stop_signals();
    return run_changes(options, *arguments);
  };
}

}  // namespace capstan::tools
