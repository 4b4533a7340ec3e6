#include "server/node/tls_reloader.h"

#include <memory>
#include <utility>

#include "cluster/net/tls_file_versions.h"
#include "server/config/tls_contexts.h"
#include "server/node/node.h"
#include "server/node/worker/worker.h"
#include "server/process/log.h"

namespace capstan {

void TlsReloader::reload() {
  logged_error_.clear();
  try_files();
}

// A reload empties the session cache, so unchanged files are left alone. Refused ones are tried each time, because a
// certificate may have become valid.
void TlsReloader::tick(int64_t now_ms) {
  const int64_t interval_ms = node_.worker(0).settings().tls_reload_interval_ms;
  if (interval_ms == 0 || now_ms - checked_ms_ < interval_ms || node_.shutting_down()) return;
  checked_ms_ = now_ms;
  const SettingsSnapshot settings = node_.settings();
  if (cluster::tls_file_versions(settings->tls) != settings->tls_contexts->file_versions) try_files();
}

void TlsReloader::try_files() {
  const auto settings = std::make_shared<Settings>(*node_.settings());
  if (!(settings->has_tls_port() || settings->tls_cluster || settings->tls_replication)) return;
  if (const Result<> loaded = reload_tls(*settings); !loaded) {
    const std::string& error = loaded.error().message;
    if (std::exchange(logged_error_, error) != error) log_warning("keeping the old TLS certificates: " + error);
    return;
  }
  logged_error_.clear();
  node_.publish(node_.worker(0), settings, [](Worker&) { log_info("reloaded the TLS certificates"); });
}

}  // namespace capstan
