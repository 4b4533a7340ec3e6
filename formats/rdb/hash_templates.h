// The compact hashes of Redis 8.10. A template is a list of field names, and a hash has one value for each. A file
// stores each template once, and its hashes name it by an id. A DUMP payload contains its template.
#pragma once

#include <map>

#include "formats/rdb/reader.h"

namespace capstan::rdb {

constexpr bool has_template_id(Type type) {
  return type == Type::kTemplateListpackById || type == Type::kTemplateArrayById;
}

// Reads a hash that contains its template.
Steps read_hash_with_template(Input& in, Type type, ValueVisitor& visitor);

// The templates of one file.
class HashTemplates {
 public:
  // Reads the data after Opcode::kHashTemplate.
  void read_template(Input& in);
  // Precondition: has_template_id(type).
  void read_hash(Input& in, Type type, ValueVisitor& visitor) const;

 private:
  std::map<uint64_t, std::string> names_;  // by id; each name follows its length
};

}  // namespace capstan::rdb
