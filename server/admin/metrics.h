// The node's metrics in Prometheus' text format (docs/reference/monitoring.md).
#pragma once

#include <string>

#include "server/admin/info_sections.h"

namespace capstan {

std::string metrics_text(const InfoContext& context);

}  // namespace capstan
