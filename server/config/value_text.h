// Values of directives as text.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace capstan {

// Bytes, with an optional unit in any case: b; k, m, g (powers of 1000); kb, mb, gb (powers of 1024). No sign.
std::optional<uint64_t> parse_memory(std::string_view text);

// In double quotes. The control characters in `by_letter` are escaped as in C, other unprintable bytes as \xHH.
void append_quoted(std::string& text, std::string_view word, std::string_view by_letter);
// The word as a file or an inline command would hold it: bare where that is possible, else in double quotes.
std::string quote_word(std::string_view word);
std::string join_words(std::span<const std::string_view> words);

// Splits a line into words as inline commands are split. nullopt: a quote is not closed, or text follows one.
std::optional<std::vector<std::string>> split_words(std::string_view line);

// In a list of rules by key pattern, a quoted ";" at the start of a rule and before a level or policy is a pattern.
// Replaces it with the equivalent "[;]". Words that point into `line` count as unquoted.
void escape_semicolon_patterns(std::span<std::string_view> words, std::string_view line = {});
// As split_words(), for such a list. It begins at the word with the index `first`.
std::optional<std::vector<std::string>> split_pattern_rules(std::string_view line, size_t first = 0);

std::vector<std::string_view> views_of(std::span<const std::string> words);

}  // namespace capstan
