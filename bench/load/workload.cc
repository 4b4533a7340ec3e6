#include "bench/load/workload.h"

#include <algorithm>
#include <array>
#include <cmath>
#include <cstring>

namespace capstan::bench {

namespace {

void append_bulk(std::string& out, const std::string& text) {
  out += "$" + std::to_string(text.size()) + "\r\n" + text + "\r\n";
}

// Writes `value` with leading zeros over `digits` bytes.
void write_decimal(char* at, size_t digits, uint64_t value) {
  for (size_t i = digits; i-- > 0; value /= 10) at[i] = static_cast<char>('0' + value % 10);
}

constexpr double kSkew = 0.99;

double zipf_integral(double x) { return std::pow(x, 1 - kSkew) / (1 - kSkew); }

}  // namespace

Zipfian::Zipfian(uint64_t count)
    : low_(zipf_integral(1.5) - 1), high_(zipf_integral(static_cast<double>(count) + 0.5)) {}

uint64_t Zipfian::draw(Random& random) const {
  for (;;) {
    const double area = low_ + random.unit() * (high_ - low_);
    const double rank = std::round(std::pow(area * (1 - kSkew), 1 / (1 - kSkew)));
    if (area >= zipf_integral(rank + 0.5) - std::pow(rank, -kSkew)) return static_cast<uint64_t>(rank) - 1;
  }
}

CommandWriter::CommandWriter(const WorkloadOptions& options, uint64_t seed)
    : options_(options), random_(seed), zipfian_(options.keys) {
  noise_.resize(kNoise + options_.value_bytes);
  for (char& c : noise_) c = static_cast<char>('!' + random_.below(94));
  command_ = make_template(options_.operation);
  get_ = make_template(Operation::kGet);
}

CommandWriter::Template CommandWriter::make_template(Operation operation) const {
  // In the order of Operation.
  constexpr std::array kHeads = {"*3\r\n$3\r\nSET\r\n",
                                 "*2\r\n$3\r\nGET\r\n",
                                 "*2\r\n$4\r\nINCR\r\n",
                                 "*3\r\n$3\r\nSET\r\n",
                                 "*4\r\n$4\r\nHSET\r\n$6\r\nmyhash\r\n",
                                 "*3\r\n$5\r\nLPUSH\r\n$6\r\nmylist\r\n"};
  Template made{kHeads.at(static_cast<size_t>(operation))};
  if (operation != Operation::kLpush) {
    append_bulk(made.text, options_.key_prefix + std::string(kDigits, '0'));
    made.digits_at = made.text.size() - 2 - kDigits;
  }
  if (operation != Operation::kGet && operation != Operation::kIncr) {
    append_bulk(made.text, std::string(options_.value_bytes, 'x'));
    made.value_at = made.text.size() - 2 - options_.value_bytes;
  }
  return made;
}

void CommandWriter::fill_value(char* at) {
  std::memcpy(at, noise_.data() + random_.below(kNoise), options_.value_bytes);
}

uint64_t CommandWriter::next_key(uint64_t index) {
  if (options_.sequential) return index % options_.keys;
  return options_.zipfian ? zipfian_.draw(random_) : random_.below(options_.keys);
}

void CommandWriter::append(uint64_t index, std::string& out) {
  const uint64_t key = next_key(index);
  const Template* command = &command_;
  if (options_.operation == Operation::kMixed && random_.below(100) < options_.get_percent) command = &get_;
  size_t start = out.size();
  out += command->text;
  if (command->digits_at != 0) write_decimal(out.data() + start + command->digits_at, kDigits, key);
  if (command->value_at != 0) fill_value(out.data() + start + command->value_at);
}

}  // namespace capstan::bench
