// The size of a task's commands, for the limit on one request. Pure.
#pragma once

#include "formats/protocol/request_cost.h"
#include "server/execution/task.h"

namespace capstan {

inline RequestSize request_size(const Task& task) {
  RequestSize size{.commands = 0};
  task.for_each_command([&size](const CommandSpec&, Database, std::span<const std::string_view> words) {
    for (const std::string_view word : words) size.bytes += word.size();
    size.arguments += words.size();
    ++size.commands;
  });
  return size;
}

}  // namespace capstan
