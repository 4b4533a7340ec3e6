// Where directives come from: a file in redis.conf's syntax, the environment, the command line and CONFIG SET.
//
// A file's line is a directive's name and its words, split and quoted as inline commands are; '#' at its beginning
// makes a comment; `include <path>` reads another file (or several, by a glob) in its place. On the command line
// `--name word …` is such a line. Later values replace earlier ones.
#pragma once

#include <functional>
#include <map>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/protocol_version.h"
#include "base/result.h"
#include "server/config/cluster_secret_files.h"
#include "server/config/directives.h"
#include "server/config/settings.h"

namespace capstan {

class Configuration {
 public:
  Configuration() : values_(default_values()) {}

  // The error of these has a line for each mistake so far, which names the file, the line and the directive.
  Result<> read_file(const std::string& path);
  Result<> read_text(const std::string& path, std::string_view text);
  // The words after the program's name: first the path of a file, unless it begins with "--"; then directives.
  // CAPSTAN_* variables of `environment`, a list like environ(7), come between the two.
  Result<> read_arguments(std::span<const std::string_view> words, const char* const* environment = nullptr);

  // A relative `dir` counts from the working directory; other relative paths count from `dir`.
  Result<Settings> settings(uint64_t machine_memory_bytes) const;

  const DirectiveValues& values() const { return values_; }
  const ClusterSecretFiles& cluster_secret_files() const { return cluster_secret_files_; }
  // Directives that were given although they mean nothing here, in the order of the table, each once.
  std::vector<std::string_view> without_meaning() const;
  // CAPSTAN_* variables that are no directives.
  const std::vector<std::string>& ignored_variables() const { return ignored_variables_; }
  // Options of `sentinel` lines that have no effect, or that a directive overrides.
  std::vector<std::string_view> unused_sentinel_options() const;

 private:
  void take_lines(const std::string& path, std::string_view text);
  void take_flags(std::span<const std::string_view> words);
  Result<> take_flag(std::string_view flag, std::span<const std::string_view> values);
  void take_variable(std::string_view variable, std::string_view value);
  Result<> take(std::string_view name, std::span<const std::string_view> words);
  Result<> take_secret_file(std::string_view name, std::string_view path);
  void accept_verbatim_secrets(Settings& settings) const;
  Result<> include(const std::string& path);
  void report(const std::string& place, const Result<>& result);
  Result<> errors() const;
  SentinelOptions sentinel_options() const;
  void apply_sentinel_aliases();

  DirectiveValues values_;
  std::vector<bool> given_ = std::vector<bool>(all_directives().size());
  std::vector<size_t> secrets_from_files_;
  std::map<std::string, FileSecret> padded_secrets_;  // those with two spellings, by directive
  ClusterSecretFiles cluster_secret_files_;
  std::string config_file_;
  std::vector<std::string> open_files_;
  std::vector<std::string> errors_;
  std::vector<std::string> ignored_variables_;
};

// The parts of these command-line arguments that may hold a secret. The results view `words`.
std::vector<std::string_view> secret_arguments(std::span<const std::string_view> words);

// CONFIG SET: pairs of name and value, all or none. The error is ready to be replied ("ERR …").
Result<Settings> change_settings(const Settings& old, std::span<const std::string_view> pairs);
// Fails if the directive's value must not enter the cluster map yet, because an older node would ignore it.
Result<> check_known_to_all(const Settings& settings, const Directive& directive, const ActiveProtocol& protocol);

// CONFIG GET: the names that match the patterns and their values, each once. A pattern without wildcards is answered
// with the name as it was written.
std::vector<std::pair<std::string, std::string>> matching_values(const Settings& settings,
                                                                 std::span<const std::string_view> patterns);

}  // namespace capstan
