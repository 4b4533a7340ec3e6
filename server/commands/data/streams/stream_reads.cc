// XREAD and XREADGROUP, which may wait for entries (server/execution/blocking/blocking_queue.h).
#include "server/commands/data/streams/awaited_claim.h"
#include "server/commands/data/streams/stream_arguments.h"
#include "server/commands/data/streams/stream_reply.h"

namespace capstan {
namespace {

struct StreamReadOptions {
  std::optional<std::string_view> group;
  std::string_view consumer;
  uint64_t count = 0;  // per stream; 0: no limit
  std::optional<int64_t> timeout_ms;
  std::optional<int64_t> claim_idle_ms;
  bool no_ack = false;
  size_t first_key = 0;
  size_t keys = 0;
};

bool parse_block_timeout(Call& call, size_t index, StreamReadOptions& options) {
  options.timeout_ms = resp::parse_integer(call.args[index]);
  if (!options.timeout_ms) return reject_arguments(call, "ERR timeout is not an integer or out of range");
  return *options.timeout_ms >= 0 || reject_arguments(call, "ERR timeout is negative");
}

bool reject_group_option(Call& call, std::string_view option) {
  return reject_arguments(call, std::string("ERR The ")
                                    .append(option)
                                    .append(" option is only supported by XREADGROUP. You called XREAD instead."));
}

bool parse_claim_time(Call& call, size_t index, StreamReadOptions& options) {
  options.claim_idle_ms = resp::parse_integer(call.args[index]);
  if (!options.claim_idle_ms) return reject_arguments(call, "ERR min-idle-time is not an integer or out of range");
  return *options.claim_idle_ms >= 0 || reject_arguments(call, "ERR min-idle-time must be a positive integer");
}

bool parse_stream_read(Call& call, bool with_group, StreamReadOptions& options) {
  for (size_t i = 1; i < call.args.size(); ++i) {
    const std::string_view word = call.args[i];
    const size_t rest = call.args.size() - i - 1;
    if (rest > 0 && same_word(word, "streams")) {
      if (rest % 2 != 0) {
        return reject_arguments(
            call, "ERR Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified.");
      }
      options.first_key = i + 1;
      options.keys = rest / 2;
      return !with_group || options.group || reject_arguments(call, "ERR Missing GROUP option for XREADGROUP");
    }
    if (rest > 0 && same_word(word, "block")) {
      if (!parse_block_timeout(call, ++i, options)) return false;
    } else if (rest > 0 && same_word(word, "count")) {
      const std::optional<uint64_t> count = stream_count_argument(call, ++i);
      if (!count) return false;
      options.count = *count;
    } else if (rest > 1 && same_word(word, "group")) {
      if (!with_group) return reject_group_option(call, "GROUP");
      options.group = call.args[++i];
      options.consumer = call.args[++i];
    } else if (rest > 0 && same_word(word, "claim")) {
      if (!with_group) return reject_group_option(call, "CLAIM");
      if (!parse_claim_time(call, ++i, options)) return false;
    } else if (same_word(word, "noack")) {
      if (!with_group) return reject_group_option(call, "NOACK");
      options.no_ack = true;
    } else {
      break;
    }
  }
  return reject_arguments(call, "ERR syntax error");
}

// The part of one stream in a long reply.
struct SlicedEntries : SlicedResult {
  std::optional<StreamInterval> rest;
  std::optional<ConsumerGroup::Progress> progress;
  bool claims = true;
};

// One run of the command: its first, one after it has waited, or one that reads a slice.
class StreamRead {
 public:
  StreamRead(Call& call, const StreamReadOptions& options)
      : call_(call),
        options_(options),
        awaited_(call.state == nullptr ? nullptr : dynamic_cast<Awaited*>(call.state->get())),
        limit_(options.count != 0    ? options.count
               : awaited_ != nullptr ? kLimitAfterWaiting
                                     : UINT64_MAX) {}

  // All keys are checked before the first is served, so that an error has no effect.
  Outcome run() {
    Decoder resumed(awaited_ != nullptr ? awaited_->resume_point : std::string_view());
    for (size_t i = 0; i < options_.keys; ++i) {
      after_.push_back({resumed.varint(), resumed.varint()});
      if (is_skipped(i)) continue;
      open(i);
      if (stream_->lookup() == Lookup::kWrongType && awaited_ == nullptr) return reply_wrong_type(call_);
      if (awaited_ == nullptr) call_.eval().keys().notify_if_missing(stream_->elements().key());
      if (!check_group() || (awaited_ == nullptr && !parse_start(i))) return Outcome::kDone;
      if (!group_ && start_text(i) == "+") after_[i] = before_last_entry();
    }
    if (const std::optional<Outcome> paused = read_slice()) return *paused;
    const size_t start = reply().position();
    size_t served = 0;
    for (size_t i = 0; i < options_.keys; ++i) {
      if (is_skipped(i)) continue;
      if (options_.keys > 1) open(i);
      served += serve(after_[i], i == sliced_key_ ? sliced_ : nullptr) ? 1 : 0;
    }
    if (served == 0) return wait();
    is_map() ? reply().map_at(start, served) : reply().array_at(start, served);
    return Outcome::kDone;
  }

 private:
  static constexpr uint64_t kLimitAfterWaiting = 1000;   // as in Redis
  static constexpr StreamId kNewEntries = kMaxStreamId;  // stands for `>`

  resp::Writer& reply() { return call_.reply(); }
  bool is_map() { return reply().protocol() == resp::Protocol::kResp3; }
  bool is_skipped(size_t i) const {
    return awaited_ != nullptr && awaited_->woken_by && *awaited_->woken_by != call_.args[options_.first_key + i];
  }

  void open(size_t i) {
    stream_.emplace(call_.eval(), call_.key(options_.first_key + i));
    group_.reset();
    consumer_.reset();
    claims_ = options_.claim_idle_ms.has_value();
    if (options_.group && stream_->exists()) group_ = ConsumerGroup::find(*stream_, *options_.group);
  }

  bool check_group() {
    if (!options_.group || group_) return true;
    if (awaited_ == nullptr) {
      return group_argument(call_, *stream_, *options_.group, " in XREADGROUP with GROUP option").has_value();
    }
    return reject_arguments(call_, stream_->exists()
                                       ? "NOGROUP the consumer group this client was blocked on no longer exists"
                                       : "UNBLOCKED the stream key no longer exists");
  }

  std::string_view start_text(size_t i) const { return call_.args[options_.first_key + options_.keys + i]; }

  bool parse_start(size_t i) {
    const std::string_view text = start_text(i);
    if (text == "+" && !group_) return true;  // each run looks for the last entry
    if ((text == "$" || text == "+") && group_) {
      return reject_arguments(
          call_, "ERR The " + std::string(text) +
                     " ID is meaningless in the context of XREADGROUP: you want to read the history "
                     "of this consumer by specifying a proper ID, or use the > ID to get new messages. The " +
                     std::string(text) + " ID would just return an empty result set.");
    }
    if (text == ">" && !group_) {
      return reject_arguments(call_,
                              "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> "
                              "<consumer> option.");
    }
    const std::optional<StreamId> id = text == "$"   ? stream_->last_id()
                                       : text == ">" ? kNewEntries
                                                     : stream_id_argument(call_, text);
    if (id) after_[i] = *id;
    return id.has_value();
  }

  // --- the open stream

  StreamId before_last_entry() { return stream_->last_entry_id().previous().value_or(StreamId()); }
  bool reads_history(StreamId after) const { return group_ && after != kNewEntries; }

  const StreamConsumer& consumer() {
    if (!consumer_) consumer_ = active_consumer(*stream_, *group_, options_.consumer);
    return *consumer_;
  }

  // Writes its part of the reply. False: it has none.
  bool serve(StreamId after, SlicedEntries* sliced) {
    if (!stream_->exists()) return false;
    const size_t start = reply().position();
    if (!is_map()) reply().array(2);
    reply().bulk(stream_->elements().key().name);
    const size_t entries_start = reply().position();
    StreamInterval rest = StreamInterval::after(after);
    const uint64_t count = sliced != nullptr ? sliced->items : write_entries(after, rest, one_step_limit(after));
    if (count == 0 && !reads_history(after)) {
      if (options_.claim_idle_ms) note_next_claim();
      if (group_) note_empty_poll();
      reply().out().truncate(start);
      return false;
    }
    sliced != nullptr ? sliced->send_array(call_) : reply().array_at(entries_start, count);
    if (!group_) return true;
    if (sliced != nullptr && sliced->progress) group_->resume(*sliced->progress);
    StreamConsumer reader = consumer();
    if (!reads_history(after) && group_->progress().has_set_pending) reader.active_ms = reader.seen_ms;
    group_->save(reader);
    stream_->commit();
    if (sliced != nullptr && sliced->bulk_writer()->elements() > 0) sliced->bulk_writer()->commit(call_.eval());
    return true;
  }

  // A new entry wakes all consumers and serves one. The others write nothing for that.
  void note_empty_poll() {
    if (awaited_ != nullptr) return group_->note_poll(options_.consumer);
    if (!record_empty_poll(*stream_, *group_, options_.consumer)) return;
    stream_->commit();
    has_stored_poll_ = true;
  }

  // Returns how many it wrote, and removes them from `rest` unless the group's position counts instead.
  uint64_t write_entries(StreamId after, StreamInterval& rest, uint64_t limit) {
    if (reads_history(after)) return deliver_again(rest, limit);
    if (group_) {
      const uint64_t claimed = claims_ ? claim_idle(limit) : 0;
      return claimed + deliver_new(limit - claimed);
    }
    return stream_->for_each(StreamInterval(rest), limit, [&](const StreamEntry& entry) {
      write_stream_entry(reply(), entry);
      rest = StreamInterval::after(entry.id);
    });
  }

  uint64_t deliver_new(uint64_t limit) {
    const ConsumerGroup::Ids ids = group_->deliver(limit, [this](const StreamEntry& entry) {
      options_.claim_idle_ms ? write_claimed(entry, 0, 0) : write_stream_entry(reply(), entry);
    });
    if (!options_.no_ack) {
      for (const StreamId id : ids)
        group_->set_pending({id, consumer().number, consumer().seen_ms}, group_->find_pending(id));
    }
    return ids.size();
  }

  uint64_t deliver_again(StreamInterval& rest, uint64_t limit) {
    const StreamConsumer& owner = consumer();
    const std::vector<PendingEntry> history = group_->pending({rest, limit, &owner});
    for (const PendingEntry& pending : history) {
      if (const std::optional<StreamEntry> entry = stream_->find(pending.id)) {
        write_stream_entry(reply(), *entry);
        group_->set_pending({pending.id, owner.number, owner.seen_ms, pending.next_deliveries()}, pending);
      } else {
        reply().array(2);
        write_stream_id(reply(), pending.id);
        reply().null_array();
      }
      rest = StreamInterval::after(pending.id);
    }
    return history.size();
  }

  // --- CLAIM

  int64_t claimable_by_ms() { return call_.eval().now_ms() - *options_.claim_idle_ms; }

  void write_claimed(const StreamEntry& entry, int64_t idle_ms, uint64_t deliveries) {
    write_stream_entry(reply(), entry, 2);
    reply().integer(idle_ms);
    reply().integer(static_cast<int64_t>(deliveries));
  }

  uint64_t claim_idle(uint64_t limit) {
    const int64_t now_ms = call_.eval().now_ms();
    const std::vector<PendingEntry> idle = group_->take_idle(claimable_by_ms(), limit);
    for (const PendingEntry& pending : idle) {
      write_claimed(stream_->find(pending.id).value(), now_ms - pending.delivered_ms, pending.deliveries);
      group_->set_pending({pending.id, consumer().number, now_ms, pending.next_deliveries()}, pending);
    }
    claims_ = idle.size() == limit;
    if (!idle.empty() && !claims_ && group_->may_deliver_pending()) stream_->commit_groups();
    return idle.size();
  }

  // An entry that is claimed and then delivered as new changes twice, which a bulk write cannot express.
  bool claims_in_one_step(StreamId after) {
    return options_.claim_idle_ms && !reads_history(after) && group_->may_deliver_pending();
  }

  uint64_t one_step_limit(StreamId after) {
    const uint64_t most = std::max<uint64_t>(call_.bulk_threshold, kLimitAfterWaiting);
    return limit_ > most && claims_in_one_step(after) ? most : limit_;
  }

  void note_next_claim() {
    const std::optional<int64_t> delivered_ms = group_->oldest_delivery_ms();
    if (!delivered_ms) return;
    constexpr int64_t kLongestWaitMs = 24 * 3600 * 1000;
    const int64_t by_ms = claimable_by_ms();
    const int64_t wait_ms = std::min(*delivered_ms, by_ms + kLongestWaitMs) - by_ms;
    next_claim_in_ms_ = std::min(next_claim_in_ms_.value_or(wait_ms), wait_ms);
  }

  // --- long replies

  // Exact for a few, unless slicing has begun.
  uint64_t claimable() {
    const uint64_t many = SlicedRun::one_step_limit(call_, false);
    const uint64_t idle = ConsumerGroup(*group_).take_idle(claimable_by_ms(), many).size();
    return idle < many ? idle : group_->pending_count();
  }

  // An upper bound of the entries that the open stream has for a sliced run.
  uint64_t available(StreamId after) {
    if (!group_) return stream_->ranks(StreamInterval::after(after)).count;
    if (claims_in_one_step(after)) return 0;
    if (!reads_history(after)) return group_->deliverable() + (claims_ ? claimable() : 0);
    const std::optional<StreamConsumer> owner = group_->find_consumer(options_.consumer);
    return owner ? group_->pending_count(*owner) : 0;
  }

  // Slices the first stream that has many entries; the last run serves the others. nullopt: this is the last run.
  std::optional<Outcome> read_slice() {
    if (awaited_ != nullptr || limit_ <= 1 || SlicedRun::one_step_limit(call_, false) == UINT64_MAX)
      return std::nullopt;
    const uint64_t threshold = SlicedCommand::threshold(call_);
    if (limit_ <= threshold) return std::nullopt;
    const std::span<const std::string_view> keys = call_.args.subspan(options_.first_key, options_.keys);
    for (sliced_key_ = 0; sliced_key_ < keys.size(); ++sliced_key_) {
      if (keys.size() > 1) open(sliced_key_);
      if (stream_->elements().size() <= threshold) continue;
      const uint64_t work = std::min(limit_, available(after_[sliced_key_]));
      // A second mention of the key has to see the changes of the first.
      if (work > threshold && std::ranges::count(keys, keys[sliced_key_]) == 1) return read_slice_of(work);
    }
    return std::nullopt;
  }

  std::optional<Outcome> read_slice_of(uint64_t work) {
    StreamElements& elements = stream_->elements();
    const StreamId after = after_[sliced_key_];
    std::optional<BulkTarget> target;
    if (group_) target.emplace(BulkTarget{elements.key(), ElementKind::kEntry, BulkAction::kChange});
    SlicedRun run(call_, {{{elements.key(), elements.size()}}, work}, target);
    if (!run) return std::nullopt;
    sliced_ = run.advance<SlicedEntries>([&](SlicedEntries& so_far, Slice) {
      if (so_far.progress) group_->resume(*so_far.progress);
      claims_ &= so_far.claims;
      StreamInterval rest = so_far.rest.value_or(StreamInterval::after(after));
      const uint64_t limit = std::min(limit_ - so_far.items, run.slice_elements());
      uint64_t count = 0;
      so_far.append(call_, [&] { count = write_entries(after, rest, limit); });
      so_far.items += count;
      so_far.rest = rest;
      so_far.claims = claims_;
      if (group_) {
        so_far.progress = group_->progress();
        elements.stage(*so_far.bulk_writer());
      }
      return count == limit && so_far.items < limit_;
    });
    return sliced_ != nullptr ? std::nullopt : std::optional(run.pause());
  }

  Outcome wait() {
    if (!options_.timeout_ms || call_.state == nullptr) {
      reply().null_array();
      return Outcome::kDone;
    }
    if (awaited_ == nullptr) {
      *call_.state = std::make_unique<Awaited>();
      awaited_ = static_cast<Awaited*>(call_.state->get());
      Encoder out(awaited_->resume_point);
      for (const StreamId id : after_) {
        out.varint(id.ms);
        out.varint(id.sequence);
      }
    }
    if (options_.claim_idle_ms) {
      // One that came from another node is a plain Awaited.
      if (dynamic_cast<AwaitedClaim*>(awaited_) == nullptr) {
        *call_.state = std::make_unique<AwaitedClaim>(*awaited_);
        awaited_ = static_cast<Awaited*>(call_.state->get());
      }
      static_cast<AwaitedClaim*>(awaited_)->claimable_in_ms = next_claim_in_ms_;
    }
    awaited_->keeps_effects = has_stored_poll_;
    awaited_->first_key = options_.first_key;
    awaited_->keys = options_.keys;
    awaited_->timeout_ms = *options_.timeout_ms;
    return Outcome::kBlock;
  }

  Call& call_;
  const StreamReadOptions& options_;
  Awaited* awaited_;  // nullptr unless it has waited
  const uint64_t limit_;
  absl::InlinedVector<StreamId, 4> after_;  // per key: the entries after this ID are wanted
  std::optional<Stream> stream_;
  std::optional<ConsumerGroup> group_;
  std::optional<StreamConsumer> consumer_;
  bool claims_ = false;  // the open stream may have further entries to claim
  bool has_stored_poll_ = false;
  std::optional<int64_t> next_claim_in_ms_;
  size_t sliced_key_ = 0;
  SlicedEntries* sliced_ = nullptr;  // once all its slices are read
};

template <bool with_group>
Outcome read_streams(Call& call) {
  StreamReadOptions options;
  if (!parse_stream_read(call, with_group, options) || (with_group && !require_strong(call, "XREADGROUP")))
    return Outcome::kDone;
  return StreamRead(call, options).run();
}

constexpr uint32_t kFlags = kBlocking | kMovableKeys;

constexpr CommandDefaults kDefaults = {
    .scope = Scope::kShard, .categories = "stream", .group = "stream", .elements = ElementKind::kEntry};

constexpr CommandSpec kCommands[] = {
    {.name = "xread",
     .arity = -4,
     .flags = kFlags | kReadonly,
     .keys = {.streams = 1},
     .run = read_streams<false>,
     .key_use = "RO ACCESS",
     .since = "5.0.0",
     .complexity = "O(log N + M) per stream, for M returned entries",
     .summary = "Returns the entries after the given IDs, or waits for some",
     .syntax = "[COUNT <count:integer>] [BLOCK <milliseconds:integer>] STREAMS <key:key>… <id:string>…"},
    {.name = "xreadgroup",
     .arity = -7,
     .flags = kFlags | kWrite | kMayGrow,
     .keys = {.streams = 4},
     .run = read_streams<true>,
     .key_use = "RO ACCESS",
     .since = "5.0.0",
     .complexity = "O(M log N) for M returned entries",
     .summary = "Delivers new or pending entries to a consumer, or waits for some",
     .syntax = "GROUP <group:string> <consumer:string> [COUNT <count:integer>] [BLOCK <milliseconds:integer>] "
               "[CLAIM <min-idle-time:integer>] [NOACK] STREAMS <key:key>… <id:string>…"},
};

}  // namespace

CommandFamily stream_read_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
