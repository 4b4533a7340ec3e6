// Fetches the temporary credentials of an AWS role. An outage throws TemporaryError. No error contains a secret.
#pragma once

#include "tools/backup/s3_credentials.h"

namespace capstan::backup {

S3Credentials fetch_web_identity_role(const std::string& token_file, const std::string& region);
S3Credentials fetch_container_role(const std::string& url);

std::string default_sts_url(const std::string& region);
// The rule of the AWS SDKs: plain HTTP may reach only loopback and the agents of ECS and EKS.
bool is_allowed_container_url(const std::string& url);

}  // namespace capstan::backup
