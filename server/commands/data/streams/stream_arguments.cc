#include "server/commands/data/streams/stream_arguments.h"

#include "base/digits.h"

namespace capstan {
namespace {

// Redis accepts leading white space, a plus sign and leading zeros here.
std::optional<uint64_t> parse_id_part(std::string_view text) {
  text.remove_prefix(std::min(text.find_first_not_of(" \t\n\v\f\r"), text.size()));
  if (text.starts_with('+')) text.remove_prefix(1);
  return parse_decimal<uint64_t>(text);
}

std::optional<StreamId> interval_bound(Call& call, std::string_view text, bool is_end) {
  const uint64_t default_sequence = is_end ? UINT64_MAX : 0;
  if (!text.starts_with('(')) return stream_bound_argument(call, text, default_sequence);
  const std::optional<StreamId> excluded = stream_id_argument(call, text.substr(1), default_sequence);
  if (!excluded) return std::nullopt;
  const std::optional<StreamId> bound = is_end ? excluded->previous() : excluded->next();
  if (!bound)
    reply_error(call, is_end ? "ERR invalid end ID for the interval" : "ERR invalid start ID for the interval");
  return bound;
}

// Redis prints names as C strings.
std::string quoted_name(std::string_view name) {
  return std::string("'").append(name.substr(0, name.find('\0'))).append("'");
}

}  // namespace

std::optional<StreamId> parse_stream_id(std::string_view text, uint64_t default_sequence) {
  constexpr size_t kMaxIdBytes = 127;
  if (text.size() > kMaxIdBytes) return std::nullopt;
  const size_t dash = text.find('-');
  const std::optional<uint64_t> ms = parse_id_part(text.substr(0, dash));
  const std::optional<uint64_t> sequence = dash == text.npos ? default_sequence : parse_id_part(text.substr(dash + 1));
  return ms && sequence ? std::optional(StreamId{*ms, *sequence}) : std::nullopt;
}

std::optional<StreamId> stream_id_argument(Call& call, std::string_view text, uint64_t default_sequence) {
  const std::optional<StreamId> id = parse_stream_id(text, default_sequence);
  if (!id) reply_error(call, "ERR Invalid stream ID specified as stream command argument");
  return id;
}

std::optional<StreamId> stream_bound_argument(Call& call, std::string_view text, uint64_t default_sequence) {
  if (text == "-") return StreamId();
  return text == "+" ? kMaxStreamId : stream_id_argument(call, text, default_sequence);
}

std::optional<StreamInterval> stream_interval_arguments(Call& call, std::string_view start, std::string_view end) {
  const std::optional<StreamId> first = interval_bound(call, start, false);
  if (!first) return std::nullopt;
  const std::optional<StreamId> last = interval_bound(call, end, true);
  return last ? std::optional(StreamInterval{*first, *last}) : std::nullopt;
}

std::optional<std::vector<StreamId>> stream_id_arguments(Call& call, std::span<const std::string_view> texts) {
  std::vector<StreamId> ids;
  for (const std::string_view text : texts) {
    const std::optional<StreamId> id = stream_id_argument(call, text);
    if (!id) return std::nullopt;
    ids.push_back(*id);
  }
  return ids;
}

std::optional<std::vector<StreamId>> stream_id_set_arguments(Call& call, size_t first) {
  std::optional<std::vector<StreamId>> ids = stream_id_arguments(call, call.args.subspan(first));
  if (!ids) return std::nullopt;
  std::sort(ids->begin(), ids->end());
  ids->erase(std::unique(ids->begin(), ids->end()), ids->end());
  return ids;
}

std::optional<uint64_t> stream_count_argument(Call& call, size_t index) {
  const std::optional<int64_t> count = integer_argument(call, index);
  return count ? std::optional(static_cast<uint64_t>(std::max<int64_t>(*count, 0))) : std::nullopt;
}

std::optional<int64_t> integer_at_least(Call& call, size_t index, int64_t lowest, std::string_view error) {
  const std::optional<int64_t> value = integer_argument(call, index);
  if (!value || *value >= lowest) return value;
  reply_error(call, error);
  return std::nullopt;
}

std::optional<References> parse_references(std::string_view word) {
  if (same_word(word, "keepref")) return References::kKeep;
  if (same_word(word, "delref")) return References::kDelete;
  return same_word(word, "acked") ? std::optional(References::kOnlyAcknowledged) : std::nullopt;
}

bool require_level_for(Call& call, References references) {
  return references == References::kKeep ||
         require_strong(call, references == References::kDelete ? "DELREF" : "ACKED");
}

bool require_strong(Call& call, std::string_view what) {
  return call.eval().log().agreed() ||
         reject_arguments(call, std::string("ERR ").append(what).append(" needs the consistency level STRONG"));
}

std::optional<ConsumerGroup> subcommand_group_argument(Call& call, Stream& stream) {
  std::optional<ConsumerGroup> group = ConsumerGroup::find(stream, call.args[3]);
  if (!group) {
    reply_error(call, "NOGROUP No such consumer group " + quoted_name(call.args[3]) + " for key name " +
                          quoted_name(call.args[2]));
  }
  return group;
}

std::optional<ConsumerGroup> group_argument(Call& call, Stream& stream, std::string_view name,
                                            std::string_view error_suffix) {
  std::optional<ConsumerGroup> group = ConsumerGroup::find(stream, name);
  if (!group) {
    reply_error(call, "NOGROUP No such key " + quoted_name(stream.elements().key().name) + " or consumer group " +
                          quoted_name(name).append(error_suffix));
  }
  return group;
}

StreamConsumer active_consumer(Stream& stream, ConsumerGroup& group, std::string_view name) {
  Evaluation& evaluation = stream.elements().evaluation();
  std::optional<StreamConsumer> consumer = group.find_consumer(name);
  if (!consumer) {
    consumer = group.new_consumer(name);
    evaluation.notifier().notify(EventClass::kStream, "xgroup-createconsumer", stream.elements().key());
  }
  consumer->seen_ms = evaluation.now_ms();
  return std::move(*consumer);
}

bool record_empty_poll(Stream& stream, ConsumerGroup& group, std::string_view name) {
  // Other replicas, and so the next leader, know the time of a poll only this exactly.
  constexpr int64_t kStoreIntervalMs = 10'000;
  const std::optional<StreamConsumer> known = group.find_consumer(name);
  if (known && stream.elements().evaluation().now_ms() - known->seen_ms < kStoreIntervalMs) {
    group.note_poll(name);
    return false;
  }
  group.save(active_consumer(stream, group, name));
  return true;
}

}  // namespace capstan
