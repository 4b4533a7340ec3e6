#include "server/scripting/function_dump.h"

#include "formats/rdb/checksum.h"
#include "formats/rdb/input.h"
#include "formats/rdb/output.h"
#include "server/scripting/script_source.h"

namespace capstan::scripting {

std::string encode_function_dump(std::span<const std::string> sources) {
  std::string payload;
  rdb::Output out(payload);
  for (const std::string& source : sources) {
    out.opcode(rdb::Opcode::kFunction);
    out.string(source);
  }
  rdb::append_trailer(payload);
  return payload;
}

Result<std::vector<std::string>> decode_function_dump(std::string_view payload, size_t max_source_bytes) try {
  const std::optional<rdb::Payload> checked = rdb::check_trailer(payload);
  if (!checked) return script_error("DUMP payload version or checksum are wrong");
  std::vector<std::string> sources;
  size_t bytes = 0;
  for (rdb::Input in(checked->body, max_source_bytes); !in.at_end();) {
    rdb::require(rdb::Opcode{in.byte()} == rdb::Opcode::kFunction, "unexpected opcode");
    bytes += sources.emplace_back(in.string()).size();
    rdb::require(bytes <= max_source_bytes, "too large");
    if (const Result<std::string> name = parse_library_name(sources.back()); !name) return name.error();
  }
  return sources;
} catch (const rdb::FormatError& error) {
  return script_error(std::string("the payload is not a valid dump of functions: ") + error.what());
}

}  // namespace capstan::scripting
