// Rewrites a file of Capstan in the encodings of another server, without the content that this server cannot hold.
#pragma once

#include "tools/rdb_export/file_target.h"

namespace capstan::tools::rdb_export {

// The file at `path` must exist and be empty.
void convert(rdb::Input::Source source, const FileTarget& target, const std::string& path);

}  // namespace capstan::tools::rdb_export
