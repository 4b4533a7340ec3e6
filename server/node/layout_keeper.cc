#include "server/node/layout_keeper.h"

#include <algorithm>

#include "cluster/membership/map_changes.h"
#include "server/config/descriptor_limit.h"
#include "server/execution/executor.h"
#include "server/execution/resharding/transfer_driver.h"
#include "server/node/auto_splitter.h"
#include "server/node/load_monitor.h"
#include "server/node/membership/map_startup.h"
#include "server/node/membership/membership.h"
#include "server/node/node.h"
#include "server/node/transfer_space.h"
#include "server/node/worker/shard_lifecycle.h"
#include "server/node/worker/worker.h"
#include "server/process/log.h"
#include "server/process/small_files.h"

namespace capstan {
namespace {

constexpr std::string_view kLayoutFile = "layout";
constexpr uint8_t kLayoutFormat = 1;

std::string encode_layout_file(const cluster::ShardLayout& layout) {
  std::string bytes;
  Encoder out(bytes);
  out.u8(kLayoutFormat);
  layout.encode(out);
  out.u64(hash64(bytes));
  return bytes;
}

Result<cluster::ShardLayout> decode_layout_file(std::string_view bytes, const std::string& path) {
  const std::string_view body = bytes.substr(0, bytes.size() - std::min(bytes.size(), sizeof(uint64_t)));
  const Error damaged{ErrorCode::kCorrupt, path + " is damaged: restore the whole directory from a backup"};
  if (Decoder(bytes.substr(body.size())).u64() != hash64(body)) return damaged;
  Decoder in(body);
  if (in.u8() != kLayoutFormat) return Error{ErrorCode::kInvalid, path + " needs a newer capstan-server"};
  cluster::ShardLayout layout = cluster::ShardLayout::decode(in);
  if (!in.done()) return damaged;
  return layout;
}

bool needs_driver(const cluster::ShardLayout& layout) {
  return layout.transfer ||
         std::ranges::any_of(layout.shards, [&layout](const auto& each) { return layout.is_retired(each.first); });
}

}  // namespace

// A single node that has become a cluster keeps its file, but from then on the map counts.
Result<cluster::ShardLayout> load_layout(const Settings& settings) {
  const Result<std::optional<cluster::ClusterMap>> map =
      settings.cluster ? load_map(settings) : std::optional<cluster::ClusterMap>();
  if (!map) return map.error();
  if (*map) return (*map)->layout;
  const std::string directory = settings.directory + "/shards";
  const Result<std::optional<std::string>> bytes = read_file(directory, kLayoutFile);
  if (!bytes) return bytes.error();
  if (!*bytes) return cluster::ShardLayout::even(settings.shards);
  return decode_layout_file(**bytes, directory + '/' + std::string(kLayoutFile));
}

LayoutKeeper::LayoutKeeper(Node& node, cluster::ShardLayout layout)
    : node_(node),
      layout_(std::move(layout)),
      has_work_(needs_driver(layout_)),
      reports_(node.workers()),
      loads_(std::make_unique<LoadMonitor>(node)),
      splitter_(std::make_unique<AutoSplitter>(node)),
      open_shards_(layout_.shards.size()) {}

LayoutKeeper::~LayoutKeeper() = default;

void LayoutKeeper::watch_shards(int64_t now_ms) {
  loads_->tick(now_ms);
  splitter_->tick(now_ms);
  node_.worker(0).executor().transfer_driver().set_load(loads_->commands());
  const uint64_t transfer = layout().transfer ? layout().transfer->id : 0;
  if (std::exchange(timed_transfer_, transfer) != transfer || transfer == 0) transfer_began_ms_ = now_ms;
  transfer_age_ms_ = now_ms - transfer_began_ms_;
  const size_t shards = layout().shards.size();
  if (std::exchange(open_shards_, shards) >= shards) return;
  if (const SettingsSnapshot limited = limit_clients(*node_.settings(), shards))
    node_.publish(node_.worker(0), limited, [](Worker&) {});
}

Result<> LayoutKeeper::apply(const Edit& edit, cluster::ShardLayout& layout, const cluster::ClusterMap* map) const {
  const bool was_idle = !layout.transfer;
  Result<> edited = edit(layout);
  if (!edited || !was_idle || !layout.transfer) return edited;
  return check_transfer_space(layout, map, *loads_, node_.worker(0).settings().journal_limit);
}

const cluster::ShardLayout& LayoutKeeper::layout() const {
  const bool has_map = node_.peers() != nullptr && node_.peers()->membership().agent().map();
  return has_map ? node_.peers()->membership().agent().map()->layout : layout_;
}

void LayoutKeeper::change(const Edit& edit, int64_t timeout_ms, const Done& done) {
  if (Peers* const peers = node_.peers()) {
    MapAgent& agent = peers->membership().agent();
    const auto edit_map = [this, edit, &agent](cluster::ClusterMap& map, const cluster::IsUp&) {
      cluster::ShardLayout next = map.layout;
      const Result<> edited = apply(edit, next, &map);
      return edited ? agent.set_layout(map, next) : edited;
    };
    return agent.change(edit_map, timeout_ms, done);
  }
  cluster::ShardLayout next = layout_;
  if (const Result<> edited = apply(edit, next, nullptr); !edited)
    return done(Error{ErrorCode::kInvalid, "ERR " + edited.error().message});
  if (const Result<> stored = store(std::move(next), done); !stored)
    done(Error{stored.error().code, "MISCONF cannot store the layout: " + stored.error().message});
}

// `done` is called only after a success, when all workers have the layout.
Result<> LayoutKeeper::store(cluster::ShardLayout next, const Done& done) {
  const std::string directory = node_.worker(0).settings().directory + "/shards";
  if (Result<> stored = replace_file_even_if_full(directory, kLayoutFile, encode_layout_file(next)); !stored)
    return stored;
  layout_ = std::move(next);
  has_work_ = true;
  node_.worker(0).on_every_worker([adopted = std::make_shared<const cluster::ShardLayout>(layout_)](
                                      Worker& worker) { worker.lifecycle().adopt_layout(adopted); },
                                  [done](Worker&) { done({}); });
  return {};
}

void LayoutKeeper::set_report(unsigned worker, const cluster::TransferReport& report) {
  reports_[worker] = report;
  report_ = reports_[0];
  for (size_t i = 1; i < reports_.size(); ++i) report_.merge(reports_[i]);
  if (Peers* const peers = node_.peers()) peers->membership().agent().set_own_report(report_);
}

void LayoutKeeper::drive() {
  constexpr int64_t kRetryMs = 1000;
  Worker& worker = node_.worker(0);
  if (node_.shutting_down() || worker.monotonic_now_ms() < retry_ms_) return;
  has_work_ = needs_driver(layout_) || worker.executor().transfer_driver().has_postponed_end();
  const bool completed = layout_.transfer && report_.completed() == layout_.transfer->phase_revision;
  std::optional<cluster::ShardLayout> next = worker.executor().transfer_driver().tick(layout_, {completed});
  if (const Result<> stored = next ? store(std::move(*next), [](const Result<>&) {}) : Result<>(); !stored) {
    log_warning("cannot store the layout of the shards: " + stored.error().message);
    retry_ms_ = worker.monotonic_now_ms() + kRetryMs;
  }
}

}  // namespace capstan
