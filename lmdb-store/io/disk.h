// What all users of a node's disk share: its space and its time. Any thread.
#pragma once

#include "lmdb-store/io/disk_budget.h"
#include "lmdb-store/io/disk_pacer.h"

namespace capstan::lmdb_store {

struct Disk {
  explicit Disk(FileSystem& files) : budget(files) {}

  DiskBudget budget;
  DiskPacer pacer;
};

}  // namespace capstan::lmdb_store
