#include "server/shard/quorums/blind_writer.h"

#include <algorithm>

#include "server/commands/data/strings/set_options.h"
#include "server/process/text.h"

namespace capstan {

bool is_blind_write(const CommandSpec& spec, std::span<const std::string_view> words) {
  constexpr std::string_view kAlwaysBlind[] = {"decr",   "decrby", "hincrby",     "hincrbyfloat", "hmset",  "hset",
                                               "incr",   "incrby", "incrbyfloat", "lpush",        "mset",   "pfadd",
                                               "psetex", "rpush",  "sadd",        "setex",        "zincrby"};
  if (spec.name == "set") {
    const std::optional<SetOptions> options = parse_set_options(words.subspan(3));
    // A malformed command gets its syntax error.
    return !options || (options->condition == SetOptions::Condition::kNone && !options->get &&
                        options->ttl != SetOptions::Ttl::kKeep);
  }
  if (spec.name == "publish" || spec.name == "spublish") return true;  // in a transaction
  if (spec.name == "kv.put") return words.size() == 3 || !same_word(words[3], "ifversion");
  if (spec.name == "zadd" || spec.name == "geoadd") {
    const auto is_unconditional_flag = [](std::string_view word) {
      return same_word(word, "ch") || same_word(word, "incr");
    };
    const auto next = std::find_if_not(words.begin() + 2, words.end(), is_unconditional_flag);
    return next == words.end() ||
           !(same_word(*next, "nx") || same_word(*next, "xx") || same_word(*next, "gt") || same_word(*next, "lt"));
  }
  return std::find(std::begin(kAlwaysBlind), std::end(kAlwaysBlind), spec.name) != std::end(kAlwaysBlind);
}

BlindWriter::BlindWriter(LogId log, HybridClock& clock)
    : log_(log),
      clock_(clock),
      keyspace_(std::move(lmdb_store::Keyspace::open(store_, {}).value())),
      evaluation_(*keyspace_) {
  evaluation_.rows().read_at_once(true);
  evaluation_.dependencies().attach(&pending_, nullptr);
}

Evaluation& BlindWriter::begin(int64_t now_ms) {
  Record& record = evaluation_.effects().record();
  const RecordHead head{{log_, last().number + 1}, clock_.next(clock_.time(now_ms)), record.context};
  evaluation_.begin(false, head.hlc.ms(), head);
  record.dot = head.dot;
  record.hlc = head.hlc;
  record.context = keyspace_->meta().applied();
  return evaluation_;
}

std::optional<RecordRun> BlindWriter::commit(uint64_t max_bytes) {
  Record& record = evaluation_.effects().record();
  RecordRun run{record.dot};
  if (evaluation_.effects().empty()) return run;
  // The counter may exist on the home replicas, and then these must add to it (quorum/model/blind_increment.h).
  for (KeyEffect& key : record.keys) {
    for (ElementEffect& element : key.elements) {
      if (element.additive) element.origin = Origin::kUnmarked;
    }
  }
  Encoder out(run.records.emplace_back());
  encode_record(record, out);
  if (run.bytes() > max_bytes) return std::nullopt;
  keyspace_->applier().apply(record, Replay::kNo);
  return run;
}

}  // namespace capstan
