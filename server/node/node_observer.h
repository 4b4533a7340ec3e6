// Lets the node drive its health checks and surveys (admin/health/node_monitor.h), which depend on the node. Both
// methods run on worker 0.
#pragma once

#include <span>
#include <string>

#include "base/result.h"

namespace capstan {

inline constexpr std::string_view kSurveyMessage = "survey";

class NodeObserver {
 public:
  // About ten times a second.
  virtual void tick() = 0;
  // A kSurveyMessage.
  virtual Result<> receive(const std::string& node, std::span<const std::string_view> words) = 0;

 protected:
  ~NodeObserver() = default;
};

}  // namespace capstan
