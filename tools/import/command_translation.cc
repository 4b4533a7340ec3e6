#include "tools/import/command_translation.h"

#include <algorithm>

#include "base/clock.h"
#include "base/number_text.h"
#include "base/text.h"

namespace capstan::tools {
namespace {

constexpr std::string_view kMissingOption = "missing option";

// Before version 7, Redis replicates expiry times in the form that the client used.
struct ExpiryForm {
  std::string_view command;
  std::string_view option;
  std::string_view set_command;
  int64_t unit_ms;
  bool relative;

  int64_t unix_ms(std::string_view amount) const {
    const std::optional<int64_t> number = parse_integer(amount);
    if (!number) throw std::runtime_error("the source sent an invalid expiry time");
    const int64_t base_ms = relative ? wall_ms() : 0;
    return base_ms + std::clamp<int64_t>(*number, 0, (INT64_MAX - base_ms) / unit_ms) * unit_ms;
  }
};
constexpr ExpiryForm kExpiryForms[] = {{"pexpireat", "pxat", "", 1, false},
                                       {"expireat", "exat", "", 1000, false},
                                       {"pexpire", "px", "psetex", 1, true},
                                       {"expire", "ex", "setex", 1000, true}};

const ExpiryForm* find_form(std::string_view ExpiryForm::*field, std::string_view word) {
  for (const ExpiryForm& form : kExpiryForms) {
    if (same_word(form.*field, word)) return &form;
  }
  return nullptr;
}

template <typename... Names>
bool is_one_of(std::string_view word, Names... names) {
  return (same_word(word, names) || ...);
}

class Translator {
 public:
  Translator(Command command, ExpiryHold& hold) : words_(std::move(command)), hold_(hold) {}

  Translation run() && {
    const std::string name = lower(words_[0]);
    if (words_.size() >= 2 && is_one_of(name, "delex", "delifeq")) words_ = {"DEL", words_[1]};
    const bool translated = words_.size() >= 3 && (translate_expiry(name) || translate_hash(name) ||
                                                   translate_stream(name) || translate_other(name));
    if (!translated) result_.commands = {std::move(words_)};
    return std::move(result_);
  }

 private:
  // Each of these returns false to pass `words_` on, perhaps changed.
  bool translate_expiry(const std::string& name) {
    if (name == "set") return set_strings(1, 3);
    if (name == "msetex") return set_strings(2, 2 + 2 * count_at(1));
    if (const ExpiryForm* const form = find_form(&ExpiryForm::command, name))
      return emit({"PEXPIREAT", words_[1], held(words_[2], *form)});
    if (const ExpiryForm* const form = find_form(&ExpiryForm::set_command, name))
      return emit({"SET", words_[1], words_.back(), "PXAT", held(words_[2], *form)});
    return is_one_of(name, "restore", "restore-asking") && words_.size() >= 4 && restore();
  }

  bool translate_hash(const std::string& name) {
    if (name == "hsetex") return set_fields();
    if (name == "hgetdel") return fields_index() < words_.size() && emit_with({"HDEL", words_[1]}, fields_index() + 2);
    const ExpiryForm* const form = name.starts_with('h') ? find_form(&ExpiryForm::command, name.substr(1)) : nullptr;
    return form != nullptr && expire_fields(*form);
  }

  bool translate_stream(const std::string& name) {
    return is_one_of(name, "xadd", "xtrim") && trim_stream(name == "xadd");
  }

  bool translate_other(const std::string& name) {
    if (name == "smove" && words_.size() == 4)  // the sets may lie in different shards
      return emit({"SADD", words_[2], words_[3]}) && emit({"SREM", words_[1], words_[3]});
    if (name == "setnx" || name == "msetnx") words_[0] = "MSET";
    if (name == "renamenx") words_[0] = "RENAME";
    if (name == "copy") words_.emplace_back("REPLACE");
    if (stores_unspecified_result(name)) result_.copy_reason = kResultMayDiffer;
    return false;
  }

  // Servers break ties and round in different ways. A key that is named like an option only causes a needless copy.
  bool stores_unspecified_result(const std::string& name) {
    const auto has = [this](auto... options) {
      return std::any_of(at(2), words_.end(), [&](const std::string& word) { return is_one_of(word, options...); });
    };
    if (name == "sort") return has("by") && has("alpha");
    if (name == "zunionstore" || name == "zinterstore") return count_at(2) > 2;
    if (name == "zrangestore") return has("bylex");
    return name == "geosearchstore" || name.starts_with("georadius");
  }

  // The pairs of keys and values lie between `first` and `end`, and the options follow.
  bool set_strings(size_t first, size_t end) {
    if (end <= first || end > words_.size()) return false;
    Command options;
    for (size_t i = end; i < words_.size(); ++i) {
      const bool has_value = i + 1 < words_.size();
      if (const ExpiryForm* const form = find_form(&ExpiryForm::option, words_[i]); form != nullptr && has_value) {
        options = {"PXAT", held(words_[++i], *form)};
      } else if (is_one_of(words_[i], "ifeq", "ifne", "ifdeq", "ifdne")) {
        ++i;
      } else if (!is_one_of(words_[i], "nx", "xx", "get")) {
        options.push_back(words_[i]);
      }
    }
    for (size_t i = first; i < end; i += 2) {
      Command& set = result_.commands.emplace_back(1, "SET");
      set.insert(set.end(), std::make_move_iterator(at(i)), std::make_move_iterator(at(i + 2)));
      set.insert(set.end(), options.begin(), options.end());
    }
    return true;
  }

  // The options of a command on hash fields, which may stand before and after the list FIELDS. Each field takes
  // `width` words. nullopt: there is no such list.
  std::optional<Command> options_around_fields(size_t first, size_t width) {
    const size_t fields = fields_index();
    const size_t end = fields + 2 + width * count_at(fields + 1);
    if (fields < first || end == fields + 2 || end > words_.size()) return std::nullopt;
    Command options(at(first), at(fields));
    options.insert(options.end(), at(end), words_.end());
    words_.resize(end);
    return options;
  }

  bool set_fields() {
    const std::optional<Command> options = options_around_fields(2, 2);
    if (!options) return false;
    Command head = {"HSETEX", words_[1]};
    for (auto word = options->begin(); word != options->end(); ++word) {
      if (const ExpiryForm* const form = find_form(&ExpiryForm::option, *word); form && word + 1 != options->end()) {
        ++word;
        head.insert(head.end(), {"PXAT", held_field(*word, *form)});
      } else if (!is_one_of(*word, "fnx", "fxx", "nx", "xx")) {
        head.push_back(*word);
      }
    }
    if (head.size() > 2) return emit_with(std::move(head), fields_index());
    return emit_with({"HSET", words_[1]}, fields_index() + 2);
  }

  // Valkey also names the fields that failed the condition, so the target has to evaluate it again.
  bool expire_fields(const ExpiryForm& form) {
    const std::optional<Command> conditions = options_around_fields(3, 1);
    if (!conditions) return false;
    Command head = {"HPEXPIREAT", words_[1], held_field(words_[2], form)};
    if (count_at(fields_index() + 1) > 1) head.insert(head.end(), conditions->begin(), conditions->end());
    const auto compares = [](const std::string& word) { return is_one_of(word, "gt", "lt"); };
    if (!hold_.keeps_field_order() && std::any_of(head.begin() + 3, head.end(), compares))
      result_.copy_reason = kHeldFieldTtls;
    return emit_with(std::move(head), fields_index());
  }

  // The deadlines of fields within a payload cannot be held.
  bool restore() {
    const bool absolute = std::any_of(at(4), words_.end(), [](const auto& word) { return same_word(word, "absttl"); });
    const std::string time = words_[2] == "0" ? "0" : held(words_[2], {.unit_ms = 1, .relative = !absolute});
    const rdb::Type type{Decoder(words_[3]).u8()};
    if (type >= rdb::Type::kEarlyHashWithTtls && type <= rdb::Type::kHashListpackWithTtls)
      result_.copy_reason = kHeldFieldTtls;
    return emit({"RESTORE", words_[1], time, words_[3], "REPLACE", "ABSTTL"});
  }

  // The source has made an approximate threshold exact, but leaves LIMIT, which only `~` may have.
  bool trim_stream(bool adds) {
    Command head = {words_[0], words_[1]};
    bool skips_pending = false;
    bool limits_length = false;
    bool is_idempotent = false;
    size_t i = 2;
    for (size_t count = 1; i < words_.size(); i += std::exchange(count, 1)) {
      bool passes = true;
      if (is_one_of(words_[i], "maxlen", "minid") && i + 2 < words_.size() + (adds ? 0 : 1)) {
        count = i + 2 < words_.size() && is_one_of(words_[i + 1], "=", "~") ? 3 : 2;
        if (words_[i + 1] == "~") result_.copy_reason = kMissingOption;
        limits_length = same_word(words_[i], "maxlen");
      } else if (is_one_of(words_[i], "idmp", "idmpauto")) {
        count = same_word(words_[i], "idmp") ? 3 : 2;
        is_idempotent = true;
      } else if (is_one_of(words_[i], "delref", "acked")) {
        skips_pending |= same_word(words_[i], "acked");
      } else if (is_one_of(words_[i], "limit", "keepref", "nomkstream")) {
        count = same_word(words_[i], "limit") ? 2 : 1;
        passes = false;
      } else {
        break;
      }
      if (passes) head.insert(head.end(), at(i), at(i + count));
    }
    if (limits_length && skips_pending) result_.copy_reason = kResultMayDiffer;  // Redis may stop at a block's end
    // Redis also sends a duplicate, with `*` for its ID. A marked target neither adds an entry for it nor trims.
    if (is_idempotent && i < words_.size() && words_[i] == "*") result_.copy_reason = {};
    return emit_with(std::move(head), i);
  }

  std::string held(std::string_view amount, const ExpiryForm& form) {
    return std::to_string(hold_.hold_key(form.unix_ms(amount)));
  }

  std::string held_field(std::string_view amount, const ExpiryForm& form) {
    return std::to_string(hold_.hold_field(form.unix_ms(amount)));
  }

  Command::iterator at(size_t index) { return words_.begin() + static_cast<ptrdiff_t>(std::min(index, words_.size())); }

  // 0 if the word is no count of the words that follow.
  size_t count_at(size_t index) const {
    const int64_t count = index < words_.size() ? parse_integer(words_[index]).value_or(0) : 0;
    return count > 0 && std::cmp_less(count, words_.size()) ? static_cast<size_t>(count) : 0;
  }

  size_t fields_index() const {
    size_t index = 2;
    while (index < words_.size() && !same_word(words_[index], "fields")) ++index;
    return index;
  }

  bool emit(Command command) {
    result_.commands.push_back(std::move(command));
    return true;
  }

  // Appends the words from `first` on.
  bool emit_with(Command head, size_t first) {
    head.insert(head.end(), std::make_move_iterator(at(first)), std::make_move_iterator(words_.end()));
    return emit(std::move(head));
  }

  Command words_;
  ExpiryHold& hold_;
  Translation result_;
};

}  // namespace

Translation translate(Command command, ExpiryHold& hold) { return Translator(std::move(command), hold).run(); }

}  // namespace capstan::tools
