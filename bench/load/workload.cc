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

// In the order of Operation.
constexpr std::array<std::string_view, 6> kRequests = {
    "SET <key> <value>",         "GET <key>",           "INCR <key>", "SET <key> <value>",
    "HSET myhash <key> <value>", "LPUSH mylist <value>"};

// Leaves out empty pieces.
std::vector<std::string_view> split(std::string_view text, char separator) {
  std::vector<std::string_view> pieces;
  while (!text.empty()) {
    const size_t size = std::min(text.find(separator), text.size());
    if (size > 0) pieces.push_back(text.substr(0, size));
    text.remove_prefix(std::min(size + 1, text.size()));
  }
  return pieces;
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
  command_ = make_template(options_.request.empty() ? kRequests.at(static_cast<size_t>(options_.operation))
                                                    : options_.request);
  get_ = make_template(kRequests.at(static_cast<size_t>(Operation::kGet)));
}

CommandWriter::Template CommandWriter::make_template(std::string_view request) const {
  Template made;
  for (const std::string_view command : split(request, ';')) {
    const std::vector<std::string_view> words = split(command, ' ');
    if (words.empty()) continue;
    made.text += "*" + std::to_string(words.size()) + "\r\n";
    for (const std::string_view word : words) append_word(word, made);
    ++made.commands;
  }
  return made;
}

void CommandWriter::append_word(std::string_view word, Template& made) const {
  constexpr std::string_view kKey = "<key>";
  if (word == "<value>") {
    append_bulk(made.text, std::string(options_.value_bytes, 'x'));
    made.values_at.push_back(made.text.size() - 2 - options_.value_bytes);
  } else if (word.ends_with(kKey)) {
    word.remove_suffix(kKey.size());
    append_bulk(made.text, std::string(word) + options_.key_prefix + std::string(kDigits, '0'));
    made.digits_at.push_back(made.text.size() - 2 - kDigits);
  } else {
    append_bulk(made.text, std::string(word));
  }
}

void CommandWriter::fill_value(char* at) {
  std::memcpy(at, noise_.data() + random_.below(kNoise), options_.value_bytes);
}

uint64_t CommandWriter::next_key(uint64_t index) {
  if (options_.sequential) return index % options_.keys;
  return options_.zipfian ? zipfian_.draw(random_) : random_.below(options_.keys);
}

void CommandWriter::append(uint64_t index, std::string& out) {
  const Template* command = &command_;
  if (options_.operation == Operation::kMixed && random_.below(100) < options_.get_percent) command = &get_;
  size_t start = out.size();
  out += command->text;
  for (const size_t at : command->digits_at) write_decimal(out.data() + start + at, kDigits, next_key(index));
  for (const size_t at : command->values_at) fill_value(out.data() + start + at);
}

}  // namespace capstan::bench
