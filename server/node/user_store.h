// Decides which ACL users the node has, stores their changes, and hands them to the workers. Belongs to worker 0.
//
// The configuration supplies the users until a command changes one. From then on the whole set is stored: in the
// cluster map, or on a single node in the file shards/users. Either is on the node's own disk, so authentication needs
// no other node.
//
// A user whose lines have changed since the last start follows them again: at once on this node, and in the cluster as
// soon as its map can change.
#pragma once

#include <functional>
#include <optional>

#include "server/acl/users.h"
#include "server/node/user_lines.h"

namespace capstan {

class Node;
namespace cluster {
struct ClusterMap;
}

// The entry in ClusterMap::settings. It holds password hashes.
inline constexpr std::string_view kUsersSetting = "users";

class UserStore {
 public:
  // It runs again whenever another change of the cluster map has come first.
  using Edit = std::function<Result<>(acl::Users&)>;
  // Called once all workers have the change. An error is ready to be replied.
  using Done = std::function<void(const Result<>&)>;

  explicit UserStore(Node& node) : node_(node) {}

  // Before the workers run: open() before the first map is adopted, start() after that.
  Result<> open();
  void start();
  // An error means that the map must not be adopted.
  Result<> adopt(const cluster::ClusterMap& map);
  // Call it now and then in a cluster. It stores the users whose lines have changed.
  void tick();
  // For a single node that becomes a cluster. Returns false if it has stored no users.
  bool copy_into(cluster::ClusterMap& map) const;

  // Fails if the cluster has changed the author meanwhile, for example while this node was down.
  void change(const acl::Author& author, const Edit& edit, const Done& done);
  // After CONFIG SET requirepass: replaces the default user's own passwords, if it has any or if the change is
  // `for_cluster`.
  void follow_requirepass(const acl::Author& author, const std::string& password, bool for_cluster, const Done& done);
  // ACL LOAD, ACL SAVE and CONFIG REWRITE.
  void load_acl_file(const acl::Author& author, const Done& done);
  Result<> save_acl_file();
  Result<> rewrite_configuration();

 private:
  acl::Users current() const;
  Result<std::string> edited_text(const Edit& edit) const;
  Result<> change_locally(const Edit& edit);
  Result<> take_stored(const std::string& text, const std::string& source);
  void store_changed_lines();
  void record_lines();
  Result<> configuration_is_current();
  void publish(bool disconnect_all);
  std::string directory() const;

  Node& node_;
  acl::Users configured_;
  UserLines lines_;
  std::optional<acl::Users> stored_;
  std::string stored_text_;
  bool started_ = false;
  bool has_map_ = false;
  bool is_storing_lines_ = false;
  std::string lines_error_;  // the last one that was logged
};

}  // namespace capstan
