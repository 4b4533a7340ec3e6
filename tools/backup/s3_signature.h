// AWS Signature Version 4. libcurl has its own, but Debian 13's release 8.14.1 signs "%2B" in a query as a space, and
// upload IDs and continuation tokens contain it.
#pragma once

#include <map>
#include <string>
#include <string_view>

#include "tools/backup/s3_credentials.h"

namespace capstan::backup {

using S3Headers = std::map<std::string, std::string>;  // by their names in lower case

// Adds the headers that authenticate a request now, and signs those that are there. The URL must be in SigV4's
// canonical form: percent-encoded, with sorted parameters that each have a "=".
void sign_s3_request(std::string_view method, std::string_view url, std::string_view body,
                     const S3Credentials& credentials, const std::string& region, S3Headers& headers);

std::string sha256_hex(std::string_view bytes);

}  // namespace capstan::backup
