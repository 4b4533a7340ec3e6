#include "server/tools/import/command_translation.h"

#include <algorithm>

#include "base/clock.h"
#include "base/number_text.h"
#include "server/process/text.h"
#include "server/rdb/reader.h"

namespace capstan::tools {
namespace {

// Before version 7, Redis replicates expiry times in the form that the client used.
struct ExpiryForm {
  std::string_view command;
  std::string_view option;
  std::string_view set_command;
  int64_t unit_ms;
  bool relative;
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

  Translation run(const std::function<bool(const std::string&)>& target_has) && {
    const std::string name = lower(words_[0]);
    const bool translated = words_.size() >= 3 && (translate_expiry(name) || translate_known(name) ||
                                                   (!target_has(name) && translate_missing(name)));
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
    if (is_one_of(name, "hexpire", "hpexpire", "hexpireat", "hpexpireat")) return lose(rdb::kFieldTtls);
    if (name == "hsetex") {
      const auto is_expiry = [](const std::string& word) { return find_form(&ExpiryForm::option, word) != nullptr; };
      if (std::any_of(at(2), at(fields_index()), is_expiry)) return set_fields() && lose(rdb::kFieldTtls);
    }
    return is_one_of(name, "restore", "restore-asking") && words_.size() >= 4 && restore();
  }

  bool translate_known(const std::string& name) {
    if (name == "xadd" || name == "xtrim") return trim_stream(name == "xadd");
    if (name == "smove" && words_.size() == 4)  // the sets may lie in different shards
      return emit({"SADD", words_[2], words_[3]}) && emit({"SREM", words_[1], words_[3]});
    if (name == "setnx" || name == "msetnx") words_[0] = "MSET";
    if (name == "renamenx") words_[0] = "RENAME";
    if (name == "copy") words_.emplace_back("REPLACE");
    return false;
  }

  bool translate_missing(const std::string& name) {
    if (name == "hsetex") return set_fields();
    if (name == "hgetdel") return fields_index() < words_.size() && emit_with({"HDEL", words_[1]}, fields_index() + 2);
    if (name == "xdelex") {
      const size_t ids = same_word(words_[2], "keepref") ? 3 : 2;
      return ids + 2 + count_at(ids + 1) == words_.size() && same_word(words_[ids], "ids") &&
             emit_with({"XDEL", words_[1]}, ids + 2);
    }
    if (name == "xidmprecord") return lose(rdb::kIdempotencyRecords);
    return name == "hpersist" || name == "xcfgset";  // they change only what is never imported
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

  bool set_fields() {
    const size_t fields = fields_index();
    return fields + 2 + 2 * count_at(fields + 1) == words_.size() && emit_with({"HSET", words_[1]}, fields + 2);
  }

  bool restore() {
    const bool absolute = std::any_of(at(4), words_.end(), [](const auto& word) { return same_word(word, "absttl"); });
    const std::string time = words_[2] == "0" ? "0" : held(words_[2], {.unit_ms = 1, .relative = !absolute});
    return emit({"RESTORE", words_[1], time, words_[3], "REPLACE", "ABSTTL"});
  }

  // The source has made an approximate threshold exact, but leaves LIMIT, which only `~` may have.
  bool trim_stream(bool adds) {
    Command head = {words_[0], words_[1]};
    bool trims = false;
    bool changes_groups = false;
    size_t i = 2;
    for (; i < words_.size(); ++i) {
      if (is_one_of(words_[i], "maxlen", "minid") && i + 2 < words_.size() + (adds ? 0 : 1)) {
        const size_t count = i + 2 < words_.size() && is_one_of(words_[i + 1], "=", "~") ? 3 : 2;
        result_.needs_copy |= words_[i + 1] == "~";
        head.insert(head.end(), at(i), at(i + count));
        i += count - 1;
        trims = true;
      } else if (is_one_of(words_[i], "idmp", "idmpauto")) {
        i += same_word(words_[i], "idmp") ? 2 : 1;
        lose(rdb::kIdempotencyRecords);
      } else if (is_one_of(words_[i], "delref", "acked")) {
        changes_groups = true;
      } else if (same_word(words_[i], "limit")) {
        ++i;
      } else if (!is_one_of(words_[i], "keepref", "nomkstream")) {
        break;
      }
    }
    result_.needs_copy |= trims && changes_groups;
    return emit_with(std::move(head), i);
  }

  std::string held(std::string_view amount, const ExpiryForm& form) {
    const std::optional<int64_t> number = parse_integer(amount);
    if (!number) throw std::runtime_error("the source sent an invalid expiry time");
    const int64_t base_ms = form.relative ? wall_ms() : 0;
    const int64_t units = std::clamp<int64_t>(*number, 0, (INT64_MAX - base_ms) / form.unit_ms);
    return std::to_string(hold_.hold(base_ms + units * form.unit_ms));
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

  bool lose(std::string_view what) {
    result_.unsupported = what;
    return true;
  }

  Command words_;
  ExpiryHold& hold_;
  Translation result_;
};

}  // namespace

Translation translate(Command command, ExpiryHold& hold, const std::function<bool(const std::string&)>& target_has) {
  return Translator(std::move(command), hold).run(target_has);
}

}  // namespace capstan::tools
