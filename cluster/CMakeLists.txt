pkg_check_modules(LIBEVENT REQUIRED IMPORTED_TARGET libevent_core)
find_package(OpenSSL REQUIRED)
add_library(capstan-cluster address.cc channel.cc founding.cc handshake.cc link.cc links.cc message_codec.cc nodes.cc
            membership_planner.cc replica_placement.cc ring.cc tls_context.cc version_negotiation.cc)
target_link_libraries(capstan-cluster PUBLIC capstan-consensus capstan-resp capstan-base absl::flat_hash_map
    PkgConfig::LIBEVENT Threads::Threads PRIVATE OpenSSL::SSL OpenSSL::Crypto)
capstan_tests(cluster address_test.cc channel_test.cc founding_test.cc handshake_test.cc link_test.cc links_test.cc
              message_codec_test.cc nodes_test.cc replica_placement_test.cc ring_test.cc tls_context_test.cc
              membership_planner_test.cc version_negotiation_test.cc)
