// Spans of sampled traces, and the bounded queue in which they wait for the exporter.
#pragma once

#include <atomic>
#include <mutex>
#include <string>
#include <utility>
#include <vector>

#include "server/stats/trace_context.h"

namespace capstan {

enum class SpanKind : uint8_t { kInternal = 1, kServer = 2, kClient = 3 };  // OTLP's numbers

struct SpanData {
  TraceContext parent;
  TraceContext context;
  std::string name;
  SpanKind kind = SpanKind::kInternal;
  int64_t start_us = 0;  // wall clock
  int64_t duration_ns = 0;
  std::string error;  // its code; empty: none
  std::vector<std::pair<const char*, std::string>> attributes;
};

// Lasts from its construction to its destruction, which may be on another thread.
class Span {
 public:
  Span(const TraceContext& parent, std::string name, SpanKind kind = SpanKind::kInternal);
  Span(const Span&) = delete;
  ~Span();

  const TraceContext& context() const { return data_.context; }
  const std::string& name() const { return data_.name; }
  // `name` is a literal. Never pass users' keys or values.
  void set(const char* name, std::string value) { data_.attributes.emplace_back(name, std::move(value)); }
  void fail(std::string_view code) { data_.error = code; }
  // Fails the span if this RESP reply is an error.
  void note_reply(std::string_view reply);

 private:
  SpanData data_;
  const int64_t started_ns_;
};

// Any thread. Only sampled requests take the mutex, and it is never held during I/O.
class SpanQueue {
 public:
  static SpanQueue& instance();

  // Until this is called, spans are discarded.
  void open() { open_ = true; }
  void push(SpanData span);
  std::vector<SpanData> take_all();

  std::atomic<uint64_t> exported{0};
  std::atomic<uint64_t> dropped{0};

 private:
  static constexpr size_t kCapacity = 8192;

  std::atomic<bool> open_{false};
  std::mutex mutex_;
  std::vector<SpanData> spans_;
};

}  // namespace capstan
