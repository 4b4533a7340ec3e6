// A record has one value per element, so importing a batch of changes keeps only each element's first sibling. The
// others need a dot each, and so a record each.
#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace capstan::backup {

// The batches to import after `changes`: one adds all second siblings, the next all third ones.
std::vector<std::string> sibling_batches(std::string_view changes);

}  // namespace capstan::backup
