#include "lmdb-store/collections/page.h"

#include <algorithm>
#include <new>

#include "base/check.h"
#include "base/prefetch.h"
#include "lmdb-store/collections/inner_page.h"
#include "lmdb-store/rows/row.h"

namespace capstan::lmdb_store {

namespace {

enum LeafBit : uint8_t { kAlone = 1, kPlacesOnly = 2, kAllLeafBits = 3 };

constexpr size_t kFrontBytes = 512;  // the header and most slots, which the descent prefetches
constexpr size_t kCacheLineBytes = 64;

// Allocations of leaves that may grow, headers included; jemalloc's size classes.
constexpr size_t kAllocations[] = {256, 512, 1024, 2048, 3072, 4096};

Error damaged(std::string_view what) {
  return {ErrorCode::kCorrupt, std::string("a page of a collection is damaged: ").append(what)};
}

// An element of the form kPlaces: bytes of its id and the id.
size_t checked_place(std::string_view bytes) {
  Decoder in(bytes);
  const std::string_view id = in.bytes();
  const size_t size = bytes.size() - in.remaining();
  return in.ok() && size == varint_bytes(id.size()) + id.size() ? size : 0;
}

std::string_view stored_id(const char* at) {
  const uint64_t size = load_varint(at);
  return {at, size};
}

// The first in [0, count) of which `before` is false. Without branches that depend on what is compared: a processor
// guesses half of those wrong.
template <typename Before>
size_t first_not(size_t count, Before before) {
  size_t first = 0;
  for (size_t left = count; left > 0;) {
    const size_t half = (left + 1) / 2;
    first += half & -static_cast<size_t>(before(first + half - 1));
    left -= half;
  }
  return first;
}

}  // namespace

// ---- either kind ---------------------------------------------------------------------------------------------------

void Page::free(Page* page) {
  if (page->level != 0) {
    delete static_cast<InnerPage*>(page);
  } else {
    ::operator delete(static_cast<LeafPage*>(page));
  }
}

Page* Page::copy(const Page& page) {
  Page* copied = nullptr;
  if (page.level != 0) {
    copied = new InnerPage(static_cast<const InnerPage&>(page));
  } else {
    copied = static_cast<const LeafPage&>(page).slice(0, page.count, 0);
  }
  copied->flags = static_cast<uint8_t>(page.flags & kUsed);
  return copied;
}

void Page::encode(std::string& out) const {
  if (level != 0) return static_cast<const InnerPage*>(this)->encode(out);
  static_cast<const LeafPage*>(this)->encode(out);
}

size_t Page::allocated_bytes() const {
  if (level != 0) return static_cast<const InnerPage*>(this)->allocated_bytes();
  return static_cast<const LeafPage*>(this)->allocated_bytes();
}

// ---- leaves --------------------------------------------------------------------------------------------------------

LeafPage::LeafPage(LeafForm form, const ElementBase& base, size_t capacity, bool alone)
    : capacity_(static_cast<uint32_t>(capacity)),
      begin_(capacity_),
      form_(form),
      alone_(alone),
      base_log_(base.dot.log),
      base_number_(base.dot.number),
      base_hlc_(base.hlc) {}

LeafPage* LeafPage::make(LeafForm form, const ElementBase& base, size_t bytes, bool alone) {
  static_assert(sizeof(LeafPage) + kMaxRoom <= std::end(kAllocations)[-1]);
  size_t capacity = bytes;
  if (!alone) {
    CHECK(kHeadBytes + bytes <= kMaxBytes, "a leaf is too large");
    const size_t allocated =
        *std::lower_bound(std::begin(kAllocations), std::end(kAllocations), sizeof(LeafPage) + bytes);
    capacity = std::min(allocated - sizeof(LeafPage), kMaxRoom);
  }
  CHECK(capacity <= UINT32_MAX);
  return new (::operator new(sizeof(LeafPage) + capacity)) LeafPage(form, base, capacity, alone);
}

LeafPage* LeafPage::make_for(LeafForm form, const ElementView& first, size_t room) {
  const bool versioned = form == LeafForm::kElements && !first.general;
  const ElementBase base = versioned ? ElementBase{first.dot, first.hlc} : ElementBase{};
  const size_t bytes = kSlotBytes + stored_bytes(form, first, base);
  return stands_alone(first) ? make(form, base, bytes, true) : make(form, base, std::max(bytes, room));
}

size_t LeafPage::allocated_bytes() const { return TableRow::size_class(sizeof(LeafPage) + capacity_); }

std::string_view LeafPage::id_at(size_t slot) const {
  return form_ == LeafForm::kElements ? element_id(element_at(slot)) : stored_id(element_at(slot));
}

size_t LeafPage::first_of(uint64_t word) const {
  // Lists are changed at their ends.
  if (count == 0 || word <= word_at(0)) return 0;
  if (word > word_at(count - size_t{1})) return count;
  // A search of slots that are in no cache would wait for one line after the other; so it waits for all of them at
  // once.
  for (size_t at = kFrontBytes - kCacheLineBytes; at < slots_bytes(); at += kCacheLineBytes) prefetch_line(body() + at);
  return first_not(count, [&](size_t i) { return word_at(i) < word; });
}

void LeafPage::prefetch_front(const Page* leaf) {
  if (leaf == nullptr) return;
  const char* const front = reinterpret_cast<const char*>(leaf);
  for (size_t at = 0; at < kFrontBytes; at += kCacheLineBytes) prefetch_line(front + at);
}

void LeafPage::prefetch_elements() const {
  for (size_t at = begin_; at < capacity_ && at < kMaxBytes; at += kCacheLineBytes) prefetch_line(body() + at);
}

void LeafPage::prefetch_element(const Place& place) const {
  const size_t slot = first_of(place.word);
  if (slot == count) return;
  prefetch_line(element_at(slot));
  prefetch_line(element_at(slot) + kCacheLineBytes);
}

[[gnu::noinline]] LeafPage::Found LeafPage::find(const Place& place) const {
  size_t slot = first_of(place.word);
  // Rarely there are several of one word.
  while (slot < count && word_at(slot) == place.word) {
    const std::string_view id = id_at(slot);
    if (id == place.id) return {slot, true};
    if (id > place.id) break;
    ++slot;
    if (slot == count || word_at(slot) != place.word) break;
    const size_t same = first_not(count - slot, [&](size_t i) { return word_at(slot + i) == place.word; });
    // Equal scores or deadlines: the search would wait for one element after the other.
    for (size_t i = 0; i < same; ++i) prefetch_line(element_at(slot + i));
    slot += first_not(same, [&](size_t i) { return id_at(slot + i) < place.id; });
  }
  return {slot, false};
}

std::strong_ordering LeafPage::compare(size_t slot, const Place& place) const {
  const uint64_t word = word_at(slot);
  return word != place.word ? word <=> place.word : id_at(slot) <=> place.id;
}

LeafPage::Found LeafPage::find_near(size_t slot, const Place& place) const {
  slot = std::min(slot, count - size_t{1});
  const std::strong_ordering order = compare(slot, place);
  if (std::is_eq(order)) return {slot, true};
  if (std::is_lt(order)) {
    if (++slot == count) return {slot, false};
    if (const std::strong_ordering next = compare(slot, place); std::is_gteq(next)) return {slot, std::is_eq(next)};
  } else if (slot == 0 || std::is_lt(compare(slot - 1, place))) {
    return {slot, false};
  }
  return find(place);
}

Place LeafPage::place(size_t slot) const { return {word_at(slot), id_at(slot)}; }

ElementView LeafPage::element(size_t slot) const {
  ElementView element;
  read(slot, element);
  return element;
}

void LeafPage::read(size_t slot, ElementView& out) const {
  if (form_ == LeafForm::kElements) return read_element(element_at(slot), word_at(slot), base(), out);
  out.place.word = word_at(slot);
  out.place.id = stored_id(element_at(slot));
}

size_t LeafPage::stored_bytes(LeafForm form, const ElementView& element, const ElementBase& base) {
  if (form == LeafForm::kElements) return lmdb_store::element_bytes(element, base);
  return varint_bytes(element.place.id.size()) + element.place.id.size();
}

[[gnu::always_inline]] inline size_t LeafPage::stored_bytes(size_t slot) const {
  const char* const at = element_at(slot);
  if (form_ == LeafForm::kElements) return lmdb_store::element_bytes(at);
  const std::string_view id = stored_id(at);
  return static_cast<size_t>(id.data() - at) + id.size();
}

// For an element of so many bytes, which go to begin_.
void LeafPage::open_slot(size_t slot, uint64_t word, size_t bytes) {
  CHECK(slot <= count && count < UINT16_MAX && kSlotBytes + bytes <= room(), "a leaf has no room");
  begin_ -= static_cast<uint32_t>(bytes);
  element_bytes_ += static_cast<uint32_t>(bytes);
  char* const at = body() + slot * kSlotBytes;
  std::memmove(at + kSlotBytes, at, (count - slot) * kSlotBytes);
  store_le(at, word);
  store_le(at + sizeof word, static_cast<uint16_t>(begin_));
  ++count;
}

namespace {
void write_stored(char* to, size_t bytes, LeafForm form, const ElementView& element, const ElementBase& base) {
  if (form == LeafForm::kElements) {
    write_element(to, bytes, element, base);
  } else {
    const std::string_view id = element.place.id;
    std::copy(id.begin(), id.end(), store_varint(to, id.size()));
  }
}
}  // namespace

void LeafPage::insert(size_t slot, const ElementView& element, size_t bytes) {
  CHECK(alone_ == stands_alone(element) && (!alone_ || count == 0));
  open_slot(slot, element.place.word, bytes - kSlotBytes);
  write_stored(body() + begin_, bytes - kSlotBytes, form_, element, base());
}

bool LeafPage::replace(size_t slot, const ElementView& element) {
  const size_t bytes = stored_bytes(form_, element, base());
  const size_t before = stored_bytes(slot);
  // An allocation of just one element's size is not kept for a smaller one.
  if (alone_ ? bytes != before : bytes > before) return false;
  if (alone_ != stands_alone(element)) return false;
  write_stored(body() + load_le<uint16_t>(slot_at(slot) + sizeof(uint64_t)), bytes, form_, element, base());
  element_bytes_ -= static_cast<uint32_t>(before - bytes);
  return true;
}

void LeafPage::erase(size_t slot) {
  CHECK(slot < count);
  element_bytes_ -= static_cast<uint32_t>(stored_bytes(slot));
  char* const at = body() + slot * kSlotBytes;
  std::memmove(at, at + kSlotBytes, (count - slot - 1) * kSlotBytes);
  --count;
  if (count == 0) begin_ = capacity_;
}

[[gnu::flatten]] void LeafPage::append(const LeafPage& from, size_t begin, size_t end) {
  if (from.base_log_ != base_log_ || from.base_number_ != base_number_ || from.base_hlc_ != base_hlc_) {
    for (size_t slot = begin; slot < end; ++slot) insert(count, from.element(slot));
    return;
  }
  const size_t slots_end = slots_bytes() + (end - begin) * kSlotBytes;
  size_t offset = begin_;
  char* to = body() + slots_bytes();
  for (size_t slot = begin; slot < end; ++slot, to += kSlotBytes) {
    const size_t bytes = from.stored_bytes(slot);
    CHECK(slots_end + bytes <= offset, "a leaf has no room");
    offset -= bytes;
    std::memcpy(body() + offset, from.element_at(slot), bytes);
    store_le(to, from.word_at(slot));
    store_le(to + sizeof(uint64_t), static_cast<uint16_t>(offset));
  }
  element_bytes_ += static_cast<uint32_t>(begin_ - offset);
  begin_ = static_cast<uint32_t>(offset);
  count = static_cast<uint16_t>(count + end - begin);
}

[[gnu::noinline]] LeafPage* LeafPage::slice(size_t begin, size_t end, size_t room) const {
  size_t bytes = room + (end - begin) * kSlotBytes;
  if (end - begin == count) {
    bytes += element_bytes_;
  } else {
    for (size_t slot = begin; slot < end; ++slot) bytes += stored_bytes(slot);
  }
  LeafPage* const page = make(form_, base(), bytes, alone_ && begin < end);
  page->append(*this, begin, end);
  return page;
}

LeafPage* LeafPage::join(const LeafPage& left, const LeafPage& right) {
  if (left.alone_ || right.alone_ || left.bytes() + right.bytes() > kMaxJoinedBytes) return nullptr;
  // The base of the right page is another one.
  size_t bytes = 0;
  for (size_t slot = 0; slot < right.count; ++slot) bytes += left.bytes_of(right.element(slot));
  if (left.bytes() + bytes > kMaxJoinedBytes) return nullptr;
  LeafPage* const page = left.slice(0, left.count, bytes);
  page->append(right, 0, right.count);
  return page;
}

size_t LeafPage::middle() const {
  CHECK(count >= 2);
  const size_t half = (slots_bytes() + element_bytes_) / 2;
  size_t slots = 0;
  for (size_t bytes = 0; bytes < half && slots < count; ++slots) bytes += kSlotBytes + stored_bytes(slots);
  return std::clamp<size_t>(slots, 1, count - size_t{1});
}

// The next smaller allocation would do, and leave room enough not to grow again at once.
bool LeafPage::wasteful() const {
  const size_t used = slots_bytes() + element_bytes_;
  const size_t* const own =
      std::lower_bound(std::begin(kAllocations), std::end(kAllocations), sizeof(LeafPage) + capacity_);
  return !alone_ && own != kAllocations && sizeof(LeafPage) + used + used / 8 <= own[-1];
}

// ---- on disk -------------------------------------------------------------------------------------------------------

// In the order of the slots and without gaps, so that equal elements and bases are equal bytes.
void LeafPage::encode(std::string& out) const {
  CHECK(count != 0 && (alone_ || bytes() <= kMaxBytes));
  const size_t begin = out.size();
  Encoder to(out);
  to.u8(0);
  to.u8(static_cast<uint8_t>((alone_ ? kAlone : 0) | (form_ == LeafForm::kPlaces ? kPlacesOnly : 0)));
  to.u16(count);
  to.u16(base_log_);
  to.u64(base_number_);
  to.u64(base_hlc_.value);
  out.resize(begin + bytes());
  char* const page = out.data() + begin;
  size_t offset = kHeadBytes + slots_bytes();
  for (size_t slot = 0; slot < count; ++slot) {
    const size_t size = stored_bytes(slot);
    CHECK(offset + size <= bytes());
    store_le(page + kHeadBytes + slot * kSlotBytes, word_at(slot));
    store_le(page + kHeadBytes + slot * kSlotBytes + sizeof(uint64_t), static_cast<uint16_t>(offset));
    std::memcpy(page + offset, element_at(slot), size);
    offset += size;
  }
  CHECK(offset == bytes());
}

Result<LeafPage*> LeafPage::decode(std::string_view bytes) {
  Decoder in(bytes);
  const uint8_t level = in.u8();
  const uint8_t bits = in.u8();
  const uint16_t count = in.u16();
  ElementBase base;
  base.dot.log = in.u16();
  base.dot.number = in.u64();
  base.hlc = Hlc{in.u64()};
  const bool alone = (bits & kAlone) != 0;
  const LeafForm form = (bits & kPlacesOnly) != 0 ? LeafForm::kPlaces : LeafForm::kElements;
  if (!in.ok() || level != 0 || (bits & ~kAllLeafBits) != 0 || count == 0) return damaged("its head");
  if (alone ? count != 1 : bytes.size() > kMaxBytes) return damaged("its size");
  if (form == LeafForm::kPlaces && (base.dot.log != 0 || base.dot.number != 0 || base.hlc.value != 0)) {
    return damaged("its base");
  }
  if (in.remaining() < count * kSlotBytes) return damaged("its slots");
  LeafPage* const page = make(form, base, in.remaining(), alone);
  page->count = count;
  Result<LeafPage*> decoded = decode_elements(bytes, page);
  if (!decoded) free(page);
  return decoded;
}

Result<LeafPage*> LeafPage::decode_elements(std::string_view bytes, LeafPage* page) {
  const size_t count = page->count;
  const char* const slots = bytes.data() + kHeadBytes;
  size_t offset = kHeadBytes + count * kSlotBytes;
  page->count = 0;
  for (size_t slot = 0; slot < count; ++slot) {
    const auto word = load_le<uint64_t>(slots + slot * kSlotBytes);
    if (load_le<uint16_t>(slots + slot * kSlotBytes + sizeof word) != offset) return damaged("a slot");
    const std::string_view rest = bytes.substr(offset);
    const size_t size = page->form_ == LeafForm::kElements ? checked_element(rest, page->base()) : checked_place(rest);
    if (size == 0) return damaged("an element");
    page->open_slot(slot, word, size);
    std::memcpy(page->body() + page->begin_, rest.data(), size);
    if (stands_alone(page->element(slot)) != page->alone_) return damaged("an element's size");
    if (slot > 0 && page->place(slot - 1) >= page->place(slot)) return damaged("the order of its elements");
    offset += size;
  }
  if (offset != bytes.size()) return damaged("its end");
  return page;
}

}  // namespace capstan::lmdb_store
