#include "quorum/repair/repair_message.h"

#include <array>

namespace capstan {

namespace {

constexpr std::array kRepairReportCounts = {&RepairReport::compared_replicas,
                                            &RepairReport::unavailable_replicas,
                                            &RepairReport::differing_buckets,
                                            &RepairReport::unresolved_buckets,
                                            &RepairReport::skipped_keys,
                                            &RepairReport::repaired_keys,
                                            &RepairReport::bytes};

}  // namespace

void RepairReport::add(const RepairReport& other) {
  if (error.empty()) error = other.error;
  for (const auto count : kRepairReportCounts) this->*count += other.*count;
}

void RepairMessage::encode(Encoder& out) const {
  out.u8(static_cast<uint8_t>(kind));
  out.u64(id);
  out.u8(force);
  out.u8(delegated);
  out.varint(term);
  out.bytes(source);
  clock.encode(out);
  out.varint(keys.size());
  for (const auto& [database, name] : keys) {
    out.u8(database);
    out.bytes(name);
  }
  numbers.encode(out);
  hashes.encode(out);
  out.bytes(report.error);
  for (const auto count : kRepairReportCounts) out.varint(report.*count);
}

RepairMessage RepairMessage::decode(Decoder& in) {
  RepairMessage message;
  message.kind = static_cast<Kind>(in.u8());
  message.id = in.u64();
  message.force = in.u8() != 0;
  message.delegated = in.u8() != 0;
  message.term = in.varint();
  message.source = in.bytes();
  message.clock = Clock::decode(in);
  for (uint64_t left = in.varint(); left > 0 && in.ok(); --left) {
    const Database database = in.u8();
    if (database >= kDatabases) in.fail();
    message.keys.emplace(database, in.bytes());
  }
  message.numbers = AscendingList::decode(in);
  message.hashes = HashList::decode(in);
  message.report.error = in.bytes();
  for (const auto count : kRepairReportCounts) message.report.*count = in.varint();
  if (message.kind > Kind::kRepair || (message.kind == Kind::kRepair && !message.numbers.all_buckets())) in.fail();
  return message;
}

}  // namespace capstan
