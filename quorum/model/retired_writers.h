// Writers that are gone for good (model, "Identities"): each with the number that its log ends at, as a record of R
// says (Record::retires). A cause that was lost with a disk then holds nobody up, and clocks need not name the writer.
// A value, without threads or I/O.
#pragma once

#include <memory>

#include "base/bytes.h"
#include "quorum/model/clock.h"

namespace capstan {

class RetiredWriters {
 public:
  // Number 0: nobody has any record of it. index: of the record of R that says so; the first one counts.
  void add(const Dot& end, uint64_t index);
  // "Contexts that name more of w are read as n."
  Clock read(Clock context) const;
  // "Clocks that cover the record cover w without naming it." To encode a context: without writers that it covers
  // whole.
  Clock shorten(const Clock& context) const { return shorten(context, context.agreed()); }
  // Undoes that: for every context that was decoded, before its record is joined.
  void complete(Clock& context) const { complete(context, context.agreed()); }
  // The same for a clock that need not name log R: the writers that were retired at or before that index.
  Clock shorten(Clock clock, uint64_t index) const;
  void complete(Clock& clock, uint64_t index) const;

  bool empty() const { return table_ == nullptr; }
  size_t size() const;
  // The index in log R of the latest retirement; 0: none.
  uint64_t last_index() const;
  bool contains(LogId writer) const;
  // It lies beyond the end of a retired writer's log.
  bool is_void(const Dot& dot) const;
  bool operator==(const RetiredWriters& other) const;

  void encode(Encoder& out) const;
  // Malformed input (also a log R) fails the decoder.
  static RetiredWriters decode(Decoder& in);

 private:
  std::shared_ptr<const RetirementTable> table_;
};

}  // namespace capstan
