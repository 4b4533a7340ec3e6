// The subcommands of CLIENT for client-side caching.
#pragma once

#include "server/table/command.h"

namespace capstan {

Outcome client_caching(Call& call);
Outcome client_getredir(Call& call);
Outcome client_tracking(Call& call);
Outcome client_trackinginfo(Call& call);

inline constexpr CommandSpec kClientCaching = {
    .name = "caching",
    .arity = 3,
    .flags = kNoscript | kLoading | kStale,
    .traits = kChoosesCaching,
    .run = client_caching,
    .categories = "connection",
    .group = "connection",
    .since = "6.0.0",
    .complexity = "O(1)",
    .summary = "Says whether the next command's keys are tracked, in the modes OPTIN and OPTOUT",
    .syntax = "YES|NO"};
inline constexpr CommandSpec kClientGetredir = {
    .name = "getredir",
    .arity = 2,
    .flags = kNoscript | kLoading | kStale,
    .run = client_getredir,
    .categories = "connection",
    .group = "connection",
    .since = "6.0.0",
    .complexity = "O(1)",
    .summary = "Replies the ID of the connection that receives this one's invalidations"};
inline constexpr CommandSpec kClientTracking = {
    .name = "tracking",
    .arity = -3,
    .flags = kNoscript | kLoading | kStale | kAfterOthers,
    .traits = kOnSentinelPort,
    .run = client_tracking,
    .categories = "connection",
    .group = "connection",
    .since = "6.0.0",
    .complexity = "O(N log N) for N prefixes",
    .summary = "Turns the invalidation messages for client-side caching on or off",
    .syntax = "(ON|OFF) [REDIRECT <client-id:integer>] [PREFIX <prefix:string>] … [BCAST] [OPTIN] [OPTOUT] [NOLOOP]"};
inline constexpr CommandSpec kClientTrackinginfo = {
    .name = "trackinginfo",
    .arity = 2,
    .flags = kNoscript | kLoading | kStale,
    .run = client_trackinginfo,
    .categories = "connection",
    .group = "connection",
    .since = "6.2.0",
    .complexity = "O(N) for N prefixes",
    .summary = "Replies the connection's tracking mode, redirection and prefixes"};

}  // namespace capstan
