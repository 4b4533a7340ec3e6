// XREAD and XREADGROUP, which may wait for entries (server/execution/blocking_queue.h).
#include "server/commands/data/stream_arguments.h"
#include "server/commands/data/stream_reply.h"

namespace capstan {
namespace {

struct StreamReadOptions {
  std::optional<std::string_view> group;
  std::string_view consumer;
  uint64_t count = 0;  // per stream; 0: no limit
  std::optional<int64_t> timeout_ms;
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
    } else if (same_word(word, "noack")) {
      if (!with_group) return reject_group_option(call, "NOACK");
      options.no_ack = true;
    } else {
      break;
    }
  }
  return reject_arguments(call, "ERR syntax error");
}

// One run of the command: its first, or one after it has waited.
class StreamRead {
 public:
  StreamRead(Call& call, const StreamReadOptions& options)
      : call_(call),
        options_(options),
        awaited_(call.state == nullptr ? nullptr : static_cast<Awaited*>(call.state->get())),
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
      const Lookup lookup = stream_->lookup();
      if (lookup == Lookup::kNotResident || (lookup == Lookup::kWrongType && awaited_ == nullptr))
        return refuse(call_, lookup);
      if (awaited_ == nullptr) call_.eval().notify_if_missing(stream_->elements().key());
      if (!check_group() || (awaited_ == nullptr && !parse_start(i))) return Outcome::kDone;
    }
    const size_t start = reply().position();
    size_t served = 0;
    for (size_t i = 0; i < options_.keys; ++i) {
      if (is_skipped(i)) continue;
      if (options_.keys > 1) open(i);
      served += serve(after_[i]) ? 1 : 0;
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

  bool parse_start(size_t i) {
    const std::string_view text = call_.args[options_.first_key + options_.keys + i];
    if (text == "$" && group_) {
      return reject_arguments(call_,
                              "ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the history "
                              "of this consumer by specifying a proper ID, or use the > ID to get new messages. The $ "
                              "ID would just return an empty result set.");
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

  // Writes the open stream's part of the reply. False: it has none.
  bool serve(StreamId after) {
    if (!stream_->exists()) return false;
    const size_t start = reply().position();
    if (!is_map()) reply().array(2);
    reply().bulk(stream_->elements().key().name);
    if (group_ && after != kNewEntries) {
      serve_pending(after);
      return true;
    }
    const bool found =
        group_ ? serve_new() : write_stream_entries(reply(), *stream_, StreamInterval::after(after), limit_) > 0;
    if (!found) reply().out().truncate(start);
    return found;
  }

  bool serve_new() {
    const size_t start = reply().position();
    const ConsumerGroup::Ids ids =
        group_->deliver(limit_, [this](const StreamEntry& entry) { write_stream_entry(reply(), entry); });
    if (ids.empty()) return false;
    reply().array_at(start, ids.size());
    const StreamConsumer consumer = active_consumer(*stream_, *group_, options_.consumer);
    if (!options_.no_ack) {
      for (const StreamId id : ids)
        group_->set_pending({id, consumer.number, consumer.seen_ms}, group_->find_pending(id));
    }
    group_->save(consumer);
    stream_->commit();
    return true;
  }

  void serve_pending(StreamId after) {
    const StreamConsumer consumer = active_consumer(*stream_, *group_, options_.consumer);
    const std::vector<PendingEntry> history = group_->pending({StreamInterval::after(after), limit_, &consumer});
    reply().array(history.size());
    for (const PendingEntry& pending : history) {
      if (const std::optional<StreamEntry> entry = stream_->find(pending.id)) {
        write_stream_entry(reply(), *entry);
        group_->set_pending({pending.id, consumer.number, consumer.seen_ms, pending.deliveries + 1}, pending);
      } else {
        reply().array(2);
        write_stream_id(reply(), pending.id);
        reply().null_array();
      }
    }
    group_->save(consumer);
    stream_->commit();
  }

  Outcome wait() {
    if (!options_.timeout_ms || call_.state == nullptr) {
      reply().null_array();
      return Outcome::kDone;
    }
    if (awaited_ == nullptr) {
      if (!require_stream_support(call_)) return Outcome::kDone;
      *call_.state = std::make_unique<Awaited>();
      awaited_ = static_cast<Awaited*>(call_.state->get());
      Encoder out(awaited_->resume_point);
      for (const StreamId id : after_) {
        out.varint(id.ms);
        out.varint(id.sequence);
      }
    }
    awaited_->first_key = options_.first_key;
    awaited_->keys = options_.keys;
    awaited_->timeout_ms = *options_.timeout_ms;
    return Outcome::kBlock;
  }

  Call& call_;
  const StreamReadOptions& options_;
  Awaited* awaited_;  // nullptr in the first run
  const uint64_t limit_;
  absl::InlinedVector<StreamId, 4> after_;  // per key: the entries after this ID are wanted
  std::optional<Stream> stream_;
  std::optional<ConsumerGroup> group_;
};

template <bool with_group>
Outcome read_streams(Call& call) {
  StreamReadOptions options;
  if (!parse_stream_read(call, with_group, options) || (with_group && !require_strong(call, "XREADGROUP")))
    return Outcome::kDone;
  return StreamRead(call, options).run();
}

constexpr uint32_t kFlags = kBlocking | kMovableKeys;

constexpr CommandSpec kCommands[] = {
    collection_row("stream", "xread", -4, kFlags | kReadonly, {.streams = 1}, read_streams<false>, "RO ACCESS", "5.0.0",
                   "O(log N + M) per stream, for M returned entries",
                   "Returns the entries after the given IDs, or waits for some",
                   "[COUNT <count:integer>] [BLOCK <milliseconds:integer>] STREAMS <key:key>… <id:string>…"),
    collection_row("stream", "xreadgroup", -7, kFlags | kWrite, {.streams = 4}, read_streams<true>, "RO ACCESS",
                   "5.0.0", "O(M log N) for M returned entries",
                   "Delivers new or pending entries to a consumer, or waits for some",
                   "GROUP <group:string> <consumer:string> [COUNT <count:integer>] [BLOCK <milliseconds:integer>] "
                   "[NOACK] STREAMS <key:key>… <id:string>…"),
};

}  // namespace

std::span<const CommandSpec> stream_read_commands() { return kCommands; }

}  // namespace capstan
