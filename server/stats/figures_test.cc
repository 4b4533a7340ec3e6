#include "server/stats/figures.h"

#include <boost/test/unit_test.hpp>
#include <set>

namespace capstan {
BOOST_AUTO_TEST_SUITE(figures_test)

namespace {

// One figure of each kind.
Figures sample_figures(uint64_t value) {
  Figures figures;
  figures["expired_keys"] = figures["lmdb_flushes"] = figures["hints"] = figures["oldest_in_doubt_seconds"] = value;
  return figures;
}

std::string text_of(FigureName name, uint64_t value) {
  Figures figures;
  figures[name] = value;
  return figures.text(kFigures[name.row()]);
}

}  // namespace

BOOST_AUTO_TEST_CASE(names_are_unique_and_metrics_are_described) {
  std::set<std::string_view> names;
  std::set<std::string_view> metrics;
  for (const Figure& figure : kFigures) {
    BOOST_TEST(names.insert(figure.name).second, figure.name);
    BOOST_TEST(figure.metric.empty() == figure.description.empty(), figure.name);
    if (figure.metric.empty()) continue;
    BOOST_TEST(metrics.insert(figure.metric).second, figure.metric);
    const bool is_counter = figure.kind == Figure::kCounter || figure.kind == Figure::kLifetimeCounter;
    BOOST_TEST(figure.metric.ends_with("_total") == is_counter, figure.metric);
  }
}

BOOST_AUTO_TEST_CASE(figures_combine_by_their_kind) {
  Figures total = sample_figures(3);
  total.add(sample_figures(4));
  BOOST_TEST(total["expired_keys"] == 7U);
  BOOST_TEST(total["lmdb_flushes"] == 7U);
  BOOST_TEST(total["hints"] == 7U);
  BOOST_TEST(total["oldest_in_doubt_seconds"] == 4U);
}

BOOST_AUTO_TEST_CASE(a_deleted_shard_leaves_only_its_counters) {
  Figures worker = sample_figures(1);
  worker.add_counters(sample_figures(4));
  BOOST_TEST(worker["expired_keys"] == 5U);
  BOOST_TEST(worker["lmdb_flushes"] == 5U);
  BOOST_TEST(worker["hints"] == 1U);
  BOOST_TEST(worker["oldest_in_doubt_seconds"] == 1U);
}

BOOST_AUTO_TEST_CASE(a_reset_clears_only_ordinary_counters) {
  Figures figures = sample_figures(3);
  figures.reset();
  BOOST_TEST(figures["expired_keys"] == 0U);
  BOOST_TEST(figures["lmdb_flushes"] == 3U);
  BOOST_TEST(figures["hints"] == 3U);
  BOOST_TEST(figures["oldest_in_doubt_seconds"] == 3U);
}

BOOST_AUTO_TEST_CASE(each_format_has_its_digits) {
  BOOST_TEST(text_of("expired_keys", 12) == "12");
  BOOST_TEST(text_of("pipeline_order_wait_seconds", 1'500'000'600) == "1.500001");
  BOOST_TEST(text_of("oldest_in_doubt_seconds", 2005) == "2.005");
  BOOST_TEST(text_of("archive_lag_seconds", 1999) == "1.9");
  BOOST_TEST(text_of("instantaneous_input_kbps", 1536) == "1.50");
  BOOST_TEST(text_of("lmdb_last_flush_status", 0) == "ok");
  BOOST_TEST(text_of("lmdb_last_flush_status", 1) == "err");
}

BOOST_AUTO_TEST_SUITE_END()
}  // namespace capstan
