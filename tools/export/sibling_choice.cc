#include "tools/export/sibling_choice.h"

#include "base/hash.h"
#include "quorum/model/json_elements.h"
#include "resp/inline.h"
#include "resp/number.h"

namespace capstan::tools {
namespace {

std::optional<std::string> run_merge_script(ServerConnection& server, const std::string& source, std::string_view key,
                                            const std::vector<Sibling>& siblings) {
  const std::string script = "local ok, value = pcall(function() local redis, server; " + source + R"lua(
      end)
      if ok and type(value) == 'number' then return {string.format('%.17g', value)} end
      return ok and type(value) == 'string' and value)lua";
  std::vector<std::string> command = {"EVAL_RO", script, "1", std::string(key)};
  for (const Sibling& sibling : siblings) command.push_back(sibling.value);
  const Json reply = server.call(command);
  if (reply.is_null()) return std::nullopt;
  if (reply.is_string()) return reply.get<std::string>();
  return resp::format_double(std::strtod(reply.at(0).get<std::string>().c_str(), nullptr));
}

}  // namespace

SiblingChoice::SiblingChoice(std::string_view rules) : fingerprint_(hash64(rules)) {
  std::vector<std::string_view> words;
  std::string unescaped;
  if (!resp::split_inline(rules, words, unescaped)) throw std::runtime_error("cannot read the source's resolve rules");
  for (size_t at = 0; at < words.size(); ++at) {  // skips the ";"
    ResolveRule rule{std::string(words[at++])};
    const std::optional<Policy> policy = parse_policy(words.at(at++));
    if (!policy) throw std::runtime_error("unknown resolve policy: use the capstan-admin of the server's version");
    rule.policy = *policy;
    if (policy == Policy::kLua) rule.script = words.at(at++);
    rules_.push_back(std::move(rule));
  }
}

Policy SiblingChoice::policy_of(std::string_view key) const {
  const ResolveRule* const rule = rules_.match(key);
  return rule == nullptr ? Policy::kLww : rule->policy;
}

std::optional<std::string> SiblingChoice::choose(std::string_view key, const backup::ElementImage& element,
                                                 ServerConnection& server) const {
  const Policy policy = is_json_edit(element.kind, element.id) ? Policy::kLww : policy_of(key);
  Versions versions;
  for (const backup::ElementImage::Value& value : element.siblings) {
    if (versions.empty() || !value.always_loses || policy == Policy::kManual)
      versions.push_back({{LogId{versions.size() + 1}, 1}, value.timestamp, false, std::string(value.bytes)});
  }
  Resolution resolution = resolve(policy, versions, element.kind, [&](const std::vector<Sibling>& siblings) {
    std::optional<std::string> merged = run_merge_script(server, rules_.match(key)->script, key, siblings);
    return merged && element.kind == ElementKind::kJson && !Json::accept(*merged) ? std::nullopt : merged;
  });
  return resolution.refused ? std::nullopt : std::optional(std::move(resolution.chosen.value));
}

}  // namespace capstan::tools
