// The parts of a node that the simulator replaces or watches. Files are in server/process/platform.h.
#pragma once

#include <memory>

#include "base/protocol_version.h"
#include "cluster/net/links.h"
#include "server/shard/shard.h"

namespace capstan {

class NodeEnvironment {
 public:
  virtual ~NodeEnvironment() = default;

  virtual std::unique_ptr<cluster::PeerLinks> make_links(const cluster::Nodes& nodes, cluster::LinksOptions options,
                                                         cluster::PeerLinks::Callbacks callbacks, uint64_t seed) {
    return std::make_unique<cluster::Links>(nodes, std::move(options), std::move(callbacks), seed);
  }
  virtual std::unique_ptr<lmdb_store::ReadPool> make_read_pool(lmdb_store::DiskPacer& pacer, unsigned threads) {
    return std::make_unique<lmdb_store::ReadPool>(pacer, threads);
  }
  virtual std::unique_ptr<lmdb_store::FlushThread> make_flush_thread() {
    return std::make_unique<lmdb_store::FlushThread>();
  }
  // A simulated node may stand for an earlier release.
  virtual ProtocolVersion supported_protocol() const { return kNewestProtocol; }
  // Simulated nodes share one process, so they can neither correct its clock nor watch it for freezes.
  virtual bool is_real_machine() const { return true; }
  // These may change limits that have no directive.
  virtual void tune(lmdb_store::JournalOptions&) {}
  virtual void tune(Shard::Options&) {}
  // Before the journal is replayed.
  virtual void shard_opened(Shard&) {}
  virtual void entry_replayed(ShardId) {}
};

}  // namespace capstan
