#include "tools/commands/migration/tool_control.h"

#include <iostream>

#include "tools/backup/interrupt.h"

namespace capstan::tools {
namespace {

constexpr const char* kCutOverRequest = "cut-over";
constexpr const char* kAbortRequest = "abort";

std::optional<Report> request_of_tool(const ToolName& tool, const char* request) {
  const std::vector<ControlSocket> found = ControlSocket::find(tool);
  if (found.empty()) return std::nullopt;
  if (found.size() > 1) {
    throw std::runtime_error(std::to_string(found.size()) + " " + tool.kind + "s are running" +
                             (tool.peer.empty() ? "; choose one with --from" : " for " + tool.peer));
  }
  found[0].send(request);
  const Json reply = found[0].receive(-1);
  if (reply.is_string()) throw std::runtime_error(reply.get<std::string>());
  if (!reply.is_object()) throw std::runtime_error("the " + tool.kind + " has ended without a report; see its output");
  return Report{reply.at("ok"), reply.at("fields"), reply.at("text")};
}

}  // namespace

Report request_cut_over(const ToolName& tool) {
  const std::optional<Report> report = request_of_tool(tool, kCutOverRequest);
  if (!report) {
    throw std::runtime_error("no " + tool.kind + " with --follow runs on this machine for " + tool.cluster.address() +
                             (tool.peer.empty() ? "" : " and " + tool.peer));
  }
  if (!report->ok) std::cerr << "capstan-admin: " << printable(report->fields.value("error", "")) << '\n';
  return *report;
}

std::optional<std::string> request_abort(const ToolName& tool) {
  const std::optional<Report> report = request_of_tool(tool, kAbortRequest);
  if (!report) return std::nullopt;
  return report->fields.value("error", "");
}

Report ToolControl::run(const ToolName& tool, bool follows, const std::function<Report(ToolControl&)>& work) {
  ToolControl control(tool.kind);
  try {
    if (follows) {
      control.thread_ = std::jthread([&control, listener = ControlSocket::listen(tool)](const std::stop_token& stop) {
        control.serve(listener, stop);
      });
    }
  } catch (const std::system_error& error) {
    print_warning(std::string(error.what()) + ", so only Ctrl-C can start the cut-over");
  }
  try {
    Report report = work(control);
    control.answer(report);
    return report;
  } catch (const std::exception& error) {
    control.answer({false, {{"error", error.what()}}, ""});
    throw;
  }
}

void ToolControl::allow_cut_over(bool fences) {
  if (!backup::cut_over_requested) backup::catch_cut_over_signal();
  const std::scoped_lock lock(mutex_);
  may_cut_over_ = true;
  std::cerr << "Following the source. To " << (fences ? "fence it and cut over," : "cut over, stop its writers, then")
            << " run " << kind_ << " --cut-over or press Ctrl-C. To give up, run " << kind_ << " --abort.\n";
}

void ToolControl::refuse_cut_over(const std::string& reason) {
  const std::string refusal = reason + ". The " + kind_ + " keeps following, so you can cut over again";
  const std::scoped_lock lock(mutex_);
  if (is_aborted_) return;
  backup::cut_over_requested = false;
  backup::catch_cut_over_signal();
  std::cerr << "capstan-admin: " << printable(refusal) << '\n';
  for (const ControlSocket& caller : std::exchange(waiting_, {})) caller.send(refusal);
}

void ToolControl::throw_if_aborted() {
  const std::scoped_lock lock(mutex_);
  if (is_aborted_) throw std::runtime_error("the " + kind_ + " was aborted, and has not cut over");
}

void ToolControl::forbid_abort() {
  {
    const std::scoped_lock lock(mutex_);
    may_abort_ = false;
  }
  throw_if_aborted();
}

void ToolControl::serve(const ControlSocket& listener, const std::stop_token& stop) {
  constexpr int kPollMs = 50;
  constexpr int kRequestMs = 10'000;
  while (!stop.stop_requested()) {
    std::optional<ControlSocket> caller = listener.accept(kPollMs);
    if (!caller) continue;
    const Json request = caller->receive(kRequestMs);
    const std::scoped_lock lock(mutex_);
    const std::string refusal = take(request);
    refusal.empty() ? waiting_.push_back(std::move(*caller)) : caller->send(refusal);
  }
}

std::string ToolControl::take(const Json& request) {
  if (request == kAbortRequest) {
    if (!may_abort_) return "the " + kind_ + " is completing its cut-over, and can no longer be aborted";
    is_aborted_ = true;
    return "";
  }
  if (request != kCutOverRequest) return "the " + kind_ + " does not know this request";
  if (!may_cut_over_) return "the " + kind_ + " is still copying; wait until it prints Following";
  backup::cut_over_requested = true;
  return "";
}

void ToolControl::answer(const Report& report) {
  thread_ = {};
  for (const ControlSocket& caller : waiting_)
    caller.send({{"ok", report.ok}, {"fields", report.fields}, {"text", report.text}});
}

}  // namespace capstan::tools
