#include "tools/export/export_position.h"

namespace capstan::tools {
namespace {

constexpr uint8_t kPositionVersion = 2;  // release 0.4 wrote 1, which ends after has_skipped

}  // namespace

void ExportPosition::encode(Encoder& out) const {
  out.u8(kPositionVersion);
  out.u8(static_cast<uint8_t>(phase));
  out.bytes(subscriber);
  out.signed_varint(time_ms);
  backup::encode_table(table, out);
  for (const backup::FeedCut::Start& feed : feeds) {
    feed.cursor.encode(out);
    out.varint(feed.early.size());
    for (const auto& [id, changes] : feed.early) out.bytes(id);
  }
  backup::FeedCursor{{}, copy}.encode(out);
  out.bytes(databases.text());
  out.varint(bulk_writes.size());
  for (const std::string& key : bulk_writes) out.bytes(key);
  out.u8(rules.has_value());
  if (rules) out.u64(*rules);
  for (const bool flag : {is_fallback, had_conflicts, had_field_ttls, has_skipped, had_ttls, has_far_ttls, replaced})
    out.u8(flag);
  out.varint(replicas);
}

ExportPosition ExportPosition::decode(Decoder& in) {
  ExportPosition position;
  const uint8_t version = in.u8();
  if (version == 0 || version > kPositionVersion) in.fail();
  position.phase = static_cast<Phase>(in.u8());
  position.subscriber = in.bytes();
  position.time_ms = in.signed_varint();
  position.table = backup::decode_table(in);
  if (!in.ok()) return position;
  for (const ShardId shard : position.table.ids()) {
    position.feeds.push_back({shard, backup::FeedCursor::decode(in), position.time_ms});
    for (uint64_t left = in.varint(); left > 0 && in.ok(); --left) position.feeds.back().early.emplace(in.bytes(), "");
  }
  position.copy = backup::FeedCursor::decode(in).snapshot.value_or(position.copy);
  const std::optional<DatabaseMap> databases = DatabaseMap::parse(in.bytes());
  if (!databases || position.phase > Phase::kFinishing) in.fail();
  position.databases = databases.value_or(DatabaseMap());
  for (uint64_t left = in.varint(); left > 0 && in.ok(); --left) position.bulk_writes.emplace(in.bytes());
  if (in.u8() != 0) position.rules = in.u64();
  for (bool* const flag :
       {&position.is_fallback, &position.had_conflicts, &position.had_field_ttls, &position.has_skipped})
    *flag = in.u8() != 0;
  position.has_far_ttls = position.phase != Phase::kPrepared;
  if (version == 1) return position;
  for (bool* const flag : {&position.had_ttls, &position.has_far_ttls, &position.replaced}) *flag = in.u8() != 0;
  position.replicas = in.varint();
  return position;
}

}  // namespace capstan::tools
