// The cluster that a live export reads: its checks, its notes on cut-overs, and its fence.
#pragma once

#include "tools/commands/common/feed_endpoint.h"

namespace capstan::tools {

inline constexpr const char* kLiftSourceFence = "CAPSTAN PROMOTE lifts its fence";

// The name of an export's subscription, and of its note.
std::string export_name(const ConnectionOptions& target);

class ExportSource : public FeedEndpoint {
 public:
  using FeedEndpoint::FeedEndpoint;

  // --- checks, which change nothing and throw

  // The cut-over asks every node for its weak writes.
  void require_all_nodes();
  // An import may be following the export's target, and has incomplete data until it ends.
  void require_no_import();
  // Precondition: the target is a Capstan.
  void require_other_cluster(const ConnectionOptions& target, bool has_data);

  // The names of the nodes that are down.
  std::vector<std::string> failed_nodes();
  void cancel_subscription(const std::string& name);

  // --- notes. A note has the target's ExportTarget::write_count() at the cut-over.

  // Throws if an export has cut over to the target, which may have taken writes since.
  void require_unused(const std::string& name, const std::string& run_id, const std::string& write_count, bool follows);
  // Until note_cut_over(), require_unused() assumes that the target was finished without the source.
  void note_following(const std::string& name, const std::string& run_id) { write_note(name, run_id + " following"); }
  // Does nothing unless the export has followed.
  void note_cut_over(const std::string& name, const std::string& write_count);
  void remove_note(const std::string& name) { write_note(name, ""); }

  // --- the fence, which is CAPSTAN DEMOTE FENCE

  // Throws if fence() would fail, or would break a standby link.
  void check_fence();
  void fence();
  // Whether any process has raised it.
  bool is_fenced();
  // By shard: the Raft index from which on replicas refuse writes. Empty until fence().
  const std::map<ShardId, uint64_t>& fence_indexes() const { return fence_indexes_; }
  // Throws if somebody has lifted the fence.
  void require_fence();

 private:
  void write_note(const std::string& name, const std::string& text);

  std::map<ShardId, uint64_t> fence_indexes_;
};

}  // namespace capstan::tools
