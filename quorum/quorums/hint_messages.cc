#include "quorum/quorums/hint_messages.h"

#include "quorum/model/record.h"

namespace capstan {

uint64_t RecordRun::bytes() const {
  uint64_t total = 0;
  for (const std::string& record : records) total += record.size();
  return total;
}

void HintBatch::encode(Encoder& out) const {
  out.u64(id);
  settled.encode(out);
  for (const RecordRun& run : runs) {
    out.u64(run.first.log.value);
    out.varint(run.first.number);
    out.varint(run.records.size());
    for (const std::string& record : run.records) out.bytes(record);
  }
}

HintBatch HintBatch::decode(Decoder& in) {
  HintBatch batch{in.u64(), Clock::decode(in)};
  Record record;
  while (in.ok() && in.remaining() > 0) {
    RecordRun& run = batch.runs.emplace_back();
    run.first = {LogId{in.u64()}, in.varint()};
    const uint64_t count = in.varint();
    if (count == 0 || run.first.log.agreed() || run.first.log == LogId{}) in.fail();
    while (in.ok() && run.records.size() < count) {
      Decoder record_in(run.records.emplace_back(in.bytes()));
      const bool valid = decode_record_into(run.first.log, record_in, record) && record_in.done();
      if (!valid || record.dot.number != run.last()) in.fail();
    }
  }
  return batch;
}

void HomePosition::encode(Encoder& out) const {
  held.encode(out);
  settled.encode(out);
}

}  // namespace capstan
