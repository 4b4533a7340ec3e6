#include "server/config/config.h"

#include <glob.h>

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <memory>
#include <set>

#include "base/text.h"
#include "base/text_file.h"
#include "resp/glob.h"
#include "server/config/config_text.h"
#include "server/config/invalid_setting.h"
#include "server/config/value_text.h"

namespace capstan {
namespace {

constexpr size_t kMaxErrors = 100;
constexpr std::string_view kVariablePrefix = "CAPSTAN_";
constexpr std::string_view kClusterPrefix = "cluster-";

// These stand for the lines `cluster secret` and `cluster previous-secret`.
bool is_cluster_secret(std::string_view name) {
  return same_word(name, "cluster-secret") || same_word(name, "cluster-previous-secret");
}

// For "requirepass-file" and the like, returns the secret's name; otherwise an empty one.
std::string_view secret_of_file(std::string_view name) {
  constexpr std::string_view kSuffix = "-file";
  if (!lower(name).ends_with(kSuffix)) return {};
  name.remove_suffix(kSuffix.size());
  const Directive* const directive = find_directive(name);
  return is_cluster_secret(name) || (directive != nullptr && directive->has(kSecret)) ? name : std::string_view();
}

bool is_known(std::string_view name) {
  return find_directive(name) != nullptr || same_word(name, "include") || is_cluster_secret(name) ||
         !secret_of_file(name).empty();
}

bool is_known_flag(std::string_view word) {
  return word.starts_with("--") && is_known(word.substr(0, word.find_first_of(" \t")).substr(2));
}

bool may_hold_secret(std::string_view name) {
  const Directive* const directive = find_directive(name);
  if (directive == nullptr) return is_cluster_secret(name);
  return directive->has(kSecret) || directive->has(kHidden);
}

std::string absolute(const std::string& path) {
  const std::unique_ptr<char, decltype(&std::free)> resolved(realpath(path.c_str(), nullptr), &std::free);
  return resolved ? std::string(resolved.get()) : path;
}

}  // namespace

// ---- reading

Result<> Configuration::take(std::string_view name, std::span<const std::string_view> words) {
  const Directive* const directive = find_directive(name);
  if (directive == nullptr) {
    const std::string_view secret = secret_of_file(name);
    const bool includes = same_word(name, "include");
    if (!includes && secret.empty() && !is_cluster_secret(name)) return wrong("unknown directive");
    if (words.size() != 1) return wrong("wrong number of arguments");
    if (includes) return include(std::string(words[0]));
    if (!secret.empty()) return take_secret_file(secret, words[0]);
    const std::string option = lower(name.substr(kClusterPrefix.size()));
    return take("cluster", std::vector<std::string_view>{option, words[0]});
  }
  const size_t number = directive_number(*directive);
  const bool clears = directive->has(kRepeated) && !directive->has(kHidden) && words.size() == 1 && words[0].empty();
  const bool overrides = directive->has(kByPattern) && open_files_.empty();  // a variable or a flag
  const Result<std::string> value =
      clears ? std::string() : parse_value(*directive, words, values_[number], !overrides);
  if (!value) return value.error();
  values_[number] = overrides && !value->empty() ? override_rules(values_[number], *value) : *value;
  given_[number] = true;
  std::erase(secrets_from_files_, number);
  padded_secrets_.erase(std::string(directive->name));
  return {};
}

Result<> Configuration::take_secret_file(std::string_view name, std::string_view path) {
  const Result<FileSecret> secret = read_file_secret(std::string(path));
  if (!secret) return secret.error();
  if (Result<> taken = take(name, std::vector<std::string_view>{secret->value}); !taken) return taken;
  if (const Directive* const directive = find_directive(name))
    secrets_from_files_.push_back(directive_number(*directive));
  if (same_word(name, "cluster-secret")) cluster_secret_files_.current = path;
  if (same_word(name, "cluster-previous-secret")) cluster_secret_files_.previous = path;
  if (secret->value != secret->verbatim) padded_secrets_[lower(name)] = *secret;
  return {};
}

void Configuration::accept_verbatim_secrets(Settings& settings) const {
  for (const auto& [name, secret] : padded_secrets_) {
    if (is_cluster_secret(name)) {
      std::vector<std::string>& older = settings.cluster->older_secrets;
      older.insert(name == "cluster-secret" ? older.end() : older.begin(), secret.verbatim);
    } else if (!name.starts_with("tls-")) {
      settings.padded_passwords.push_back(secret);
    } else {
      const std::string& key = name == "tls-key-file-pass" ? settings.tls.key_file : settings.tls.client_key_file;
      if (opens_private_key(key, secret.value) || !opens_private_key(key, secret.verbatim)) continue;
      const Directive& directive = *find_directive(name);
      settings.values[directive_number(directive)] = secret.verbatim;
      directive.store(settings, secret.verbatim);
    }
  }
}

void Configuration::report(const std::string& place, const Result<>& result) {
  if (!result && errors_.size() < kMaxErrors) errors_.push_back(place + ": " + result.error().message);
}

Result<> Configuration::errors() const {
  if (errors_.empty()) return {};
  std::string lines;
  for (const std::string& error : errors_) lines.append(lines.empty() ? "" : "\n").append(error);
  return wrong(errors_.size() < kMaxErrors ? lines : lines + "\ntoo many errors");
}

void Configuration::take_lines(const std::string& path, std::string_view text) {
  open_files_.push_back(absolute(path));
  size_t number = 0;
  for (const std::string_view line : config_lines(text)) {
    if (errors_.size() == kMaxErrors) break;
    const std::string place = path + ":" + std::to_string(++number);
    const Result<std::vector<std::string>> words = config_words(line);
    if (!words) report(place, words.error());
    if (!words || words->empty()) continue;
    const std::vector<std::string_view> views = views_of(*words);
    // An unknown word on its own may be a password, from a wrapped line or a secret file given as configuration.
    const bool named = views.size() > 1 || find_directive(views[0]) != nullptr;
    report(named ? place + ": " + quote_word(without_value(views[0].substr(0, 64))) : place,
           take(views[0], std::span(views).subspan(1)));
  }
  open_files_.pop_back();
}

Result<> Configuration::include(const std::string& path) {
  std::vector<std::string> paths = {path};
  if (path.find_first_of("*?[") != path.npos) {
    glob_t found{};
    paths.clear();
    if (glob(path.c_str(), 0, nullptr, &found) == 0) paths.assign(found.gl_pathv, found.gl_pathv + found.gl_pathc);
    globfree(&found);
  }
  for (const std::string& each : paths) {
    if (std::count(open_files_.begin(), open_files_.end(), absolute(each)) > 0) return wrong(each + " includes itself");
    const Result<std::string> text = read_text_file(each);
    if (!text) return text.error();
    take_lines(each, *text);
  }
  return {};
}

Result<> Configuration::read_text(const std::string& path, std::string_view text) {
  take_lines(path, text);
  return errors();
}

Result<> Configuration::read_file(const std::string& path) {
  const Result<std::string> text = read_text_file(path);
  if (!text) return text.error();
  config_file_ = absolute(path);
  return read_text(path, *text);
}

void Configuration::take_variable(std::string_view variable, std::string_view value) {
  std::string name = lower(variable.substr(kVariablePrefix.size()));
  std::replace(name.begin(), name.end(), '_', '-');
  const Directive* const directive = find_directive(name);
  // Kubernetes and Docker links set CAPSTAN_PORT to a URL for a service named capstan.
  if (!is_known(name) || (name.ends_with("port") && value.starts_with("tcp://"))) {
    ignored_variables_.emplace_back(variable);
    return;
  }
  std::optional<std::vector<std::string>> words = std::vector{std::string(value)};
  if (directive != nullptr && directive->has(kRepeated) && !directive->has(kListed)) words = split_words(value);
  report(std::string(variable), words ? take(name, views_of(*words)) : wrong("unbalanced quotes"));
}

Result<> Configuration::read_arguments(std::span<const std::string_view> words, const char* const* environment) {
  if (!words.empty() && !words[0].starts_with("--")) {
    if (Result<> read = read_file(std::string(words[0])); !read && errors_.empty()) return read;
    words = words.subspan(1);
  }
  std::set<std::string_view> variables;  // in a fixed order
  while (environment != nullptr && *environment != nullptr) variables.insert(*environment++);
  for (const std::string_view entry : variables) {
    const size_t equals = entry.find('=');
    if (entry.starts_with(kVariablePrefix) && equals != entry.npos)
      take_variable(entry.substr(0, equals), entry.substr(equals + 1));
  }
  take_flags(words);
  apply_sentinel_aliases();
  return errors();
}

// As in Redis, a flag may have its first values in the same argument.
Result<> Configuration::take_flag(std::string_view flag, std::span<const std::string_view> values) {
  if (!flag.starts_with("--")) return wrong("a directive begins with --");
  std::optional<std::vector<std::string>> words = split_words(flag);
  if (!words) return wrong("unbalanced quotes");
  words->insert(words->end(), values.begin(), values.end());
  std::vector<std::string_view> views = views_of(*words);
  const Directive* const directive = find_directive(views[0].substr(2));
  // The shell has removed the quotes.
  if (directive != nullptr && directive->has(kByPattern)) escape_semicolon_patterns(std::span(views).subspan(1));
  return take(views[0].substr(2), std::span(views).subspan(1));
}

void Configuration::take_flags(std::span<const std::string_view> words) {
  std::string_view secret_before;  // the last known directive, if it may hold a secret
  while (!words.empty()) {
    const auto values_from = [&words](size_t end) {
      while (end < words.size() && !words[end].starts_with("--")) ++end;
      return words.subspan(1, end - 1);
    };
    const std::string_view flag = words[0].substr(0, words[0].find_first_of(" \t"));
    const std::string_view name = flag.substr(flag.starts_with("--") ? 2 : 0);
    std::span<const std::string_view> values = values_from(1);
    Result<> taken = take_flag(words[0], values);
    // As in Redis, a value may begin with "--". A known flag is no value, so a missing password is still an error.
    if (!taken && values.empty() && flag == words[0] && words.size() > 1 && !is_known_flag(words[1])) {
      values = values_from(2);
      taken = take_flag(words[0], values);
    }
    // An unknown flag may be the rest of a secret.
    const bool is_hidden = !is_known(name) && !secret_before.empty();
    report(is_hidden ? "a flag after --" + std::string(secret_before) : without_value(is_known(name) ? flag : words[0]),
           taken);
    if (is_known(name)) secret_before = may_hold_secret(name) ? name : std::string_view();
    words = words.subspan(1 + values.size());
  }
}

// A value may begin with "--", so only a known flag ends it.
std::vector<std::string_view> secret_arguments(std::span<const std::string_view> words) {
  std::vector<std::string_view> secrets;
  bool is_secret = false;
  for (std::string_view word : words) {
    if (is_known_flag(word)) {
      const std::string_view flag = word.substr(0, word.find_first_of(" \t"));
      is_secret = may_hold_secret(flag.substr(2));
      word.remove_prefix(std::min(flag.size() + 1, word.size()));
    }
    if (is_secret) secrets.push_back(word);
  }
  return secrets;
}

SentinelOptions Configuration::sentinel_options() const {
  const Directive& directive = *find_directive("sentinel");
  Settings stored;
  directive.store(stored, values_[directive_number(directive)]);
  return stored.sentinel;
}

void Configuration::apply_sentinel_aliases() {
  const SentinelOptions options = sentinel_options();
  const std::vector<bool> given_itself = given_;
  for (const SentinelOptions::Alias& alias : options.aliases) {
    if (given_itself[directive_number(*find_directive(alias.directive))]) continue;
    const std::string place = "sentinel " + std::string(alias.option);
    report(place, take(alias.directive, std::vector<std::string_view>{alias.value}));
    // As in Redis, auth-pass does not protect the sentinel itself.
    if (alias.option == "auth-pass" && !options.password)
      report(place, take("sentinel", std::vector<std::string_view>{"sentinel-pass", ""}));
  }
}

std::vector<std::string_view> Configuration::unused_sentinel_options() const {
  SentinelOptions options = sentinel_options();
  for (const SentinelOptions::Alias& alias : options.aliases) {
    const size_t number = directive_number(*find_directive(alias.directive));
    if (values_[number] != alias.value) options.ignored.push_back(alias.option);
  }
  return options.ignored;
}

Result<Settings> Configuration::settings(uint64_t machine_memory_bytes) const {
  DirectiveValues values = values_;
  std::string& directory = values[directive_number(*find_directive("dir"))];
  if (directory.empty()) return wrong("dir must not be empty");
  directory = std::filesystem::absolute(directory).lexically_normal().string();
  Result<Settings> settings = make_settings(std::move(values), machine_memory_bytes);
  if (!settings) return settings;
  settings->config_file = config_file_;
  settings->secrets_from_files = secrets_from_files_;
  settings->is_command_scope_unset = !given_[directive_number(*find_directive("command-scope"))];
  accept_verbatim_secrets(*settings);
  return settings;
}

std::vector<std::string_view> Configuration::without_meaning() const {
  std::vector<std::string_view> names;
  for (const Directive& directive : all_directives()) {
    if (given_[directive_number(directive)] && directive.means_nothing()) names.push_back(directive.name);
  }
  return names;
}

// ---- CONFIG SET

namespace {

Error change_failed(std::string_view name, std::string_view why) {
  return wrong("ERR CONFIG SET failed (possibly related to argument '" + std::string(name) + "') - " +
               std::string(why));
}

// Whether CONFIG GET shows this text. Setting it changes nothing, so `auto` stays `auto`.
bool is_present_value(const Directive& directive, const DirectiveValues& values, std::string_view text) {
  const std::string& value = values[directive_number(directive)];
  return text == (directive.show != nullptr ? directive.show(value) : value);
}

Result<const Directive*> changeable(std::string_view name, const DirectiveValues& values, std::string_view text) {
  const Directive* const directive = find_directive(name);
  if (directive == nullptr || directive->has(kHidden)) {
    return wrong("ERR Unknown option or number of arguments for CONFIG SET - '" + without_value(name) + "'");
  }
  if (is_present_value(*directive, values, text)) return directive;
  if (directive->has(kAtStartOnly)) return change_failed(name, "can't set immutable config");
  if (directive->has(kProtected)) return change_failed(name, "can't set protected config");
  return directive;
}

}  // namespace

Result<Settings> change_settings(const Settings& old, std::span<const std::string_view> pairs) {
  DirectiveValues values = old.values.empty() ? default_values() : old.values;
  std::vector<const Directive*> changed;
  // First what may be set at all, then the values, as Redis does: it shows in which error is told.
  for (size_t i = 0; i < pairs.size(); i += 2) {
    const Result<const Directive*> directive = changeable(pairs[i], values, pairs[i + 1]);
    if (!directive) return directive.error();
    const bool twice = std::ranges::contains(changed, directive.value());
    if (twice) return change_failed(pairs[i], "duplicate parameter");
    changed.push_back(directive.value());
  }
  for (size_t i = 0; i < changed.size(); ++i) {
    const Directive& directive = *changed[i];
    if (is_present_value(directive, values, pairs[2 * i + 1])) continue;
    std::string& value = values[directive_number(directive)];
    const Result<std::string> parsed = parse_value(directive, pairs.subspan(2 * i + 1, 1), value, false);
    if (!parsed) return change_failed(pairs[2 * i], parsed.error().message);
    if (directive.has(kFixedValue) && parsed.value() != value) {
      return change_failed(pairs[2 * i], "it is fixed when the server starts");
    }
    value = parsed.value();
  }
  Result<Settings> settings = make_settings(std::move(values), old.machine_memory);
  if (!settings) return change_failed(pairs[0], settings.error().message);
  settings->config_file = old.config_file;
  for (const size_t number : old.secrets_from_files) {
    if (settings->values[number] == old.values[number]) settings->secrets_from_files.push_back(number);
  }
  settings->is_command_scope_unset =
      old.is_command_scope_unset && !std::ranges::contains(changed, find_directive("command-scope"));
  settings->padded_passwords = old.padded_passwords;
  settings->cluster = old.cluster;
  settings->tls_contexts = old.tls_contexts;
  settings->forced_survivors = old.forced_survivors;
  return settings;
}

// ---- CONFIG GET

std::vector<std::pair<std::string, std::string>> matching_values(const Settings& settings,
                                                                 std::span<const std::string_view> patterns) {
  const DirectiveValues values = settings.values.empty() ? default_values() : settings.values;
  std::vector<std::pair<std::string, std::string>> found;
  std::set<std::string> names;
  const auto add = [&](std::string_view canonical, std::string_view shown, const Directive& directive) {
    if (!names.insert(std::string(canonical)).second) return;
    const std::string& value = values[directive_number(directive)];
    found.emplace_back(shown, directive.show != nullptr ? directive.show(value) : value);
  };
  for (const std::string_view pattern : patterns) {
    if (pattern.find_first_of("*?[") == pattern.npos) {
      const Directive* const directive = find_directive(pattern);
      if (directive != nullptr && !directive->has(kHidden)) add(lower(pattern), pattern, *directive);
      continue;
    }
    for (const Directive& directive : all_directives()) {
      if (directive.has(kHidden)) continue;
      for (const std::string_view name : {directive.name, directive.alias}) {
        if (!name.empty() && resp::glob_match(pattern, name, resp::LetterCase::kIgnored)) add(name, name, directive);
      }
    }
  }
  return found;
}

Result<> check_known_to_all(const Settings& settings, const Directive& directive, const ActiveProtocol& protocol) {
  const bool is_new = directive.name == "maxmemory-patterns" ||
                      (directive.name == "consistency" &&
                       std::ranges::any_of(settings.levels.patterns(), &LevelPolicy::Rule::is_required));
  if (!is_new || protocol.supports(Capability::kKeyRules)) return {};
  return Error{ErrorCode::kInvalid,
               "ERR this value of " + std::string(directive.name) + " can be set once all nodes are upgraded"};
}

}  // namespace capstan
