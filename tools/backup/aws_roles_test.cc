// These tests only compare text, and open no connection.
#include "tools/backup/aws_roles.h"

#include <boost/test/unit_test.hpp>

namespace capstan::backup {
namespace {

BOOST_AUTO_TEST_SUITE(aws_roles_test)

BOOST_AUTO_TEST_CASE(sts_is_regional) {
  BOOST_TEST(default_sts_url("eu-west-1") == "https://sts.eu-west-1.amazonaws.com");
  BOOST_TEST(default_sts_url("cn-north-1") == "https://sts.cn-north-1.amazonaws.com.cn");
}

BOOST_AUTO_TEST_CASE(plain_http_reaches_only_loopback_and_the_agents) {
  for (const char* const url : {"https://roles.example/a", "http://localhost", "http://127.0.0.1:80/a?b=c@d",
                                "http://127.255.10.199/", "http://[::1]:8080/", "http://169.254.170.2/v2",
                                "http://169.254.170.23/v1/credentials", "http://[fd00:ec2::23]/v1/credentials"})
    BOOST_TEST(is_allowed_container_url(url), url);
  for (const char* const url : {"", "127.0.0.1", "ftp://127.0.0.1/", "http://roles.example/", "http://192.0.2.1/",
                                "http://169.254.169.254/", "http://169.254.170.230/", "http://127.0.0.256/",
                                "http://127.0.0.1.example/", "http://localhost:80@roles.example/", "http://[::2]/"})
    BOOST_TEST(!is_allowed_container_url(url), url);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace
}  // namespace capstan::backup
