#include "lmdb-store/keyspace/flusher.h"

#include <utility>

#include "base/check.h"
#include "base/prefetch.h"

namespace capstan::lmdb_store {

namespace {

// The key rows come first, then the element rows.
TableRow*& row_in_bucket(DirtySet::Bucket& bucket, size_t index) {
  return index < bucket.keys.size() ? bucket.keys[index] : bucket.elements[index - bucket.keys.size()];
}

}  // namespace

Flusher::~Flusher() {
  CHECK(!job_ || job_->done(), "a keyspace was closed while its flush ran");
  while (job_) finish();
}

std::shared_ptr<FlushJob> Flusher::begin(Position position, uint64_t bytes) {
  CHECK(!job_);
  if (bytes == kWhole) restart_round();
  if (next_bucket_ == 0) {
    round_state_ = meta_.round_state(position);
    round_rows_ = rows_.dirty().size();
    round_taken_ = 0;
  }
  job_ = std::make_shared<FlushJob>(rows_.store(), rows_.row_keys(), batch_pages_);
  rows_.begin_flush(*job_);
  take_buckets(*job_, bytes);
  collections_.begin_flush(*job_);
  job_->state = meta_.job_state(round_state_);
  job_->last = next_bucket_ == DirtySet::kBuckets;
  finished_bucket_ = finished_row_ = 0;
  return job_;
}

void Flusher::take_buckets(FlushJob& job, uint64_t bytes) {
  DirtySet& dirty = rows_.dirty();
  uint64_t page_bytes = 0;  // CollectionCache::begin_flush() adds them to the job
  job.first_bucket = next_bucket_;
  for (; next_bucket_ < DirtySet::kBuckets && job.bytes + page_bytes < bytes; ++next_bucket_) {
    if (dirty.empty()) {
      next_bucket_ = DirtySet::kBuckets;
      return;
    }
    job.buckets.push_back(dirty.take(next_bucket_));
    round_taken_ += job.buckets.back().size();
    job.bytes += job.buckets.back().bytes;
    if (bytes != kWhole) page_bytes += collections_.dirty_bytes_in(next_bucket_);
  }
}

double Flusher::progress() const {
  if (next_bucket_ == 0) return 0;
  return round_taken_ >= round_rows_ ? 1 : static_cast<double>(round_taken_) / static_cast<double>(round_rows_);
}

bool Flusher::finish() {
  CHECK(job_ && job_->done());
  if (finish_rows() || collections_.finish_flush(*job_)) return true;
  const bool failed = !job_->result().ok();
  if (failed || job_->last) restart_round();
  if (!failed && job_->last) expiry_.rewind();
  rows_.end_flush();
  meta_.note_flushed(*job_);
  job_.reset();
  return false;
}

// Works in slices, because marking millions of rows would stall the worker for tens of milliseconds.
bool Flusher::finish_rows() {
  constexpr size_t kSliceRows = 20'000;
  constexpr size_t kPrefetchDistance = 8;
  const bool failed = !job_->result().ok();
  for (size_t left = kSliceRows; finished_bucket_ < job_->buckets.size(); ++finished_bucket_, finished_row_ = 0) {
    DirtySet::Bucket& bucket = job_->buckets[finished_bucket_];
    for (; finished_row_ < bucket.size(); ++finished_row_) {
      if (left-- == 0) return true;
      const size_t ahead = finished_row_ + kPrefetchDistance;
      if (ahead < bucket.keys.size()) prefetch_line(bucket.keys[ahead]);
      TableRow* const row = std::exchange(row_in_bucket(bucket, finished_row_), nullptr);
      if (rows_.finish_row(row, failed)) expiry_.note_flushed(*row);
    }
  }
  return false;
}

const FlushJob* Flusher::running_job() {
  if (!job_ || !job_->done()) return job_.get();
  while (job_ && !job_->result()) finish();
  return nullptr;
}

void Flusher::note_store_replaced() {
  rows_.note_store_replaced();
  restart_round();
}

void Flusher::forget_job_rows() {
  for (size_t index = finished_bucket_; job_ && index < job_->buckets.size(); ++index) {
    DirtySet::Bucket& bucket = job_->buckets[index];
    for (size_t i = index == finished_bucket_ ? finished_row_ : 0; i < bucket.size(); ++i) {
      TableRow* const row = row_in_bucket(bucket, i);
      if (!row->has(TableRow::kReplaced)) rows_.forget(row);
    }
  }
}

}  // namespace capstan::lmdb_store
