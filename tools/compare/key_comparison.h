// Compares one key on two servers, page by page. It does no I/O: it queues commands and pauses until their replies are
// there, so that many keys can share a round trip.
#pragma once

#include <array>

#include "formats/rdb/steps.h"
#include "tools/compare/compared_server.h"
#include "tools/compare/difference.h"
#include "tools/compare/running_tools.h"

namespace capstan::tools::compare {

struct Rules {
  int64_t ttl_tolerance_ms = 0;
  bool strict = false;  // includes the state of consumer groups that Redis does not replicate
  std::array<bool, 2> has_field_ttls{};
  std::array<bool, 2> prints_exact_floats{};
  bool is_export_target = false;  // an export has postponed the other server's TTLs
  bool same_filter_layout = false;
  RunningTools* tools = nullptr;
};

// kPresence only checks that the key exists here.
enum class Depth : uint8_t { kPresence, kContent };

class KeyComparison {
 public:
  struct Exchange {
    std::string requests;
    std::vector<Digest> digests;  // one per request
    std::vector<Reply> replies;
  };

  // Queues the first commands. The key and the rules must outlive this object.
  KeyComparison(std::string_view key, const Rules& rules, Depth depth);
  KeyComparison(const KeyComparison&) = delete;

  Exchange& exchange(Side side) { return exchanges_[side]; }
  // Continues once the exchanges have their replies, of that size in total. Returns false when the result is known.
  bool resume(uint64_t reply_bytes);

  std::string_view key() const { return key_; }
  const std::optional<Difference>& difference() const { return difference_; }
  bool has_postponed_ttl() const { return has_postponed_ttl_; }

 private:
  using Command = std::vector<std::string_view>;
  using Steps = rdb::Steps;

  void ask(Side side, const Command& command, Digest digest = Digest::kNone);
  void ask_both(const Command& command, Digest digest = Digest::kNone);
  // An error reply is a difference.
  Reply& reply(Side side, size_t index = 0);
  Reply& last_reply(Side side) { return reply(side, exchanges_[side].replies.size() - 1); }
  // Adapts the page size to the size of the last replies. Returns whether a page of `elements` was full.
  bool turn_page(size_t elements);
  // Whether a server has refused the last page for its size.
  bool is_page_too_large() const;
  // Returns true if the page should be asked for again, with one element.
  bool shrink_page();
  void expect_same_deadline(std::string_view kind, std::string_view at, std::array<int64_t, 2> times);

  Steps check_presence();
  Steps compare_key();
  Steps compare_each_field();
  Steps compare_value(const std::string& type);
  Steps compare_string();
  Steps compare_by_rank(bool is_list);
  Steps compare_by_name(bool is_hash);
  void ask_for_elements(const std::vector<Reply>& page, bool is_hash);
  void expect_same_fields(const std::vector<Reply>& page);
  Steps compare_stream();
  Steps compare_group(const std::string& name);
  Steps compare_document();
  Steps compare_filter();

  const std::string_view key_;
  const Rules& rules_;
  std::array<Exchange, 2> exchanges_;
  uint64_t reply_bytes_ = 0;
  size_t page_size_ = 16;
  bool has_postponed_ttl_ = false;
  std::optional<Difference> difference_;
  Steps steps_;  // throws the first Difference
};

}  // namespace capstan::tools::compare
