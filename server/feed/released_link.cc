#include "server/feed/released_link.h"

#include <algorithm>

#include "formats/feed/standby_messages.h"
#include "server/eval/bulk_format.h"

namespace capstan::backup {
namespace {

bool has_changing_bulk_write(Evaluation& evaluation) {
  std::vector<lmdb_store::ScannedKey> keys;
  uint64_t next = 0;
  evaluation.keyspace().scanner().scan(kBulkDatabase, 0, SIZE_MAX, lmdb_store::kEverything, keys, next);
  return std::ranges::any_of(keys, [&](const lmdb_store::ScannedKey& key) {
    const KeyRef staging(kBulkDatabase, evaluation.keep(key.name));
    evaluation.keyspace().rows().find(staging.database, staging.name, staging.hash, true);  // makes the row resident
    const std::optional<BulkIntent> intent = BulkIntent::read(evaluation, staging);
    return intent && intent->action == BulkAction::kChange;
  });
}

}  // namespace

bool admit_subscriber(Evaluation& evaluation, const FeedControl& control, std::string_view name) {
  const auto is_released_link = [](const Subscriber& each) { return each.name.starts_with(kReleasedLinkPrefix); };
  const KeyRef marker(kFeedDatabase, kReleasedLinkKey);
  evaluation.keyspace().rows().find(marker.database, marker.name, marker.hash, true);
  if (std::ranges::none_of(control.subscribers, is_released_link)) {
    evaluation.keys().remove(marker);
    return true;
  }
  if (!evaluation.keys().exists(marker)) evaluation.strings().set(marker, "1");
  const Subscriber& newest = control.subscribers.back();
  return newest.name != name || !is_released_link(newest) || !has_changing_bulk_write(evaluation);
}

}  // namespace capstan::backup
