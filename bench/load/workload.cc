#include "bench/load/workload.h"

#include <strings.h>

#include <algorithm>
#include <array>
#include <cmath>
#include <cstring>
#include <numeric>

#include "base/slot.h"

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

std::vector<Request> requests_of(const WorkloadOptions& options) {
  if (!options.requests.empty()) return options.requests;
  const auto text = [](Operation operation) { return std::string(kRequests.at(static_cast<size_t>(operation))); };
  if (options.operation != Operation::kMixed) return {{text(options.operation)}};
  return {{text(Operation::kGet), options.get_percent}, {text(Operation::kSet), 100 - options.get_percent}};
}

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

std::vector<std::vector<std::string_view>> split_commands(std::string_view text) {
  std::vector<std::vector<std::string_view>> commands;
  for (const std::string_view command : split(text, ';'))
    if (auto words = split(command, ' '); !words.empty()) commands.push_back(std::move(words));
  return commands;
}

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
    : options_(options), caller_prefix_(std::to_string(seed) + "-"), random_(seed), zipfian_(options.keys) {
  noise_.resize(kNoise + options_.value_bytes);
  for (char& c : noise_) c = static_cast<char>('!' + random_.below(94));
  uint64_t weights = 0;
  for (const Request& request : requests_of(options_)) {
    weights += request.weight;
    templates_.push_back(make_template(request.text));
    templates_.back().weights_end = weights;
  }
}

CommandWriter::Template CommandWriter::make_template(std::string_view request) const {
  Template made;
  for (const std::vector<std::string_view>& words : split_commands(request)) {
    made.text += "*" + std::to_string(words.size()) + "\r\n";
    for (const std::string_view word : words) append_word(word, made);
    ++made.shape.replies;
    made.shape.has_exec |= strcasecmp(std::string(words.back()).c_str(), "EXEC") == 0;
  }
  return made;
}

void CommandWriter::append_word(std::string_view word, Template& made) const {
  const auto append_field = [&](Field field, const std::string& prefix, size_t bytes) {
    append_bulk(made.text, prefix + std::string(bytes, '0'));
    made.fields.emplace_back(field, made.text.size() - 2 - bytes);
  };
  const std::string start(word.substr(0, word.rfind('<')));
  if (word == "<value>") {
    append_field(Field::kValue, "", options_.value_bytes);
  } else if (word == "<serial>") {
    append_field(Field::kSerial, "", kSerialDigits);
  } else if (word.ends_with("<key>")) {
    append_field(Field::kKey, start + options_.key_prefix, kKeyDigits);
  } else if (word.ends_with("<caller>")) {
    append_field(Field::kCaller, start + caller_prefix_, kKeyDigits);
  } else {
    append_bulk(made.text, std::string(word));
  }
}

void CommandWriter::fill_value(char* at) {
  const size_t random_bytes = options_.value_bytes * (100 - options_.compressible_percent) / 100;
  std::memcpy(at, noise_.data() + random_.below(kNoise), random_bytes);  // the template's zeros fill the rest
}

uint64_t CommandWriter::next_key(uint64_t index) {
  if (options_.sequential) return options_.order ? (*options_.order)[index % options_.keys] : index % options_.keys;
  return options_.zipfian ? zipfian_.draw(random_) : random_.below(options_.keys);
}

const CommandWriter::Template& CommandWriter::next_template(uint64_t in_connection) {
  if (templates_.size() == 1) return templates_.front();
  const uint64_t weights = templates_.back().weights_end;
  const uint64_t point = options_.rotate ? in_connection % weights : random_.below(weights);
  return *std::find_if(templates_.begin(), templates_.end(),
                       [&](const Template& candidate) { return point < candidate.weights_end; });
}

CommandWriter::Shape CommandWriter::append(const Position& position, std::string& out) {
  const Template& request = next_template(position.in_connection);
  const size_t start = out.size();
  out += request.text;
  for (const auto& [field, offset] : request.fields) {
    char* const at = out.data() + start + offset;
    switch (field) {
      case Field::kKey:
        write_decimal(at, kKeyDigits, next_key(position.in_run));
        break;
      case Field::kValue:
        fill_value(at);
        break;
      case Field::kCaller:
        write_decimal(at, kKeyDigits, position.caller);
        break;
      case Field::kSerial:
        write_decimal(at, kSerialDigits, options_.first_serial + position.in_run);
        break;
    }
  }
  return request.shape;
}

std::vector<uint32_t> keys_by_slot(std::string_view key_prefix, uint32_t keys) {
  std::string name = std::string(key_prefix).append(kKeyDigits, '0');
  const auto slot = [&](uint32_t number) {
    write_decimal(name.data() + key_prefix.size(), kKeyDigits, number);
    return slot_of(name);
  };
  std::vector<uint32_t> starts(kSlots);
  for (uint32_t number = 0; number < keys; ++number) ++starts[slot(number)];
  std::exclusive_scan(starts.begin(), starts.end(), starts.begin(), uint32_t{0});
  std::vector<uint32_t> order(keys);
  for (uint32_t number = 0; number < keys; ++number) order[starts[slot(number)]++] = number;
  return order;
}

}  // namespace capstan::bench
