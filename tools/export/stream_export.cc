#include "tools/export/stream_export.h"

#include "formats/streams/stream_layout.h"

namespace capstan::tools {
namespace {

std::string stream_id_text(std::string_view encoded) {
  return std::string(StreamIdText(read_stream_id(encoded)).view());
}

std::string next_number(Decoder& in) { return std::to_string(in.varint()); }

// Encodes each element as an operation "part", which stream_script.cc describes.
class StreamEncoder {
 public:
  StreamEncoder(std::string_view key, const StreamExport& how, Operations& out) : key_(key), how_(how), out_(out) {}

  void add(const backup::ElementImage& element) {
    id_ = element.id;
    exists_ = !element.siblings.empty();
    value_ = exists_ ? element.siblings[0].bytes : "";
    switch (stream_section(id_)) {
      case StreamSection::kRemovedCount:
        return out_.add({"part", "counter", "removed", exists_ ? std::to_string(read_stream_number(value_)) : "0"});
      case StreamSection::kLastId:
        return out_.add({"part", "counter", "last", exists_ ? stream_id_text(value_) : "0-0"});
      case StreamSection::kMaxDeletedId:
        return out_.add({"part", "counter", "deleted", exists_ ? stream_id_text(value_) : "0-0"});
      case StreamSection::kFieldNames:
        return add_names();
      case StreamSection::kGroups:
        return add_group();
      case StreamSection::kConsumers:
        if (!exists_) return out_.add({"part", "no_consumer", number(), name()});
        return out_.add({"part", "consumer", number(), name(), std::to_string(Decoder(value_).varint())});
      case StreamSection::kUndelivered:
        return out_.add({"part", exists_ ? "undelivered" : "no_undelivered", number(), entry_of_group()});
      case StreamSection::kPending:
        return add_pending();
      case StreamSection::kIdempotencyState:
        return add_limits();
      case StreamSection::kRecordsByEntry:
        return add_record();
      case StreamSection::kEntries:
        return add_entry();
      default:
        return;  // an index
    }
  }

 private:
  std::string number() const { return std::to_string(read_stream_number(id_.substr(1))); }
  std::string_view name() const { return id_.substr(StreamKey::kNameOffset); }
  std::string entry_of_group() const {
    return stream_id_text(id_.substr(1 + StreamKey().with(read_stream_number(id_.substr(1))).view().size()));
  }

  // A change has the names of its entries, but the later pieces of a copy do not.
  void add_names() {
    if (!exists_) return;
    names_[read_stream_number(id_.substr(1))] = value_;
    if (!how_.is_incomplete) return;
    Decoder in(value_);
    words_.clear();
    for (uint64_t left = in.varint(); left > 0 && in.ok(); --left) words_.push_back(in.bytes());
    out_.add({"part", "names", number()}, words_);
  }

  void add_group() {
    if (!exists_) return out_.add({"part", "no_group", name()});
    Decoder in(value_);
    out_.add({"part", "group", name(), next_number(in), StreamIdText({in.varint(), in.varint()}).view(),
              std::to_string(static_cast<int64_t>(in.varint() - 1))});
  }

  void add_pending() {
    if (how_.is_kept) return;
    if (!exists_) return out_.add({"part", "no_pending", number(), entry_of_group()});
    Decoder in(value_);
    const uint64_t consumer = in.varint();
    std::string owner = std::to_string(consumer);
    if (consumer == UINT64_MAX) {
      owner = how_.features.released_entries ? "released" : "substitute";
      if (!how_.features.released_entries) how_.unsupported.add("pending entries released by XNACK", key_);
    }
    out_.add({"part", "pending", number(), entry_of_group(), owner, next_number(in), next_number(in)});
  }

  void add_limits() {
    if (!exists_) return;
    if (!how_.features.idempotency) return how_.unsupported.add("idempotency records of XADD IDMP", key_);
    Decoder in(value_);
    out_.add({"part", "limits", next_number(in), next_number(in)});
  }

  // The target forgets records by the same limits.
  void add_record() {
    if (!exists_ || how_.is_kept || !how_.features.idempotency) return;
    const std::string_view id = id_.substr(1, id_.size() - 2);
    Decoder in(id.substr(StreamKey(read_stream_id(id)).view().size()));
    out_.add({"part", "record", in.bytes(), stream_id_text(id), in.rest()});
  }

  void add_entry() {
    constexpr size_t kMostWords = 2 * 3900;  // Lua passes under 8,000 arguments
    if (how_.is_kept) return;
    if (!exists_) return out_.add({"part", "no_entry", stream_id_text(id_)});
    Decoder values(value_);
    const uint8_t list = values.u8();
    Decoder names(list == 0 ? values.bytes() : names_[list]);
    const bool has_names = names.remaining() > 0;
    names.varint();
    words_.clear();
    while (values.ok() && values.remaining() > 0) {
      if (has_names) words_.push_back(names.bytes());
      words_.push_back(values.bytes());
    }
    if (words_.size() > kMostWords) return how_.unsupported.add("stream entries with over 3,900 fields", key_);
    if (has_names) return out_.add({"entry", key_, stream_id_text(id_)}, words_);
    out_.add({"part", "entry", stream_id_text(id_), std::to_string(list)}, words_);
  }

  const std::string_view key_;
  const StreamExport& how_;
  Operations& out_;
  std::map<uint64_t, std::string_view> names_;
  // Of the current element.
  std::string_view id_;
  std::string_view value_;
  bool exists_ = false;
  std::vector<std::string_view> words_;
};

}  // namespace

void export_stream(const KeyDelta& delta, const StreamExport& how, Operations& out) {
  StreamEncoder encoder(delta.key, how, out);
  for (const backup::ElementImage& element : delta.elements) encoder.add(element);
  out.add({"stream", delta.key, how.is_incomplete ? "incomplete" : "complete"});
}

}  // namespace capstan::tools
