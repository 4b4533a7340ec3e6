// Converts key rows for a file of format 2 or 3, which earlier releases must still be able to read.
#pragma once

#include <string>
#include <string_view>

#include "lmdb-store/collections/collection_form.h"
#include "lmdb-store/rows/string_form.h"

namespace capstan::lmdb_store {

// Returns the payload without a short head. The result may lie in `buffer`.
inline std::string_view with_long_head(std::string_view payload, std::string& buffer) {
  buffer.clear();
  if (StringForm text; parse_string_form(payload, text)) {
    append_long_string_form(text, buffer);
  } else if (CollectionForm collection; parse_collection_form(payload, collection)) {
    append_collection_form(collection, buffer, RowHead::kLong);
  }
  return buffer.empty() ? payload : buffer;
}

}  // namespace capstan::lmdb_store
