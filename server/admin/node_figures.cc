#include "server/admin/node_figures.h"

#include <algorithm>
#include <cmath>

#include "lmdb-store/io/disk.h"
#include "server/admin/transaction_report.h"
#include "server/client/client_set.h"
#include "server/client/tracking/client_tracking.h"
#include "server/execution/executor.h"
#include "server/node/node.h"
#include "server/node/worker/worker.h"
#include "server/process/platform.h"
#include "server/scripting/script_engine.h"

namespace capstan {
namespace {

void measure_clients(Figures& figures, SharedClientState& clients) {
  figures["connected_clients"] = clients.clients();
  figures["tracking_clients"] = clients.tracking_clients();
  figures["tls_handshake_failures"] = clients.mistakes().failed_handshakes();
  figures["acl_access_denied_auth"] = clients.denials().total("auth");
  figures["acl_access_denied_cmd"] = clients.denials().total("command");
  figures["acl_access_denied_key"] = clients.denials().total("key");
  figures["acl_access_denied_channel"] = clients.denials().total("channel");

  const ClientTracking::Totals tracking = clients.host(0).tracking().node_totals();
  figures["tracking_total_keys"] = tracking.keys;
  figures["tracking_total_items"] = tracking.items;
  figures["tracking_total_prefixes"] = tracking.prefixes;
}

void measure_gossip(Figures& figures, Node& node) {
  const auto directory = node.members().snapshot();
  for (const auto& [name, view] : directory->members) {
    figures["gossip_members_alive"] += view.health == cluster::Health::kAlive;
    figures["gossip_members_suspect"] += view.health == cluster::Health::kSuspect;
    figures["gossip_members_dead"] += view.health == cluster::Health::kDead;
  }
  figures["gossip_messages_sent"] = directory->traffic.messages_sent;
  figures["gossip_messages_received"] = directory->traffic.messages_received;
  figures["gossip_bytes_sent"] = directory->traffic.bytes_sent;
  figures["gossip_indirect_probes"] = directory->counters.indirect_probes;
  figures["gossip_suspicions"] = directory->counters.suspicions;
  figures["gossip_refutations"] = directory->counters.refutations;
}

void measure_disk(Figures& figures) {
  const auto disk = current_platform().disk();
  figures["disk_client_reads"] = disk->pacer.reads();
  figures["disk_background_rate"] = static_cast<uint64_t>(disk->pacer.rate());
  figures["disk_flush_speed"] = static_cast<uint64_t>(disk->pacer.request_speed());
}

}  // namespace

Figures worker_figures(Worker& worker) {
  Figures figures = worker.host().figures();
  figures["worker_disk_waits"] = lmdb_store::thread_disk_waits();
  figures["parked_commands"] = worker.executor().waiting_tasks();
  figures["writes_parked"] = worker.executor().writes_parked();
  figures["used_memory_lua"] = worker.host().turn().scripts().lua_bytes();
  figures["clients_waiting_for_memory"] = worker.clients().shares().waiting_clients();
  figures["aof_current_size"] = worker.journal().bytes_in_use();

  const Rates rates = worker.stats().rates();
  figures["instantaneous_ops_per_sec"] = std::lround(rates.commands_per_s);
  figures["instantaneous_input_kbps"] = std::lround(rates.input_bytes_per_s);
  figures["instantaneous_output_kbps"] = std::lround(rates.output_bytes_per_s);

  figures.add(transaction_figures(worker));
  return figures;
}

Figures process_figures(Worker& caller, const MemoryUse& memory) {
  Node& node = caller.node();
  const SettingsSnapshot settings = node.settings();
  Figures figures;
  figures["uptime_in_seconds"] = node.uptime_ms() / 1000;
  figures["used_memory"] = memory.used_bytes;
  figures["used_memory_rss"] = memory.resident_bytes;
  figures["available_memory"] = settings->machine_memory;
  figures["maxclients"] = settings->max_clients;
  measure_clients(figures, node.client_state());
  measure_disk(figures);
  if (settings->cluster) measure_gossip(figures, node);
  return figures;
}

}  // namespace capstan
