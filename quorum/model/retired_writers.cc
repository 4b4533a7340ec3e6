#include "quorum/model/retired_writers.h"

#include <algorithm>

#include "quorum/model/retirement_table.h"

namespace capstan {

void RetiredWriters::add(const Dot& end, uint64_t index) {
  if (contains(end.log)) return;
  std::vector<Retirement> rows;
  if (table_) rows = table_->rows();
  rows.push_back({index, end});
  table_ = std::make_shared<const RetirementTable>(std::move(rows));
}

bool RetiredWriters::contains(LogId writer) const { return table_ && table_->rank(writer) != SIZE_MAX; }

size_t RetiredWriters::size() const { return table_ ? table_->rows().size() : 0; }

uint64_t RetiredWriters::last_index() const { return table_ ? table_->rows().back().index : 0; }

bool RetiredWriters::operator==(const RetiredWriters& other) const {
  return size() == other.size() && (empty() || table_->rows() == other.table_->rows());
}

bool RetiredWriters::is_void(const Dot& dot) const {
  const size_t rank = table_ ? table_->rank(dot.log) : SIZE_MAX;
  return rank != SIZE_MAX && dot.number > table_->rows()[rank].end.number;
}

Clock RetiredWriters::read(Clock context) const {
  if (empty()) return context;
  for (const Dot& last : context.without_retired()) {
    if (is_void(last)) context.set(last.log, table_->rows()[table_->rank(last.log)].end.number);
  }
  return context;
}

Clock RetiredWriters::shorten(Clock clock, uint64_t index) const {
  if (empty()) return clock;
  complete(clock, index);
  return clock.without_retired(index);
}

void RetiredWriters::complete(Clock& clock, uint64_t index) const {
  if (table_) clock.include_retired(table_, table_->count_at(index));
}

// Two clocks over the same writers: the first number that each log lacks, and the index that retired it.
void RetiredWriters::encode(Encoder& out) const {
  Clock missing;
  Clock since;
  for (size_t i = 0; i < size(); ++i) {
    const Retirement& row = table_->rows()[table_->ranks_by_log()[i]];
    missing.set(row.end.log, row.end.number + 1);
    since.set(row.end.log, row.index);
  }
  missing.encode(out);
  since.encode(out);
}

RetiredWriters RetiredWriters::decode(Decoder& in) {
  const Clock missing = Clock::decode(in);
  const Clock since = Clock::decode(in);
  const auto same = [](const Dot& a, const Dot& b) { return a.log == b.log && !a.log.agreed(); };
  if (!std::equal(missing.begin(), missing.end(), since.begin(), since.end(), same)) in.fail();
  RetiredWriters out;
  if (!in.ok() || missing.empty()) return out;
  std::vector<Retirement> rows;
  for (const Dot& first : missing) rows.push_back({since[first.log], {first.log, first.number - 1}});
  out.table_ = std::make_shared<const RetirementTable>(std::move(rows));
  return out;
}

}  // namespace capstan
