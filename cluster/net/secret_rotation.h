// Replaces the cluster secrets with which links prove themselves. A replaced secret is *retiring*: it stays valid until
// the owner calls retire().
#pragma once

#include "base/result.h"
#include "cluster/map/nodes.h"

namespace capstan::cluster {

class Link;

class SecretRotation {
 public:
  // It changes the secrets of `nodes`, which must outlive it.
  explicit SecretRotation(Nodes& nodes) : nodes_(nodes) {}

  // Makes the secrets of `configured` valid. Returns false if they are those of the last call.
  Result<bool> configure(const Nodes& configured);
  bool has_retiring() const { return retiring_ > 0; }
  void retire();

  // Whether the link's peer has proved such a secret.
  bool knows_valid(const Link& link) const { return knows_any_after(link, 0); }
  bool knows_configured(const Link& link) const { return knows_any_after(link, retiring_); }

 private:
  bool knows_any_after(const Link& link, size_t skipped) const;

  Nodes& nodes_;
  size_t retiring_ = 0;  // they are the first of the older secrets
};

}  // namespace capstan::cluster
