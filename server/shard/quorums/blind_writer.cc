#include "server/shard/quorums/blind_writer.h"

namespace capstan {

BlindWriter::BlindWriter(LogId log, HybridClock& clock)
    : log_(log),
      clock_(clock),
      keyspace_(std::move(lmdb_store::Keyspace::open(store_, {}).value())),
      evaluation_(*keyspace_) {
  evaluation_.set_blind();
  evaluation_.rows().read_at_once(true);
  evaluation_.dependencies().attach(&pending_, nullptr);
}

Evaluation& BlindWriter::begin(int64_t now_ms) {
  const RecordHead head{{log_, last().number + 1}, clock_.next(clock_.time(now_ms)), keyspace_->meta().applied()};
  evaluation_.begin(false, head.hlc.ms(), head);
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
