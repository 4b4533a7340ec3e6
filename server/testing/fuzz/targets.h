// Fuzz targets for what a server reads from peers, from its disk and from its configuration. A target aborts if it
// finds a fault. fuzz_test.cc runs each with seeded mutations, and libfuzzer_main.cc with coverage guidance.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/bytes.h"
#include "base/check.h"
#include "quorum/model/record.h"
#include "resp/parser.h"

namespace capstan::fuzz {

using Inputs = std::vector<std::string>;

struct Target {
  // Returns whether the input was accepted as well-formed.
  bool (*run)(std::string_view input);
  Inputs (*samples)();
};

Target peer_messages();
Target cluster_messages();
Target state_transfer();
Target records();
Target journal();
Target config();
Target rdb_files();
Target json_paths();

// An input may consist of several fields. Unlike length prefixes, separators survive most mutations.
inline constexpr std::string_view kSeparator = "\x1f\x1e";

inline std::string join_fields(const Inputs& fields) {
  std::string input;
  for (const std::string& field : fields) input.append(&field == fields.data() ? "" : kSeparator).append(field);
  return input;
}

inline std::vector<std::string_view> split_fields(std::string_view input) {
  std::vector<std::string_view> fields;
  for (size_t end; (end = input.find(kSeparator)) != input.npos; input.remove_prefix(end + kSeparator.size())) {
    fields.push_back(input.substr(0, end));
  }
  fields.push_back(input);
  return fields;
}

// The words of one RESP array, as fields.
inline std::string fields_of_message(std::string_view message) {
  std::string bytes(message);
  const resp::Limits limits;
  resp::Parser parser(limits);
  resp::Arguments words;
  CHECK(parser.next(bytes, words).outcome == resp::Outcome::kCommand);
  return join_fields(Inputs(words.begin(), words.end()));
}

template <typename T>
std::string encoded(const T& value) {
  std::string bytes;
  Encoder out(bytes);
  value.encode(out);
  return bytes;
}

inline std::string encoded(const Record& record) {
  std::string bytes;
  Encoder out(bytes);
  encode_record(record, out);
  return bytes;
}

}  // namespace capstan::fuzz
