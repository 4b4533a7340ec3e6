#include "server/replication/transfer/rebuild.h"

#include <algorithm>
#include <utility>

#include "base/bytes.h"
#include "base/check.h"
#include "server/replication/peer_message.h"
#include "server/replication/repair_wire.h"

namespace capstan {

using consensus::Term;
using lmdb_store::Keyspace;
using namespace rebuild_wire;

namespace {

constexpr int64_t kPause = 2;  // times as long as a piece took
constexpr int64_t kLongestPauseMs = 1000;
constexpr uint64_t kMinWindowBytes = 256 << 10;

}  // namespace

Rebuild::Rebuild(ShardId shard, LogId log, uint64_t rebuild, std::string source, Keyspace& keyspace, bool hurry)
    : shard_(shard), log_(log), rebuild_(rebuild), source_(std::move(source)), keyspace_(keyspace), hurry_(hurry) {}

void Rebuild::keep_equal_buckets() {
  descent_.emplace(std::make_shared<MerkleTree>(transfer_leaves(keyspace_, TransferSide::kTarget)));
}

void Rebuild::replace_only(std::vector<MerkleBucket> buckets) { named_ = std::move(buckets); }

void Rebuild::restore_lost_keys() {
  named_ = keyspace_.lost().buckets();
  scope_ = RebuildBuckets::Scope::kLostKeys;
  retries_left_ = 150;
}

void Rebuild::release_source(resp::OutputBuffer& out) const {
  MessageWriter message(out);
  begin(message, shard_, kAskEnd, rebuild_);
}

uint64_t Rebuild::window_bytes() const { return std::min(kMinWindowBytes + stream_->speed.bytes(), max_window_bytes_); }

bool Rebuild::may_plan_batch() const {
  if (!stream_ || question_ || !buckets_ || buckets_->is_planned()) return false;
  return buckets_->batches().size() < std::min(2 + 2 * window_bytes() / kMinWindowBytes, kMaxOpenQuestions);
}

int64_t Rebuild::next_question_ms() const {
  if (state_ != State::kCopying) return INT64_MAX;
  if (may_plan_batch() || (stream_ && stream_->unconfirmed > 0)) return 0;
  return question_ && !(buckets_ && buckets_->is_fetching()) ? ask_at_ms_ : INT64_MAX;
}

void Rebuild::go_on(int64_t now_ms, resp::OutputBuffer& out) {
  if (now_ms < next_question_ms()) return;
  asked_ms_ = now_ms;
  const bool begins_stream = !stream_ && aligned_ && max_window_bytes_ != 0;
  if (begins_stream) stream_ = Stream{now_ms, now_ms};
  if (begins_stream || (stream_ && stream_->unconfirmed > 0)) {
    MessageWriter message(out);
    begin(message, shard_, kAskMore, rebuild_);
    write_fields(message, std::exchange(stream_->unconfirmed, 0), window_bytes());
  }
  if (may_plan_batch()) plan_batch();
  if (!question_ || (buckets_ && buckets_->is_fetching())) return;
  MessageWriter message(out);
  if (needs_tree()) {
    begin(message, shard_, kAskTree, rebuild_);
    message.value(descent_ ? AscendingList{descent_->query()} : AscendingList());
  } else {
    begin(message, shard_, partial() ? kAskBuckets : kAsk, rebuild_);
    write_fields(message, *question_, records_.last());
    if (partial()) message.value(buckets_ ? AscendingList{buckets_->batches().back().buckets} : AscendingList());
    if (partial()) message.number(buckets_ ? buckets_->batches().back().end : 0);
  }
  question_.reset();
}

Result<> Rebuild::receive(std::span<const std::string_view> words, int64_t now_ms) try {
  WordReader in(words.subspan(3));
  const std::string_view kind = in.next();
  // Of a rebuild before this one.
  if (in.number<uint64_t>() != rebuild_ || state_ != State::kCopying) return in.ok() ? Result<>() : malformed();
  const int64_t work_ms = now_ms - asked_ms_ - round_trip_ms_;
  ask_at_ms_ =
      now_ms + (hurry_ || stream_ ? 0 : std::clamp<int64_t>(kPause * work_ms - round_trip_ms_, 1, kLongestPauseMs));
  if (kind == kGone && begun_ && retries_left_ > 0) {
    constexpr int64_t kRetryMs = 100;
    --retries_left_;
    question_ = awaited_from_;
    ask_at_ms_ = now_ms + kRetryMs;
    return {};
  }
  if (kind == kGone) {
    state_ = State::kFailed;
    return {};
  }
  if (kind != (needs_tree() ? kTree : stream_ ? kStream : kPiece) || (stream_ && in.next() != awaited_from_)) {
    state_ = State::kFailed;
    return malformed();
  }
  if (stream_) note_streamed(wire_bytes(words), in.number<uint64_t>(), now_ms);
  return needs_tree() ? take_tree(in) : take_piece(in.rest());
} catch (const lmdb_store::DamagedData&) {
  state_ = State::kFailed;  // it starts over after the salvage
  return {};
}

void Rebuild::note_streamed(uint64_t bytes, uint64_t done, int64_t now_ms) {
  Stream& stream = *stream_;
  stream.speed.advance(now_ms - std::exchange(stream.received_ms, now_ms), 2 * round_trip_ms_ + 1);
  stream.speed.note_arrival(bytes);
  stream.bytes += bytes;
  ++stream.unconfirmed;
  if (done == 0) return;
  const double rest = std::max(kAllDone / static_cast<double>(done) - 1, 0.0);
  stream.progress = {stream.bytes, static_cast<uint64_t>(static_cast<double>(stream.bytes) * rest),
                     static_cast<double>(now_ms - stream.began_ms) / 1000 * rest};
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
  const bool rewound = keyspace_.meta().rebuilding() || !clock.covers(keyspace_.meta().applied()) ||
                       !clock.covers(keyspace_.meta().newest());
  // The replica has gone on serving since the descent took its tree.
  const MerkleTree own(transfer_leaves(keyspace_, TransferSide::kTarget));
  if (begin_at(clock)) buckets_.emplace(keyspace_, differing_buckets(own, descent_->remote()), rewound);
  return {};
}

// The limit is the stored clock, not the one that an earlier attempt reached: its source may be lost, and the new one
// may need this replica for a majority.
bool Rebuild::begin_at(const Clock& clock) {
  if (clock[log_] < keyspace_.meta().clock_to_store()[log_]) {
    state_ = State::kFailed;
    return false;
  }
  begun_ = true;
  keyspace_.rebuilder().begin(clock, partial());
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
  if (!in.ok() || !configuration || reached.base.term > reached.source_term) return malformed();
  reached.base.configuration = std::move(*configuration);
  if (!take_records(in) || records_.last() != clock) {
    state_ = State::kFailed;
    return malformed();
  }
  // Keys are those of the source when it had applied exactly this.
  const bool whole = !keys.empty() || next.empty();
  if (!begun_ && !named_ && whole && !begin_at(clock)) return {};
  if (!begun_ && named_ && records_.has_all_above(keyspace_.meta().applied()) && begin_at(keyspace_.meta().applied())) {
    buckets_.emplace(keyspace_, *named_, false, scope_);
  }
  if (begun_) join(clock, reached.retired);
  // A repair may begin ahead of its source, and then asks for no keys until the source has caught up.
  if (whole && begun_ && (!named_ || keyspace_.meta().applied() == clock)) aligned_ = true;
  if (aligned_ ? whole && (keyspace_.meta().applied() != clock || !install(keys, next)) : !keys.empty()) {
    state_ = State::kFailed;
    return malformed();
  }
  reached_ = std::move(reached);
  stamp_ = Hlc{stamp};
  plan_question(next, !keys.empty());
  return {};
}

void Rebuild::plan_batch() {
  if (buckets_->plan_batch()) question_ = buckets_->batches().back().from;
}

void Rebuild::plan_question(std::string_view next, bool had_keys) {
  if (!next.empty() || !aligned_) {
    awaited_from_ = next;
    if (!stream_) question_ = awaited_from_;
    if (!next.empty() && !had_keys) ask_at_ms_ = 0;  // it has to keep up with what the source writes
    return;
  }
  if (buckets_) buckets_->end_batch();
  if (buckets_ && buckets_->batches().empty()) plan_batch();
  if (buckets_ && !buckets_->batches().empty()) {
    awaited_from_ = buckets_->batches().front().from;
  } else {
    state_ = State::kDone;
  }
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
  records_.cut({log_, std::min(clock[log_], keyspace_.meta().applied()[log_])});
}

bool Rebuild::install(std::string_view keys, std::string_view next) {
  CHECK(begun_ && keyspace_.meta().applied() == records_.last(), "rebuild step 3: a piece's records are applied first");
  std::optional<Piece> piece = Piece::decode(keys);
  if (!piece) return false;
  if (buckets_) {
    Cursor reached{kDatabases};
    if (!Cursor::decode(next, reached)) return false;
    buckets_->make_way(*piece, reached);
  }
  for (const Piece::Key& key : piece->keys) {
    if (key.flag == kFurtherPart) {
      keyspace_.rebuilder().install_more(key.database, key.name, key.state);
    } else {
      keyspace_.rebuilder().install(key.database, key.name, key.state);
      ++keys_;
    }
  }
  // Of a full transfer. The source may have lost these keys after it sent them.
  for (const auto& range : piece->lost.ranges()) keyspace_.damage().distrust(range);
  for (const MerkleBucket bucket : piece->lost.buckets()) {
    if (const auto digest = derive_lost_digest(keyspace_, bucket, piece->lost))
      keyspace_.damage().set_lost_digest(bucket, *digest);
  }
  return true;
}

Rebuild::Outcome Rebuild::finish() {
  CHECK(state_ == State::kDone && (!buckets_ || buckets_->is_planned()),
        "rebuild step 2: all differing buckets are copied");
  keyspace_.rebuilder().end(stamp_);
  return reached_;
}

}  // namespace capstan
