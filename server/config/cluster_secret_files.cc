#include "server/config/cluster_secret_files.h"

#include <filesystem>

#include "server/config/file_secret.h"

namespace capstan {
namespace {

Result<FileSecret> reread_cluster_secret(const std::string& path) {
  constexpr size_t kMaxBytes = 1024;  // as in parse_nodes()
  // Opening a pipe could block the worker for ever.
  if (std::error_code missing; std::filesystem::is_other(path, missing))
    return Error{ErrorCode::kInvalid, path + " is not a regular file"};
  Result<FileSecret> secret = read_file_secret(path);
  if (secret && secret->value.size() > kMaxBytes) return Error{ErrorCode::kInvalid, path + " has over 1024 bytes"};
  return secret;
}

}  // namespace

Result<cluster::Nodes> ClusterSecretFiles::read(std::span<const std::string> cluster_lines) const {
  Result<cluster::Nodes> nodes = cluster::parse_nodes(cluster_lines);
  if (!nodes) return nodes;
  std::vector<std::string>& older = nodes->older_secrets;
  if (!previous.empty()) {
    const Result<FileSecret> secret = reread_cluster_secret(previous);
    if (!secret) return secret.error();
    older = {secret->value == "none" ? "" : secret->value};
    if (secret->verbatim != secret->value) older.insert(older.begin(), secret->verbatim);
  }
  if (!current.empty()) {
    const Result<FileSecret> secret = reread_cluster_secret(current);
    if (!secret) return secret.error();
    nodes->secret = secret->value;
    if (secret->verbatim != secret->value) older.push_back(secret->verbatim);
  }
  return nodes;
}

}  // namespace capstan
