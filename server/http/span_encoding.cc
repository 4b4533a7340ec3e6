#include "server/http/span_encoding.h"

#include <nlohmann/json.hpp>

namespace capstan {
namespace {

using SpanJson = nlohmann::json;

constexpr char kServiceName[] = "capstan";

std::string collector_text(const SpanJson& body) {
  return body.dump(-1, ' ', false, SpanJson::error_handler_t::replace);
}

SpanJson otlp_attribute(const char* key, const std::string& value) {
  return {{"key", key}, {"value", {{"stringValue", value}}}};
}

SpanJson otlp_span(const SpanData& span) {
  constexpr int kStatusError = 2;
  SpanJson encoded = {{"traceId", span.context.trace_id()},
                      {"spanId", span.context.span_id()},
                      {"name", span.name},
                      {"kind", static_cast<int>(span.kind)},
                      {"startTimeUnixNano", std::to_string(span.start_us * 1000)},
                      {"endTimeUnixNano", std::to_string(span.start_us * 1000 + span.duration_ns)}};
  if (span.parent.span != 0) encoded["parentSpanId"] = span.parent.span_id();
  for (const auto& [key, value] : span.attributes) encoded["attributes"].push_back(otlp_attribute(key, value));
  if (!span.error.empty()) encoded["status"] = {{"code", kStatusError}, {"message", span.error}};
  return encoded;
}

SpanJson zipkin_span(const SpanData& span, const std::string& node) {
  SpanJson encoded = {{"traceId", span.context.trace_id()},
                      {"id", span.context.span_id()},
                      {"name", span.name},
                      {"timestamp", span.start_us},
                      {"duration", std::max<int64_t>(span.duration_ns / 1000, 1)},
                      {"localEndpoint", {{"serviceName", kServiceName}}},
                      {"tags", {{"service.instance.id", node}}}};
  if (span.parent.span != 0) encoded["parentId"] = span.parent.span_id();
  if (span.kind != SpanKind::kInternal) encoded["kind"] = span.kind == SpanKind::kServer ? "SERVER" : "CLIENT";
  for (const auto& [key, value] : span.attributes) encoded["tags"][key] = value;
  if (!span.error.empty()) encoded["tags"]["error"] = span.error;
  return encoded;
}

}  // namespace

std::string encode_otlp(std::span<const SpanData> spans, const std::string& node) {
  SpanJson body;
  SpanJson& resource = body["resourceSpans"].emplace_back();
  resource["resource"]["attributes"] = {otlp_attribute("service.name", kServiceName),
                                        otlp_attribute("service.instance.id", node)};
  SpanJson& scope = resource["scopeSpans"].emplace_back();
  scope["scope"]["name"] = kServiceName;
  for (const SpanData& span : spans) scope["spans"].push_back(otlp_span(span));
  return collector_text(body);
}

std::string encode_zipkin(std::span<const SpanData> spans, const std::string& node) {
  SpanJson body = SpanJson::array();
  for (const SpanData& span : spans) body.push_back(zipkin_span(span, node));
  return collector_text(body);
}

}  // namespace capstan
