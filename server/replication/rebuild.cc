#include "server/replication/rebuild.h"

#include <algorithm>
#include <utility>

#include "base/bytes.h"
#include "base/check.h"
#include "base/hash.h"
#include "base/slot.h"
#include "lmdb-store/rows/row_key.h"
#include "server/process/log.h"
#include "server/replication/message_limits.h"
#include "server/replication/words.h"

namespace capstan {

using consensus::Index;
using consensus::Term;
using lmdb_store::Keyspace;

namespace {

constexpr std::string_view kAsk = "ask";
constexpr std::string_view kAskTree = "ask-tree";
constexpr std::string_view kAskBuckets = "ask-buckets";
constexpr std::string_view kAskEnd = "ask-end";
constexpr std::string_view kTree = "tree";
constexpr std::string_view kPiece = "piece";
constexpr std::string_view kGone = "gone";

constexpr uint8_t kLostKeysFlag = 2;
constexpr int64_t kPause = 2;  // times as long as a piece took
constexpr int64_t kLongestPauseMs = 1000;
constexpr size_t kKeysAtOnce = 16;        // that are looked up together
constexpr size_t kRecordBytes = 1 << 20;  // of records that come together, if it is not one alone
// A source remembers who asks for longer than anybody waits for an answer (rebuild_driver.cc).
constexpr int64_t kMemoryMs = 120'000;

Error malformed() { return {ErrorCode::kInvalid, "a malformed message of a rebuild"}; }

void begin(MessageWriter& message, ShardId shard, std::string_view kind, uint64_t rebuild) {
  message.word(kRebuildMessage);
  message.word(kRebuildVersion);
  message.number(shard);
  message.word(kind);
  message.number(rebuild);
}

uint64_t position_of(Database database, std::string_view key) {
  return lmdb_store::scan_position(lmdb_store::sort_key(database, slot_of(key), hash64(key)));
}

}  // namespace

// ---- the source

Result<> RebuildSource::answer(std::span<const std::string_view> words, bool able, const Has& has, int64_t now_ms,
                               resp::OutputBuffer& out) {
  WordReader in(words.subspan(3));
  const std::string_view kind = in.next();
  const auto rebuild = in.number<uint64_t>();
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
  for (const Dot& end : keyspace_.applied().without_retired()) {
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
    helped->tree_clock = keyspace_.applied();
  }
  if (helped == nullptr || !helped->tree) return false;
  std::optional<std::vector<uint64_t>> hashes = helped->tree->children(nodes);
  if (!hashes) return malformed();
  MessageWriter message(out);
  begin(message, shard_, kTree, rebuild);
  message.value(helped->tree_clock);
  message.value(helped->has);
  message.value(HashList{std::move(*hashes)});
  return true;
}

Result<bool> RebuildSource::answer_keys(uint64_t rebuild, bool partial, WordReader& in, const Has& has,
                                        resp::OutputBuffer& out) try {
  const std::string_view from = in.next();
  const Clock clock = in.value<Clock>();
  const AscendingList buckets = partial ? in.value<AscendingList>() : AscendingList();
  Walk walk;
  if (!in.ok() || !Walk::decode(from, walk) || !buckets.all_buckets()) return malformed();
  if (partial) walk.only = &buckets.values;
  const bool first = !partial && from.empty();
  Helped* const helped = first ? &enrol(rebuild, has) : find(rebuild);
  if (helped == nullptr) return false;
  if (!first) helped->has = clock;
  helped->tree.reset();
  return keyspace_.applied().covers(helped->has) && helped->has[log_] >= has.entries.base() &&
         has.writers.has_all_above(helped->has) && write_piece(*helped, std::move(walk), has, out);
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

std::string RebuildSource::Walk::encode() const {
  std::string bytes;
  Encoder out(bytes);
  out.u8(database);
  out.varint(position);
  if (part) {
    out.bytes(part->key);
    out.bytes(part->element);
  }
  return bytes;
}

bool RebuildSource::Walk::decode(std::string_view bytes, Walk& out) {
  if (bytes.empty()) return true;
  Decoder in(bytes);
  out.database = in.u8();
  out.position = in.varint();
  if (in.remaining() > 0) {
    Part& part = out.part.emplace();
    part.key = in.bytes();
    part.element = in.bytes();
  }
  return in.done() && out.database < kDatabases && out.position < slot_position(kSlots);
}

bool RebuildSource::write_piece(const Helped& helped, Walk walk, const Has& has, resp::OutputBuffer& out) {
  const Clock& applied = keyspace_.applied();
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
  const Walk before = walk;
  while (sent == applied && walk.database < kDatabases && keys.size() < piece_bytes_) {
    walk.only != nullptr ? write_bucket(walk, keys) : write_keys(walk, kKeysAtOnce, slot_position(kSlots), keys);
  }
  if (walk.database == kDatabases) write_lost(walk, keys);
  if (bytes > 0 && bytes + keys.size() > kMaxForwardedBytes) {  // each fits alone
    walk = before;
    keys.clear();
  }
  if (keys.size() > kMaxForwardedBytes) {
    log_warning("shard " + std::to_string(shard_) + ": a value of " + std::to_string(keys.size()) +
                " bytes is too large to be copied to another replica");
    return false;
  }
  MessageWriter message(out);
  begin(message, shard_, kPiece, helped.rebuild);
  message.word(walk.database < kDatabases ? walk.encode() : "");
  message.value(sent);
  message.number(has.entries.term_at(sent[log_]));
  message.word(has.entries.configuration_at(sent[log_]).encode());
  message.number(has.term);
  message.number(keyspace_.last_stamp().value);
  message.value(has.retired);
  message.word(keys);
  message.value(helped.has);
  for (const Dot& end : sent) {
    const uint64_t from = helped.has[end.log];
    if (from == end.number) continue;
    message.number(end.log.value);
    message.number(end.number - from);
    for (uint64_t number = from + 1; number <= end.number; ++number) message.word(record_of({end.log, number}));
  }
  return true;
}

void RebuildSource::write_lost(const Walk& walk, std::string& out) const {
  lmdb_store::LostKeys lost = walk.only == nullptr ? keyspace_.lost() : lmdb_store::LostKeys();
  for (size_t i = 0; walk.only != nullptr && i < walk.only->size(); ++i) {
    for (const auto& range : keyspace_.lost().ranges(lmdb_store::SortKeyRange::of_bucket((*walk.only)[i])))
      lost.add(range);
  }
  if (lost.empty()) return;
  Encoder encoder(out);
  encoder.u8(0);
  encoder.bytes("");
  encoder.u8(kLostKeysFlag);
  encoder.bytes(lost.encode());
}

// Skips to the next bucket that was asked for, and writes a few of its keys.
void RebuildSource::write_bucket(Walk& walk, std::string& out) {
  const auto content = [this](MerkleBucket each) {
    return keyspace_.slots().at(bucket_database(each), bucket_slot(each));
  };
  const MerkleBucket current = merkle_bucket(walk.database, static_cast<Slot>(walk.position / slot_position(1)));
  auto bucket = std::lower_bound(walk.only->begin(), walk.only->end(), current);
  while (bucket != walk.only->end() && content(*bucket).empty()) ++bucket;
  if (bucket == walk.only->end()) {
    walk.database = kDatabases;
    return;
  }
  const Slot slot = bucket_slot(*bucket);
  if (*bucket != current) walk = {bucket_database(*bucket), slot_position(slot), std::nullopt, walk.only};
  write_keys(walk, std::min<size_t>(content(*bucket).keys + 1, kKeysAtOnce), slot_position(slot + 1u), out);
}

// The next `count` keys before the position `end`, or as much of them as fits into the piece.
void RebuildSource::write_keys(Walk& walk, size_t count, uint64_t end, std::string& out) {
  std::vector<Keyspace::ScannedKey> found;
  uint64_t next = 0;
  keyspace_.scan(walk.database, walk.position, count, Keyspace::kEverything, found, next);
  std::vector<std::pair<uint64_t, std::string_view>> keys;
  for (const Keyspace::ScannedKey& key : found) keys.emplace_back(position_of(walk.database, key.name), key.name);
  std::sort(keys.begin(), keys.end());
  for (const auto& [position, name] : keys) {
    if (position != std::exchange(walk.position, position)) {
      walk.part.reset();
      // Any key may be as large as a piece, or far larger. Those of one position go together.
      if (out.size() >= piece_bytes_ || position >= end) return;
    }
    if (walk.part && name < walk.part->key) continue;
    if (walk.part && name > walk.part->key) walk.part.reset();
    write_key(walk, name, out);
    if (walk.part) return;
  }
  walk.part.reset();
  walk.position = next;
  if (next == 0) ++walk.database;
}

// Leaves in `walk` where the key goes on, or nothing.
void RebuildSource::write_key(Walk& walk, std::string_view key, std::string& out) {
  const std::optional<Walk::Part> before = std::exchange(walk.part, std::nullopt);
  if (keyspace_.is_lost(walk.database, key)) return;
  std::optional<std::string_view> behind;
  if (before) behind = before->element;
  KeyState state;
  const uint64_t room = piece_bytes_ - std::min<uint64_t>(out.size(), piece_bytes_ - 1);
  if (keyspace_.part_of(walk.database, key, behind, room, state)) {
    walk.part = Walk::Part{std::string(key), state.elements().back().id};
  }
  if (state.empty()) return;
  std::string bytes;
  Encoder state_encoder(bytes);
  state.encode(state_encoder);
  Encoder encoder(out);
  encoder.u8(walk.database);
  encoder.bytes(key);
  encoder.u8(behind ? 1 : 0);
  encoder.bytes(bytes);
}

// ---- the replica that is rebuilt

Rebuild::Rebuild(ShardId shard, LogId log, uint64_t rebuild, std::string source, Keyspace& keyspace, bool hurry)
    : shard_(shard), log_(log), rebuild_(rebuild), source_(std::move(source)), keyspace_(keyspace), hurry_(hurry) {}

void Rebuild::keep_equal_buckets() {
  descent_.emplace(std::make_shared<MerkleTree>(transfer_leaves(keyspace_, TransferSide::kTarget)));
}

void Rebuild::replace_only(std::vector<MerkleBucket> buckets) { named_ = std::move(buckets); }

void Rebuild::release_source(resp::OutputBuffer& out) const {
  MessageWriter message(out);
  begin(message, shard_, kAskEnd, rebuild_);
}

void Rebuild::go_on(int64_t now_ms, resp::OutputBuffer& out) {
  if (!question_ || now_ms < ask_at_ms_) return;
  asked_ms_ = now_ms;
  MessageWriter message(out);
  if (needs_tree()) {
    begin(message, shard_, kAskTree, rebuild_);
    message.value(descent_ ? AscendingList{descent_->query()} : AscendingList());
  } else {
    begin(message, shard_, partial() ? kAskBuckets : kAsk, rebuild_);
    message.word(*question_);
    message.value(records_.last());
    if (partial()) message.value(buckets_ ? AscendingList{buckets_->batch()} : AscendingList());
  }
  last_question_ = *std::exchange(question_, std::nullopt);
}

Result<> Rebuild::receive(std::span<const std::string_view> words, int64_t now_ms) try {
  WordReader in(words.subspan(3));
  const std::string_view kind = in.next();
  // Of a rebuild before this one.
  if (in.number<uint64_t>() != rebuild_ || state_ != State::kCopying) return in.ok() ? Result<>() : malformed();
  ask_at_ms_ = now_ms + (hurry_ ? 0 : std::clamp<int64_t>(kPause * (now_ms - asked_ms_), 1, kLongestPauseMs));
  if (kind == kGone && begun_ && retries_left_ > 0) {
    constexpr int64_t kRetryMs = 100;
    --retries_left_;
    question_ = last_question_;
    ask_at_ms_ = now_ms + kRetryMs;
    return {};
  }
  if (kind == kGone) {
    state_ = State::kFailed;
    return {};
  }
  if (kind != (needs_tree() ? kTree : kPiece)) return malformed();
  return needs_tree() ? take_tree(in) : take_piece(in.rest());
} catch (const lmdb_store::DamagedData&) {
  state_ = State::kFailed;  // it starts over after the salvage
  return {};
}

Result<> Rebuild::take_tree(WordReader& in) {
  const Clock clock = in.value<Clock>();
  const Clock since = in.value<Clock>();
  const HashList hashes = in.value<HashList>();
  if (!in.ok() || !clock.covers(since) || clock != tree_clock_.value_or(clock) ||
      (descent_ && !descent_->answer(hashes.values))) {
    state_ = State::kFailed;
    return malformed();
  }
  tree_clock_ = clock;
  records_.skip_to(since);
  question_.emplace();
  ask_at_ms_ = 0;
  if (!descent_ || !descent_->done()) return {};
  const bool rewound =
      keyspace_.rebuilding() || !clock.covers(keyspace_.applied()) || !clock.covers(keyspace_.newest());
  // The replica has gone on serving since the descent took its tree.
  const MerkleTree own(transfer_leaves(keyspace_, TransferSide::kTarget));
  if (begin_at(clock)) buckets_.emplace(keyspace_, differing_buckets(own, descent_->remote()), rewound);
  return {};
}

// The limit is the stored clock, not the one that an earlier attempt reached: its source may be lost, and the new one
// may need this replica for a majority.
bool Rebuild::begin_at(const Clock& clock) {
  if (clock[log_] < keyspace_.clock_to_store()[log_]) {
    state_ = State::kFailed;
    return false;
  }
  begun_ = true;
  keyspace_.begin_rebuild(clock, partial());
  return true;
}

Result<> Rebuild::take_piece(std::span<const std::string_view> words) {
  WordReader in(words);
  const std::string_view next = in.next();
  const Clock clock = in.value<Clock>();
  Outcome reached;
  reached.base.index = clock[log_];
  reached.base.term = in.number<Term>();
  Result<consensus::Configuration> configuration = consensus::Configuration::decode(in.next());
  reached.source_term = in.number<Term>();
  const auto stamp = in.number<uint64_t>();
  reached.retired = in.value<RetiredWriters>();
  const std::string_view keys = in.next();
  if (!in.ok() || !configuration) return malformed();
  reached.base.configuration = std::move(*configuration);
  if (!take_records(in) || records_.last() != clock) {
    state_ = State::kFailed;
    return malformed();
  }
  // Keys are those of the source when it had applied exactly this.
  const bool whole = !keys.empty() || next.empty();
  if (!begun_ && !named_ && whole && !begin_at(clock)) return {};
  if (!begun_ && named_ && records_.has_all_above(keyspace_.applied()) && begin_at(keyspace_.applied())) {
    buckets_.emplace(keyspace_, *named_, false);
  }
  if (begun_) join(clock, reached.retired);
  // A repair may begin ahead of its source, and then asks for no keys until the source has caught up.
  if (whole && begun_ && (!named_ || keyspace_.applied() == clock)) aligned_ = true;
  if (aligned_ ? (whole && keyspace_.applied() != clock) || !install(keys) : !keys.empty()) {
    state_ = State::kFailed;
    return malformed();
  }
  reached_ = std::move(reached);
  stamp_ = Hlc{stamp};
  plan_question(next, !keys.empty());
  return {};
}

void Rebuild::plan_question(std::string_view next, bool had_keys) {
  if (next.empty() && aligned_) {
    if (buckets_) buckets_->next_batch();
    if (!buckets_ || buckets_->done()) {
      state_ = State::kDone;
      return;
    }
  }
  question_ = std::string(next);
  if (!next.empty() && !had_keys) ask_at_ms_ = 0;  // it has to keep up with what the source writes
}

bool Rebuild::take_records(WordReader& in) {
  const Clock since = in.value<Clock>();
  if (!in.ok()) return false;
  if (records_.last().empty()) records_.skip_to(since);
  if (records_.last() != since) return false;
  while (in.more()) {
    const LogId log{in.number<uint64_t>()};
    for (const std::string_view bytes : in.take(in.number<size_t>())) {
      Decoder record_in(bytes);
      Record record;
      const uint64_t number = records_.last()[log] + 1;
      if (!decode_record_into(log, record_in, record) || record.dot.number != number) return false;
      records_.add(record.dot, bytes);
    }
  }
  return in.ok();
}

// Of log R nothing is kept, and of the writers' what has not settled.
void Rebuild::join(const Clock& clock, const RetiredWriters& retired) {
  records_.join(keyspace_, retired, [this](const Record& record) {
    if (record.dot.log != log_) return;
    for (const Dot& settled : record.context) records_.cut(settled);
  });
  records_.cut({log_, std::min(clock[log_], keyspace_.applied()[log_])});
}

bool Rebuild::install(std::string_view keys) {
  Decoder in(keys);
  while (in.ok() && in.remaining() > 0) {
    const Database database = in.u8();
    const std::string_view name = in.bytes();
    const uint8_t flag = in.u8();
    if (flag == kLostKeysFlag) return install_lost(in.bytes()) && in.done();
    const bool more = flag != 0;
    Decoder state_in(in.bytes());
    KeyState state;
    if (!in.ok() || database >= kDatabases || !KeyState::decode(state_in, state) || !state_in.done()) return false;
    if (buckets_) buckets_->note_installed({database, std::string(name)}, state, more);
    if (more) {
      keyspace_.install_more(database, name, state);
    } else {
      keyspace_.install(database, name, state);
      ++keys_;
    }
  }
  return in.ok();
}

bool Rebuild::install_lost(std::string_view encoded) {
  const std::optional<lmdb_store::LostKeys> lost = lmdb_store::LostKeys::decode(encoded);
  if (!lost) return false;
  for (const auto& range : lost->ranges()) keyspace_.install_lost(range);
  return true;
}

Rebuild::Outcome Rebuild::finish() {
  CHECK(state_ == State::kDone);
  keyspace_.end_rebuild(stamp_);
  return reached_;
}

}  // namespace capstan
