// Input: a log's identity and a record. An accepted record must survive encoding, and so must the keys that it creates.
#include "quorum/testing/oracle/state.h"
#include "quorum/testing/random_record.h"
#include "server/testing/fuzz/targets.h"

namespace capstan::fuzz {
namespace {

// A splice may legally create a string of 512 MiB.
bool is_cheap_to_join(const Record& record) {
  for (const KeyEffect& key : record.keys) {
    for (const ElementEffect& element : key.elements) {
      if (element.offset > 1 << 16) return false;
    }
  }
  return true;
}

bool run_record(std::string_view input) {
  Decoder in(input);
  const LogId log{in.u64()};
  Record record;
  if (log == LogId{} || !decode_record_into(log, in, record)) return false;
  const std::string bytes = encoded(record);
  Decoder again(bytes);
  CHECK(encoded(decode_record(log, again).value()) == bytes);
  State state;
  if (is_cheap_to_join(record)) state.join(record);
  for (const auto& [name, key] : state.keys()) {
    const std::string row = encoded(key);
    Decoder row_in(row);
    KeyState loaded;
    CHECK(KeyState::decode(row_in, loaded) && loaded == key);
  }
  return true;
}

Inputs record_samples() {
  Inputs samples;
  for (RandomRecords source(1); samples.size() < 100;) {
    const Record record = source.next();
    Encoder out(samples.emplace_back());
    out.u64(record.dot.log.value);
    encode_record(record, out);
  }
  return samples;
}

}  // namespace

Target records() { return {run_record, record_samples}; }

}  // namespace capstan::fuzz
