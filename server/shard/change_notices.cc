#include "server/shard/change_notices.h"

#include <algorithm>
#include <utility>

#include "server/eval/database_numbers.h"
#include "server/shard/commands/record_observers.h"

namespace capstan {
namespace {

// The record takes a chunk from a staging key and leaves further ones, so no client can read the elements it changes.
bool continues_bulk_write(const Record& record) {
  if (record.keys.size() != 2) return false;
  const KeyEffect& last = record.keys.back();
  const auto removes = [](const ElementEffect& chunk) { return chunk.action == ElementEffect::Action::kRemove; };
  return last.database == kBulkDatabase && record.keys.front().key == last.key && !last.remove &&
         std::all_of(last.elements.begin(), last.elements.end(), removes);
}

}  // namespace

void ChangeNotice::encode(std::string& out) const {
  Encoder encoder(out);
  encoder.u8(static_cast<uint8_t>(kind));
  encoder.u8(readers);
  encoder.varint(client);
  encoder.bytes(key);
}

ChangeNotice ChangeNotice::decode(Decoder& in) {
  const ChangeNotice notice{static_cast<Kind>(in.u8()), in.u8(), in.varint(), in.bytes()};
  if (notice.kind > Kind::kReset) in.fail();
  return in.ok() ? notice : ChangeNotice{Kind::kReset, kAllReaders};
}

void ChangeNotices::set_subscribed(Subscriber subscriber, bool subscribed) {
  if (!active()) state_ = replica_state();
  if (subscribed) {
    subscriptions_.try_emplace(subscriber);
    observers_.add(*this);
  } else {
    subscriptions_.erase(subscriber);
  }
}

ChangeNotices::ReplicaState ChangeNotices::replica_state() const {
  const bool leads = shard_.member && shard_.member->group().leads();
  return {leads ? shard_.member->group().term() : 0, shard_.keyspace->rebuilder().rebuilds()};
}

void ChangeNotices::note_caller(uint64_t client, Level level) {
  caller_ = client;
  caller_level_ = level;
  const auto found = subscriptions_.find(static_cast<Subscriber>(client >> kClientIdBits));
  if (found != subscriptions_.end()) found->second.readers |= readers_at(level);
}

void ChangeNotices::read_by_script(std::string_view key) {
  const auto found = subscriptions_.find(static_cast<Subscriber>(caller_ >> kClientIdBits));
  if (found == subscriptions_.end()) return;
  add(found->first, found->second, {ChangeNotice::Kind::kReadByScript, readers_at(caller_level_), caller_, key});
}

void ChangeNotices::on_proposal(const Record& record, bool by_write) {
  if (active() && by_write && caller_ != 0) authors_[{record.hlc.value, record.dot.number}] = caller_;
}

void ChangeNotices::on_applied(const Record& record) {
  if (!active()) return;
  const auto author = authors_.extract({record.hlc.value, record.dot.number});
  const Readers readers = !shard_.member || shard_.member->group().leads() ? kAllReaders : kWeakReaders;
  for (const Database database : record.clears) {
    if (database < kUserDatabases && shard_.slots.size() != 0) broadcast({ChangeNotice::Kind::kFlushed, readers});
  }
  if (changes_database_map(record) && shard_.slots.size() != 0) broadcast({ChangeNotice::Kind::kFlushed, readers});
  if (continues_bulk_write(record)) return;
  for (const KeyEffect& effect : record.keys) {
    if (effect.database < kUserDatabases && shard_.shows(effect.key))
      broadcast({ChangeNotice::Kind::kChanged, readers, author ? author.mapped() : 0, effect.key});
  }
}

void ChangeNotices::broadcast(const ChangeNotice& notice) {
  for (auto& [subscriber, subscription] : subscriptions_) add(subscriber, subscription, notice);
}

void ChangeNotices::add(Subscriber subscriber, Subscription& subscription, ChangeNotice notice) {
  constexpr size_t kMaxBytes = 8 << 20;
  notice.readers &= subscription.readers;
  if (notice.readers == 0) return;
  const bool own_client = notice.client >> kClientIdBits == subscriber;
  notice.client = own_client ? notice.client % (uint64_t{1} << kClientIdBits) : 0;
  if (subscription.notices.size() + notice.key.size() > kMaxBytes) {
    subscription.notices.clear();
    notice = {ChangeNotice::Kind::kReset, kAllReaders};
  }
  notice.encode(subscription.notices);
}

void ChangeNotices::drain(absl::FunctionRef<void(Subscriber, std::string)> send) {
  if (!active()) return;
  const ReplicaState before = std::exchange(state_, replica_state());
  // Both the old and the new leader say so, because either may be out of the subscriber's reach.
  if (before.leader_term != state_.leader_term) broadcast({ChangeNotice::Kind::kReset, kStrongReaders});
  // A state transfer, a repair and the deletion of the replica change keys without records.
  if (before.rebuilds != state_.rebuilds)
    broadcast({ChangeNotice::Kind::kReset, state_.leader_term != 0 ? kAllReaders : kWeakReaders});
  if (!shard_.member || shard_.member->pending().empty()) authors_.clear();
  for (auto& [subscriber, subscription] : subscriptions_) {
    if (!subscription.notices.empty()) send(subscriber, std::exchange(subscription.notices, {}));
  }
}

}  // namespace capstan
