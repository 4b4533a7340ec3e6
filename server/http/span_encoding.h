// The JSON bodies that trace collectors take. `node` names this node.
#pragma once

#include <span>

#include "server/stats/span.h"

namespace capstan {

// An ExportTraceServiceRequest of OTLP/HTTP.
std::string encode_otlp(std::span<const SpanData> spans, const std::string& node);
// A list of Zipkin v2 spans.
std::string encode_zipkin(std::span<const SpanData> spans, const std::string& node);

}  // namespace capstan
