// INFO about the process and the machine.
#include <sys/resource.h>
#include <sys/utsname.h>
#include <unistd.h>

#include <filesystem>

#include "base/version.h"
#include "server/admin/info_sections.h"
#include "server/config/memory_plan.h"
#include "server/node/node.h"
#include "server/process/machine_memory.h"

namespace capstan {
namespace {

double seconds(const timeval& time) {
  return static_cast<double>(time.tv_sec) + static_cast<double>(time.tv_usec) / 1'000'000;
}

const std::string& operating_system() {
  static const std::string kText = [] {
    utsname name{};
    uname(&name);
    return std::string(name.sysname) + " " + name.release + " " + name.machine;
  }();
  return kText;
}

const std::string& executable() {
  std::error_code error;
  static const std::string kPath = std::filesystem::read_symlink("/proc/self/exe", error).string();
  return kPath;
}

void write_allocator(InfoText& text, const MemoryUse& use) {
  text.real("allocator_frag_ratio", byte_ratio(use.active_bytes, use.used_bytes));
  text.field("allocator_frag_bytes", use.active_bytes - std::min(use.active_bytes, use.used_bytes));
  text.real("allocator_rss_ratio", byte_ratio(use.mapped_bytes, use.active_bytes));
  text.field("allocator_rss_bytes", use.mapped_bytes - std::min(use.mapped_bytes, use.active_bytes));
  text.real("rss_overhead_ratio", byte_ratio(use.resident_bytes, use.mapped_bytes));
  text.field("rss_overhead_bytes", static_cast<int64_t>(use.resident_bytes) - static_cast<int64_t>(use.mapped_bytes));
  text.real("mem_fragmentation_ratio", byte_ratio(use.resident_bytes, use.used_bytes));
  text.field("mem_fragmentation_bytes",
             static_cast<int64_t>(use.resident_bytes) - static_cast<int64_t>(use.used_bytes));
}

// Those besides cache-memory.
void write_memory_shares(InfoText& text, const InfoContext& context) {
  const MemoryCharges& charges = context.report.charges;
  const auto share = [&](const std::string& name, std::optional<uint64_t> planned, MemoryShare used) {
    if (planned) text.field(name + "_memory", *planned);
    text.field(name + "_memory_used", charges[used]);
  };
  const MemoryPlan plan = plan_memory(*context.report.settings);
  share("filter", plan.filter, MemoryShare::kFilter);
  share("flushes", plan.flushes, MemoryShare::kFlushes);
  share("logs", plan.logs, MemoryShare::kLogs);
  share("links", plan.links, MemoryShare::kLinks);
  share("receipts", plan.receipts, MemoryShare::kReceipts);
  share("scripts", plan.scripts, MemoryShare::kScripts);
  share("http", plan.http, MemoryShare::kHttp);
  share("clients", plan.clients, MemoryShare::kClients);
  share("tracking", tracking_memory(*context.report.settings), MemoryShare::kTracking);
  share("json", json_memory(*context.report.settings), MemoryShare::kJson);
  share("commands", std::nullopt, MemoryShare::kTasks);
  share("indexes", std::nullopt, MemoryShare::kIndexes);
  const uint64_t allocated = context.report.memory.used_bytes;
  text.figure(context.report.figures, "charged_memory");
  text.field("uncharged_memory", allocated - std::min(allocated, charges.total()));
  const uint64_t request_limit = context.report.request_limit_bytes;
  text.field("request_memory_limit", request_limit == UINT64_MAX ? 0 : request_limit);
}

}  // namespace

void write_server(InfoText& text, const InfoContext& context) {
  constexpr int64_t kDayMs = 24 * 3600 * 1000;
  const int64_t uptime_ms = context.report.uptime_ms;
  text.field("redis_version", kRedisVersion);
  text.field("capstan_version", kCapstanVersion);
  text.field("redis_git_sha1", "00000000");
  text.field("redis_git_dirty", 0);
  text.field("redis_build_id", "0");
  const bool sentinel = context.client.listener == ListenerKind::kSentinel;
  text.field("redis_mode", sentinel ? "sentinel" : context.reports_cluster() ? "cluster" : "standalone");
  text.field("os", operating_system());
  text.field("arch_bits", 64);
  text.field("monotonic_clock", "POSIX clock_gettime");
  text.field("multiplexing_api", "epoll");
  text.field("gcc_version", std::to_string(__GNUC__) + "." + std::to_string(__GNUC_MINOR__) + "." +
                                std::to_string(__GNUC_PATCHLEVEL__));
  text.field("process_id", getpid());
  text.field("process_supervised", context.report.settings->supervised ? "systemd" : "no");
  text.field("run_id", context.node.run_id());
  const uint16_t sentinel_port =
      context.client.tls ? context.report.settings->tls_sentinel_port : context.report.settings->sentinel_port;
  text.field("tcp_port", sentinel ? sentinel_port : context.report.settings->main_port());
  text.field("on_redirect_port", context.client.listener == ListenerKind::kRedirect ? 1 : 0);
  text.field("server_time_usec", context.report.now_ms * 1000);
  text.figure(context.report.figures, "uptime_in_seconds");
  text.field("uptime_in_days", uptime_ms / kDayMs);
  text.field("hz", 10);
  text.field("configured_hz", 10);
  text.field("lru_clock", (context.report.now_ms / 1000) & 0xFFFFFF);
  text.field("executable", executable());
  text.field("config_file", context.report.settings->config_file);
  text.field("io_threads_active", context.node.workers() > 1 ? 1 : 0);
  text.field("availability_zone", context.report.settings->reported_zone());
  text.field("workers", context.node.workers());
}

void write_memory(InfoText& text, const InfoContext& context) {
  const MemoryUse& use = context.report.memory;
  const Figures& figures = context.report.figures;
  const uint64_t dataset = std::min(figures["cache_memory_used"], use.used_bytes);
  text.bytes("used_memory", figures["used_memory"]);
  text.bytes("used_memory_rss", figures["used_memory_rss"]);
  text.bytes("used_memory_peak", use.peak_bytes);
  text.field("used_memory_peak_perc", InfoText::format(100 * byte_ratio(use.used_bytes, use.peak_bytes), 2) + "%");
  text.field("used_memory_overhead", use.used_bytes - dataset);
  text.field("used_memory_startup", use.startup_bytes);
  text.field("used_memory_dataset", dataset);
  text.field("used_memory_dataset_perc", InfoText::format(100 * byte_ratio(dataset, use.used_bytes), 2) + "%");
  text.field("allocator_allocated", use.used_bytes);
  text.field("allocator_active", use.active_bytes);
  text.field("allocator_resident", use.mapped_bytes);
  text.bytes("total_system_memory", physical_memory_bytes());
  text.figure(figures, "available_memory");
  text.bytes("used_memory_lua", figures["used_memory_lua"]);
  text.figure(figures, "number_of_cached_scripts");
  text.bytes("maxmemory", context.report.settings->eviction.max_bytes);
  text.field("maxmemory_policy", context.report.settings->eviction.policy.name);
  text.figure(figures, "maxmemory_used");
  text.figure(figures, "maxmemory_unconfirmed_shards");
  write_allocator(text, use);
  text.figure(figures, "mem_clients_normal");
  text.zeros({"mem_clients_slaves", "mem_not_counted_for_evict", "mem_replication_backlog", "active_defrag_running",
              "lazyfree_pending_objects", "lazyfreed_objects"});
  text.field("mem_allocator", allocator_name());
  text.field("cache_memory", context.report.settings->cache_memory);
  text.figure(figures, "cache_memory_used");
  text.field("dirty_memory", context.report.settings->dirty_memory);
  text.figure(figures, "dirty_memory_used");
  write_memory_shares(text, context);
}

void write_cpu(InfoText& text, const InfoContext&) {
  rusage self{};
  rusage children{};
  getrusage(RUSAGE_SELF, &self);
  getrusage(RUSAGE_CHILDREN, &children);
  text.real("used_cpu_sys", seconds(self.ru_stime), 6);
  text.real("used_cpu_user", seconds(self.ru_utime), 6);
  text.real("used_cpu_sys_children", seconds(children.ru_stime), 6);
  text.real("used_cpu_user_children", seconds(children.ru_utime), 6);
}

}  // namespace capstan
