#include "server/admin/health/checks.h"
#include "server/admin/health/setup.h"
#include "server/admin/manual/markdown.h"
#include "server/admin/manual/pages.h"

namespace capstan::manual {
namespace {

// Alerts link to the heading.
void write_check(Markdown& page, const health::Check& check) {
  page.heading(3, check.name);
  page.paragraph(check.meaning);
  page.paragraph("**Remedy:** " + escaped(check.remedy));
}

void write_problems(Markdown& page, health::Severity severity) {
  for (const health::Check& check : health::checks()) {
    if (check.severity == severity) write_check(page, check);
  }
}

}  // namespace

std::string problems_page() {
  Markdown page("Problems", "checks.cc and setup.cc in server/admin/health");
  page.paragraph(
      "This page lists everything that `capstan-admin status` can find: [critical problems](#critical-problems), "
      "[warnings](#warnings) and [unsafe set-ups](#unsafe-set-ups). The guide shows how to "
      "[watch for them](docs/guide/monitoring.md), and docs/reference/monitoring.md#health where else they appear. "
      "The thresholds that begin with `health-` are [directives](docs/reference/directives.md).");
  page.paragraph("Where `status` prints another remedy than this page, follow `status`: it knows the node's state.");

  page.heading(2, "Critical problems");
  page.paragraph("A problem with the severity `critical` makes commands fail, or means that a node or data are lost.");
  write_problems(page, health::Severity::kCritical);

  page.heading(2, "Warnings");
  page.paragraph("A problem with the severity `warning` leaves time to act.");
  write_problems(page, health::Severity::kWarning);

  page.heading(2, "Unsafe set-ups");
  page.paragraph(
      "`status` prints these as `Unsafe for production`, and `CAPSTAN HEALTH SETUP` replies with them. They are normal "
      "during development, so they affect neither readiness nor alerts. Only `status --production` fails for them.");
  for (const health::Check& check : health::setup_checks()) write_check(page, check);
  return page.text();
}

}  // namespace capstan::manual
