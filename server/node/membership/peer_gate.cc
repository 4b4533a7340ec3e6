#include "server/node/membership/peer_gate.h"

#include <utility>

#include "server/node/layout_keeper.h"
#include "server/node/membership/history_file.h"
#include "server/node/membership/write_handover.h"
#include "server/node/node.h"
#include "server/node/worker/worker.h"
#include "server/replication/peer_message.h"

namespace capstan {
namespace {

constexpr int64_t kHistorySaveIntervalMs = 5000;

}  // namespace

PeerGate::PeerGate(Node& node)
    : node_(node), history_(std::make_unique<HistoryFile>(node.settings()->directory + "/shards")) {}

PeerGate::~PeerGate() = default;

cluster::PeerLinks::Callbacks PeerGate::wrap(cluster::PeerLinks::Callbacks inner) {
  inner_ = inner;
  inner.up = [this](const std::string& name) { on_up(name); };
  inner.down = [this](const std::string& name) { on_down(name); };
  inner.message = [this](const std::string& name, std::span<const std::string_view> words) { on_message(name, words); };
  return inner;
}

Result<> PeerGate::start(cluster::PeerLinks& links, uint64_t disk, bool trusted) {
  links_ = &links;
  disk_ = disk;
  Result<> begun = history_->begin_run(node_.journal_recovery(), trusted);
  if (history_->run_is_recorded()) run_ = history_->own().runs.back().run;
  return begun;
}

void PeerGate::tick() {
  if (handover_) handover_->tick();
  const int64_t now_ms = node_.worker(0).monotonic_now_ms();
  if (now_ms < next_save_ms_ || !history_->save_in_background()) return;
  next_save_ms_ = now_ms + kHistorySaveIntervalMs;
  node_.directory().record_stores();  // hint stores appear at run time
}

cluster::RunProgress PeerGate::own_progress() const {
  cluster::RunProgress progress{run_, std::vector<uint64_t>(node_.workers())};
  for (unsigned i = 0; i < node_.workers(); ++i) progress.positions[i] = node_.worker(i).journal().synced();
  return progress;
}

void PeerGate::write_progress(resp::OutputBuffer& out) const {
  if (run_ != 0) send_fields(&out, kDirectoryMessage, "progress", own_progress());
}

void PeerGate::on_up(const std::string& name) {
  peers_[name] = {};
  resp::OutputBuffer* const out = links_->begin(name, cluster::Link::Lane::kUrgent);
  if (out == nullptr) return;
  cluster::RunHistory history = history_->own();
  // A virtual machine may be restored together with its memory, within one run.
  if (history_->run_is_recorded()) history.runs.back() = own_progress();
  send_fields(out, kDirectoryMessage, "hello", node_.layouts().layout().initial_shards, disk_, history);
}

void PeerGate::on_down(const std::string& name) {
  next_save_ms_ = 0;
  if (std::exchange(peers_[name], {}).stage == Stage::kOpen) inner_.down(name);
}

void PeerGate::on_message(const std::string& name, std::span<const std::string_view> words) {
  Peer& peer = peers_[name];
  WordReader in(words);
  const std::string_view type = in.next();
  if (type == kDirectoryMessage) {
    if (!take_own_message(name, peer, in)) links_->reset(name, "a malformed directory message");
    return;
  }
  // Only release 0.1 sends no hello.
  if (peer.stage == Stage::kAwaitsHello) return node_.peers()->refuse_old_release(name, kFirstProtocol);
  if (peer.stage != Stage::kOpen) return;
  if ((peer.outdated || handover_) && type != kWritersMessage && type != cluster::kVersionMessage) return;
  inner_.message(name, words);
}

bool PeerGate::take_own_message(const std::string& name, Peer& peer, WordReader& in) {
  const std::string_view kind = in.next();
  if (kind == "hello") return peer.stage == Stage::kAwaitsHello && take_hello(name, peer, in);
  if (kind == "verdict") return peer.stage == Stage::kAwaitsVerdict && take_verdict(name, peer, in.next());
  if (kind != "progress") return true;  // from a newer release
  const auto progress = in.value<cluster::RunProgress>();
  if (in.ok() && !peer.outdated) history_->note_progress(peer.disk, progress);
  return in.ok();
}

bool PeerGate::take_hello(const std::string& name, Peer& peer, WordReader& in) {
  const auto shards = in.number<ShardId>();
  peer.disk = in.number<uint64_t>();
  const auto history = in.value<cluster::RunHistory>();
  if (!in.ok()) return false;
  if (shards != node_.layouts().layout().initial_shards) {
    peer.stage = Stage::kRefused;
    log_warning("cluster: " + name + " is refused: it has `shards " + std::to_string(shards) +
                "` and this node has `shards " + std::to_string(node_.layouts().layout().initial_shards) +
                "`. Correct the wrong one and start it with an empty directory");
    return true;
  }
  peer.stage = Stage::kAwaitsVerdict;
  peer.outdated = history_->is_outdated(peer.disk, history);
  if (peer.outdated) log_warning("cluster: " + name + " runs on an outdated copy of its data directory");
  if (!peer.outdated && !history.runs.empty()) history_->note_progress(peer.disk, {history.runs.back().run, {}});
  next_save_ms_ = 0;
  send_fields(links_->begin(name, cluster::Link::Lane::kUrgent), kDirectoryMessage, "verdict",
              peer.outdated ? "outdated" : "current");
  return true;
}

bool PeerGate::take_verdict(const std::string& name, Peer& peer, std::string_view verdict) {
  const bool outdated = verdict == "outdated";
  if (!outdated && verdict != "current") return false;
  // If both gave up their data, no copy might be left in use.
  if (outdated && peer.outdated) {
    peer.stage = Stage::kRefused;
    log_warning("cluster: " + name + " is refused: its data directory and this node's are both outdated");
    return true;
  }
  if (outdated && !handover_) {
    handover_ = std::make_unique<WriteHandover>(node_, name + " has seen a later state of it");
  }
  peer.stage = Stage::kOpen;
  inner_.up(name);
  return true;
}

}  // namespace capstan
