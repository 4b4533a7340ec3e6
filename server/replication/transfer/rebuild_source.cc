#include "server/replication/transfer/rebuild_source.h"

#include <algorithm>
#include <utility>

#include "lmdb-store/keyspace/read_ahead.h"
#include "lmdb-store/rows/row_key.h"
#include "server/process/log.h"
#include "server/replication/message_limits.h"
#include "server/replication/peer_message.h"
#include "server/replication/transfer/rebuild_buckets.h"

namespace capstan {

using consensus::Index;
using namespace rebuild_wire;

namespace {

constexpr size_t kKeysAtOnce = 16;        // that are looked up together
constexpr size_t kRecordBytes = 1 << 20;  // of records that come together, if it is not one alone
// A source remembers who asks for longer than anybody waits for an answer (rebuild_driver.cc).
constexpr int64_t kMemoryMs = 120'000;

uint64_t done_before(const lmdb_store::SlotStatistics& slots, std::string_view from) {
  Cursor at;
  CHECK(Cursor::decode(from, at));
  const auto slot = static_cast<Slot>(at.position / lmdb_store::slot_position(1));
  uint64_t before = slots.keys(at.database, 0, slot), all = 1;
  before += slots.at(at.database, slot).keys *
                (at.position % lmdb_store::slot_position(1) / (lmdb_store::slot_position(1) >> 10)) >>
            10;
  for (Database database = 0; database < kDatabases; ++database) {
    all += slots.keys(database);
    if (database < at.database) before += slots.keys(database);
  }
  return before * static_cast<uint64_t>(kAllDone) / all;
}

}  // namespace

lmdb_store::WantedRows RebuildSource::plan_answer(std::span<const std::string_view> words) {
  WordReader in(words.subspan(3));
  const std::string_view kind = in.next();
  const Helped* const helped = find(in.number<uint64_t>());
  Cursor at;
  if ((kind != kAsk && kind != kAskBuckets) || !Cursor::decode(in.next(), at) || at.database >= kDatabases) return {};
  in.value<Clock>();
  const lmdb_store::SortKeyRange rest{at.sort_key() + (at.part ? 2 : 0), UINT64_MAX};
  lmdb_store::WantedRows wanted = read_ahead_ranges(
      keyspace_, kind == kAsk ? std::vector{rest} : bucket_ranges(in.value<AscendingList>().values, rest),
      {.bytes = piece_bytes_, .elements = lmdb_store::StepLimits::kWholeValues});
  if (at.part) read_ahead_part(keyspace_, at.database, at.part->key, at.part->element, piece_bytes_, wanted);
  if (helped != nullptr) helped->lookahead.plan(keyspace_, wanted);
  return wanted;
}

std::optional<Clock> RebuildSource::continues_from(std::span<const std::string_view> words) {
  WordReader in(words.subspan(3));
  const std::string_view kind = in.next();
  in.next();  // the transfer
  const bool has_cursor = !in.next().empty();
  if (kind != kAskBuckets && (kind != kAsk || !has_cursor)) return std::nullopt;
  return in.value<Clock>();
}

Result<> RebuildSource::answer(std::span<const std::string_view> words, bool able, const Has& has, int64_t now_ms,
                               resp::OutputBuffer& out) {
  WordReader in(words.subspan(3));
  const std::string_view kind = in.next();
  const auto rebuild = in.number<uint64_t>();
  piece_end_.reset();
  if (!in.ok() || (kind != kAsk && kind != kAskTree && kind != kAskBuckets && kind != kAskEnd)) return malformed();
  std::erase_if(helped_, [&](const Helped& helped) {
    return now_ms - helped.asked_ms > kMemoryMs || (kind == kAskEnd && helped.rebuild == rebuild);
  });
  if (kind == kAskEnd) return {};
  Result<bool> answered = false;
  if (able)
    answered =
        kind == kAskTree ? answer_tree(rebuild, in, has, out) : answer_keys(rebuild, kind == kAskBuckets, in, has, out);
  if (!answered) return answered.error();
  if (*answered) {
    find(rebuild)->asked_ms = now_ms;
  } else {
    MessageWriter message(out);
    begin(message, shard_, kGone, rebuild);
  }
  return {};
}

RebuildSource::Helped* RebuildSource::find(uint64_t rebuild) {
  const auto found =
      std::find_if(helped_.begin(), helped_.end(), [rebuild](const Helped& h) { return h.rebuild == rebuild; });
  return found == helped_.end() ? nullptr : &*found;
}

RebuildSource::Helped& RebuildSource::enrol(uint64_t rebuild, const Has& has) {
  constexpr size_t kMaxTrees = 8;  // abandoned transfers must not pile them up
  if (helped_.size() >= kMaxTrees) helped_[helped_.size() - kMaxTrees].tree.reset();
  Helped* const known = find(rebuild);
  Helped& helped = known != nullptr ? *known : helped_.emplace_back(Helped{rebuild});
  helped.has = has.settled;
  helped.own_rebuilds = keyspace_.rebuilder().rebuilds();
  for (const Dot& end : keyspace_.meta().applied().without_retired()) {
    if (end.log.agreed()) helped.has.set(end.log, end.number);  // a former single node may have had several
  }
  return helped;
}

Result<bool> RebuildSource::answer_tree(uint64_t rebuild, WordReader& in, const Has& has, resp::OutputBuffer& out) {
  const std::vector<MerkleTree::Node> nodes = in.value<AscendingList>().values;
  if (!in.ok()) return malformed();
  Helped* helped = find(rebuild);
  if (helped == nullptr && (nodes.empty() || nodes.front() == MerkleTree::kRoot)) {
    helped = &enrol(rebuild, has);
    helped->tree.emplace(transfer_leaves(keyspace_, TransferSide::kSource));
    helped->tree_clock = keyspace_.meta().applied();
  }
  if (helped == nullptr || !helped->tree) return false;
  std::optional<std::vector<uint64_t>> hashes = helped->tree->children(nodes);
  if (!hashes) return malformed();
  MessageWriter message(out);
  begin(message, shard_, kTree, rebuild);
  write_fields(message, helped->tree_clock, helped->has, HashList{std::move(*hashes)});
  return true;
}

Result<bool> RebuildSource::answer_keys(uint64_t rebuild, bool partial, WordReader& in, const Has& has,
                                        resp::OutputBuffer& out) try {
  const std::string_view from = in.next();
  const Clock clock = in.value<Clock>();
  const AscendingList buckets = partial ? in.value<AscendingList>() : AscendingList();
  Walk walk;
  walk.from = from;
  if (partial) walk.end = in.number<uint64_t>();
  if (!in.ok() || !Walk::decode(from, walk) || !buckets.all_buckets() || (partial && walk.end % 2 != 0))
    return malformed();
  if (partial) walk.only = &buckets.values;
  const bool first = !partial && from.empty();
  Helped* const helped = first ? &enrol(rebuild, has) : find(rebuild);
  // A full transfer names the lost keys only at its end, and would omit those that were repaired after it passed them.
  if (helped == nullptr || (!partial && helped->own_rebuilds != keyspace_.rebuilder().rebuilds())) return false;
  if (!first) helped->has = clock;
  helped->tree.reset();
  for (const Dot& end : keyspace_.meta().applied().ahead_of(helped->has)) {
    if (end.log.agreed() && end.log != log_) return false;  // no records of a former single node's logs are kept
  }
  if (!keyspace_.meta().applied().covers(helped->has)) return false;
  if (has.archived != nullptr) return write_archived(*helped, walk, has, out);
  return helped->has[log_] >= has.entries.base() && has.writers.has_all_above(helped->has) &&
         write_piece(*helped, std::move(walk), has, out);
} catch (const lmdb_store::DamagedData&) {
  return false;  // a piece is written only after all its keys were read
}

std::optional<Clock> RebuildSource::needed(Index base, int64_t now_ms) const {
  std::optional<Clock> above;
  for (const Helped& helped : helped_) {
    if (helped.has[log_] < base || now_ms - helped.asked_ms > kMemoryMs) continue;
    if (above) {
      above->intersect(helped.has);
    } else {
      above = helped.has;
    }
  }
  return above;
}

bool RebuildSource::write_piece(Helped& helped, Walk walk, const Has& has, resp::OutputBuffer& out) {
  const Clock& applied = keyspace_.meta().applied();
  const auto record_of = [&](const Dot& dot) {
    return dot.log == log_ ? has.entries.entry(dot.number).record : has.writers.logs().at(dot.log).at(dot.number);
  };
  Clock sent = helped.has;
  size_t bytes = 0;
  for (const Dot& end : applied) {
    uint64_t last = sent[end.log];
    for (; last < end.number; ++last) {
      const size_t more = record_of({end.log, last + 1}).size();
      if (bytes > 0 && bytes + more > kRecordBytes) break;
      bytes += more;
    }
    sent.set(end.log, last);
  }
  std::string keys;
  walk.audit = helped.audit;
  const Walk before = walk;
  if (sent == applied && !read_keys(walk, keys)) return false;
  const bool too_large = bytes > 0 && bytes + keys.size() > kMaxForwardedBytes;  // each fits alone
  if (too_large || (sent == applied && !has_checked_rest(walk, helped.lookahead))) {
    walk = before;
    keys.clear();
  }
  if (keys.size() > kMaxForwardedBytes) {
    log_warning("shard " + std::to_string(shard_) + ": a value of " + std::to_string(keys.size()) +
                " bytes is too large to be copied to another replica");
    return false;
  }
  helped.audit = walk.audit;
  MessageWriter message(out);
  write_head(helped, walk, sent, keys, has, message);
  for (const Dot& end : sent) {
    const uint64_t from = helped.has[end.log];
    if (from == end.number) continue;
    write_fields(message, end.log.value, end.number - from);
    for (uint64_t number = from + 1; number <= end.number; ++number) message.word(record_of({end.log, number}));
  }
  return true;
}

// A piece without keys, which must not be the last one.
bool RebuildSource::write_archived(const Helped& helped, const Walk& walk, const Has& has, resp::OutputBuffer& out) {
  if (has.archived->runs.empty() || walk.database >= kDatabases) return false;
  MessageWriter message(out);
  write_head(helped, walk, has.archived->to, "", has, message);
  for (const auto& [log, run] : has.archived->runs) {
    const std::vector<consensus::Entry> entries = run.entries();
    write_fields(message, log.value, entries.size());
    for (const consensus::Entry& entry : entries) message.word(entry.record);
  }
  return true;
}

// The receiver uses only the last piece's term and configuration, and that piece ends within the log.
void RebuildSource::write_head(const Helped& helped, const Walk& walk, const Clock& sent, std::string_view keys,
                               const Has& has, MessageWriter& message) {
  const Index index = std::max(sent[log_], has.entries.base());
  piece_end_ = {walk.database < kDatabases ? walk.encode() : "", sent, !keys.empty()};
  begin(message, shard_, has.is_streaming ? kStream : kPiece, helped.rebuild);
  if (has.is_streaming) write_fields(message, walk.from, done_before(keyspace_.slots(), walk.from));
  message.word(piece_end_->next);
  write_fields(message, sent, has.entries.term_at(index), has.entries.configuration_at(index).encode());
  write_fields(message, has.term, keyspace_.meta().last_stamp().value, has.retired, keys, helped.has);
}

// False: they contradict their buckets' digests.
bool RebuildSource::read_keys(Walk& walk, std::string& out) {
  const uint64_t from = walk.reached();
  while (walk.database < kDatabases && out.size() < piece_bytes_) {
    walk.only != nullptr ? write_bucket(walk, out)
                         : write_keys(walk, kKeysAtOnce, lmdb_store::slot_position(kSlots), out);
  }
  if (walk.only != nullptr || walk.database == kDatabases) write_lost(walk, out);
  if (walk.audit.end_piece(keyspace_, from, walk.reached(), walk.only)) return true;
  log_warning("shard " + std::to_string(shard_) + ": a state transfer met missing or outdated keys in the data file");
  keyspace_.damage().report_damage();
  return false;
}

// Of the bucket and the collection in which a piece of a partial transfer ends.
bool RebuildSource::has_checked_rest(const Walk& walk, TransferLookahead& lookahead) {
  if (walk.only == nullptr || walk.reached() == 0) return true;
  const MerkleBucket bucket = lmdb_store::sort_key_bucket(walk.reached() - 1);
  const bool inside = std::binary_search(walk.only->begin(), walk.only->end(), bucket) &&
                      walk.reached() <= lmdb_store::SortKeyRange::of_bucket(bucket).last;
  return (!inside || lookahead.check_bucket(keyspace_, bucket)) &&
         (!walk.part || lookahead.check_collection(keyspace_, walk.database, *walk.part));
}

void RebuildSource::write_lost(const Walk& walk, std::string& out) const {
  if (keyspace_.lost().empty()) return;
  lmdb_store::LostKeys lost;
  lost.merge(keyspace_.lost(), walk.only != nullptr ? *walk.only : keyspace_.lost().buckets());
  if (lost.empty()) return;
  Encoder encoder(out);
  encoder.u8(0);
  encoder.bytes("");
  encoder.u8(kLostKeys);
  encoder.bytes(lost.encode());
}

// Skips to the next bucket that was asked for, and writes a few of its keys.
void RebuildSource::write_bucket(Walk& walk, std::string& out) {
  const auto content = [this](MerkleBucket each) {
    return keyspace_.slots().at(bucket_database(each), bucket_slot(each));
  };
  const MerkleBucket current =
      merkle_bucket(walk.database, static_cast<Slot>(walk.position / lmdb_store::slot_position(1)));
  auto bucket = std::lower_bound(walk.only->begin(), walk.only->end(), current);
  while (bucket != walk.only->end() && content(*bucket).empty()) ++bucket;
  if (bucket != walk.only->end() && *bucket != current) {
    static_cast<Cursor&>(walk) = {bucket_database(*bucket), lmdb_store::slot_position(bucket_slot(*bucket))};
  }
  if (bucket == walk.only->end() || walk.sort_key() >= walk.end) {
    walk.database = kDatabases;
    return;
  }
  const uint64_t last = std::min(lmdb_store::SortKeyRange::of_bucket(*bucket).last, walk.end - 1);
  write_keys(walk, std::min<size_t>(content(*bucket).keys + 1, kKeysAtOnce), lmdb_store::scan_position(last) + 1, out);
}

// The next `count` keys before the position `end`, or as much of them as fits into the piece.
void RebuildSource::write_keys(Walk& walk, size_t count, uint64_t end, std::string& out) {
  std::vector<lmdb_store::ScannedKey> found;
  uint64_t next = 0;
  keyspace_.scanner().scan(walk.database, walk.position, count, lmdb_store::kEverything, found, next, piece_bytes_);
  std::vector<std::tuple<uint64_t, std::string_view, std::string_view>> keys;
  for (const lmdb_store::ScannedKey& key : found)
    keys.emplace_back(lmdb_store::scan_position(sort_key_of(walk.database, key.name)), key.name, key.payload);
  std::sort(keys.begin(), keys.end());
  for (const auto& [position, name, payload] : keys) {
    if (position != std::exchange(walk.position, position)) {
      walk.part.reset();
      // Any key may be as large as a piece, or far larger. Those of one position go together.
      if (out.size() >= piece_bytes_ || position >= end) return;
    }
    if (walk.part && name < walk.part->key) continue;
    if (walk.part && name > walk.part->key) walk.part.reset();
    keyspace_.rows().borrow(walk.database, name, payload, [&, key = name] { write_key(walk, key, out); });
    if (walk.part) return;
  }
  walk.part.reset();
  walk.position = next;
  if (next == 0) ++walk.database;
}

// Leaves in `walk` where the key goes on, or nothing.
void RebuildSource::write_key(Walk& walk, std::string_view key, std::string& out) {
  keyspace_.applier().finish(walk.database, key);
  const std::optional<Walk::Part> before = std::exchange(walk.part, std::nullopt);
  const MerkleBucket bucket =
      merkle_bucket(walk.database, static_cast<Slot>(walk.position / lmdb_store::slot_position(1)));
  if (keyspace_.lost().contains_key(walk.database, key)) {
    if (!before) walk.audit.add(bucket, keyspace_.reader().row_digest(walk.database, key));
    return;
  }
  std::optional<std::string_view> behind;
  if (before) behind = before->element;
  KeyState state;
  const uint64_t room = piece_bytes_ - std::min<uint64_t>(out.size(), piece_bytes_ - 1);
  if (keyspace_.reader().part_of(walk.database, key, behind, room, state)) {
    walk.part = Walk::Part{std::string(key), state.elements().back().id};
  }
  if (state.empty()) return;
  const uint64_t digest = before ? 0 : keyspace_.reader().key_digest(walk.database, key);
  walk.audit.add(bucket, digest);
  const EntryFlag flag = behind ? kFurtherPart : walk.part && walk.only != nullptr ? kFirstPart : kWholeKey;
  std::string bytes;
  Encoder state_encoder(bytes);
  state.encode(state_encoder);
  Encoder encoder(out);
  encoder.u8(walk.database);
  encoder.bytes(key);
  encoder.u8(flag);
  encoder.bytes(bytes);
  if (flag == kFirstPart) encoder.u64(digest);
}

}  // namespace capstan
