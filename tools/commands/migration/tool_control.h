// --cut-over and --abort: the requests to a following import or export, and that tool's side of them. A request is its
// name. The one reply is a refusal, or the tool's final report.
#pragma once

#include <mutex>
#include <thread>

#include "tools/commands/common/subcommand.h"
#include "tools/commands/migration/control_socket.h"

namespace capstan::tools {

// Waits for the end of the cut-over, and returns the tool's report.
Report request_cut_over(const ToolName& tool);
// Waits for the tool's end, and returns its last message. Returns nullopt if none runs on this machine.
std::optional<std::string> request_abort(const ToolName& tool);

class ToolControl {
 public:
  // Runs the tool, and passes its report to the requests that wait. Only a tool that `follows` takes requests.
  static Report run(const ToolName& tool, bool follows, const std::function<Report(ToolControl&)>& work);

  // From now on, --cut-over and Ctrl-C set backup::cut_over_requested. Tells the operator so.
  void allow_cut_over(bool fences);
  // Takes back a cut-over that has changed nothing yet, and tells those who have asked for it.
  void refuse_cut_over(const std::string& reason);
  void throw_if_aborted();
  // Throws if --abort has come, and refuses it from now on. Call it before the first step that cannot be undone.
  void forbid_abort();

 private:
  explicit ToolControl(std::string kind) : kind_(std::move(kind)) {}

  void serve(const ControlSocket& listener, const std::stop_token& stop);
  // Returns the reason for a refusal, or an empty string. Precondition: mutex_ is locked.
  std::string take(const Json& request);
  void answer(const Report& report);

  const std::string kind_;
  std::mutex mutex_;
  bool may_cut_over_ = false;
  bool may_abort_ = true;
  bool is_aborted_ = false;
  std::vector<ControlSocket> waiting_;
  std::jthread thread_;
};

}  // namespace capstan::tools
