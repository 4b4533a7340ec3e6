// Posts finished spans to the collector from a thread of its own, so no worker ever waits for the collector or for DNS.
// Spans that the collector does not take are dropped.
#pragma once

#include <condition_variable>
#include <memory>
#include <mutex>
#include <thread>

#include "base/result.h"
#include "server/config/settings.h"
#include "server/http/event_owner.h"

namespace capstan {

class TraceExporter {
 public:
  // Returns nullptr if tracing is off.
  static Result<std::unique_ptr<TraceExporter>> start(const Settings& settings);
  // Sends the remaining spans, unless the last export failed.
  ~TraceExporter();

 private:
  TraceExporter() = default;
  void run();
  void export_queued();
  // Both return the response's status; 0 if none came in time. post() tries each address until one answers.
  int post(const std::string& body);
  int post_to(const std::string& address, const std::string& body) const;

  const EventOwner<event_base> base_{event_base_new(), event_base_free};
  std::string host_;               // as in the URL
  std::string answering_address_;  // is tried first
  uint16_t port_ = 0;
  std::string target_;
  std::string node_;
  bool as_zipkin_ = false;
  bool failing_ = false;

  std::mutex mutex_;
  std::condition_variable wake_;
  bool stopping_ = false;
  std::thread thread_;
};

}  // namespace capstan
