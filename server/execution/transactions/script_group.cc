#include "server/execution/transactions/script_group.h"

#include <algorithm>

namespace capstan {
namespace {

bool uses_unnamed_keys(const CommandSpec& spec) {
  return spec.scope == Scope::kEveryShard || spec.is(kSpansKeyspace | kReadsPatterns);
}

}  // namespace

bool ScriptGroup::admit(const PlannedCommand& command) {
  if (conflicts(*command.spec, command.words, members_ + 1) && !finish()) return false;
  if (empty()) {
    claims_.clear();
    claims_everything_ = false;
    members_ = 0;
  }
  return claim(*command.spec, command.words, ++members_);
}

bool ScriptGroup::conflicts(const CommandSpec& spec, Router::Words words, size_t member) const {
  if (empty() || std::max(member, members_) == 1) return false;
  bool found = claims_everything_ || uses_unnamed_keys(spec);
  for_each_key(spec, words, [&](size_t i) {
    const auto other = claims_.find(hash64(words[i]));
    found |= other != claims_.end() && other->second.member != member &&
             (other->second.writes || (spec.flags & kWrite) != 0);
  });
  return found;
}

bool ScriptGroup::claim(const CommandSpec& spec, Router::Words words, size_t member) {
  if (conflicts(spec, words, member)) return false;
  claims_everything_ |= uses_unnamed_keys(spec);
  for_each_key(spec, words, [&](size_t i) {
    Claim& key = claims_.try_emplace(hash64(words[i]), Claim{member, false}).first->second;
    key = {key.member == member ? member : 0, key.writes || (spec.flags & kWrite) != 0};
  });
  return true;
}

void ScriptGroup::start(std::move_only_function<void()> script) {
  resume(scripts_.emplace_back(members_, std::move(script)));
}

void ScriptGroup::resume(Script& script) {
  running_ = &script;
  script.fiber.resume();
  running_ = nullptr;
}

bool ScriptGroup::finish() {
  while (true) {
    scripts_.remove_if([](const Script& script) { return script.fiber.ended(); });
    if (empty()) return !has_failed_;
    has_failed_ = !planner_.flush();
    for (Script& script : scripts_) resume(script);
  }
}

bool ScriptGroup::flush() {
  if (running_ == nullptr) return planner_.flush();
  running_->fiber.pause();
  return !has_failed_;
}

}  // namespace capstan
