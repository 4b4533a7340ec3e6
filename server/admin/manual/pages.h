// The pages of docs/reference that are generated from the code's tables. `./capstan docs` rewrites them, and
// generated_pages_test.cc fails if one is stale.
#pragma once

#include <string>
#include <string_view>

namespace capstan::manual {

std::string compatibility_page();
std::string commands_page();
// `annotated_config` is the text of conf/capstan.conf, which explains each directive.
std::string directives_page(std::string_view annotated_config);
std::string metrics_page();
std::string problems_page();

// The names of all directives, for --print-compatibility. Shell completion reads the first paragraph.
std::string directive_names();

}  // namespace capstan::manual
