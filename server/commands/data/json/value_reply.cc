#include "server/commands/data/json/value_reply.h"

#include "base/text.h"
#include "formats/json/text.h"

namespace capstan::json {
namespace {

void reply_scalar(resp::Writer& reply, const Value& value, Shape shape) {
  if (value.is_null()) return reply.null();
  if (const bool* const flag = value.as<bool>())
    return shape == Shape::kTagged ? reply.simple(*flag ? "true" : "false") : reply.boolean(*flag);
  if (value.is<int64_t>()) return reply.integer(*value.as<int64_t>());
  if (const auto number = value.number()) return reply_double(reply, static_cast<double>(*number));
  reply.bulk(*value.as<std::string>());
}

void reply_container(Request& request, Document& document, Node& node, Shape shape) {
  resp::Writer& reply = request.reply();
  document.prefetch(node);
  const bool is_object = document.type(node) == Type::kObject;
  const size_t count = document.child_count(node);
  if (shape == Shape::kTagged) {
    reply.array(1 + count * (is_object ? 2 : 1));
    reply.simple(is_object ? "{" : "[");
  } else {
    is_object ? reply.map(count) : reply.array(count);
  }
  document.for_each_child(node, [&](Node& child) {
    if (is_object) reply.bulk(child.key);
    reply_value(request, document, child, shape);
  });
}

}  // namespace

std::optional<Shape> shape_option(Request& request, size_t index, std::string_view text_name) {
  const auto args = request.call.args;
  if (index + 1 >= args.size() || !same_word(args[index], "format")) return std::nullopt;
  const std::string_view name = args[index + 1];
  const Shape shape = name == "EXPAND" ? Shape::kExpand : name == "EXPAND1" ? Shape::kExpandScalars : Shape::kText;
  if (shape == Shape::kText && name != "STRING" && name != "STRINGS") return std::nullopt;
  if (shape == Shape::kText && name != text_name) reject("ERR wrong reply format");
  if (!request.is_resp3()) reject("ERR FORMAT argument is not supported on RESP2");
  return shape;
}

void reply_value(Request& request, Document& document, Node& node, Shape shape, const Format& format) {
  request.budget.charge(2);
  const Type type = document.type(node);
  if (shape == Shape::kText || (shape == Shape::kExpandScalars && type >= Type::kString)) {
    Printer printer(kMaxReplyBytes, format);
    print(document, node, printer);
    if (printer.overflowed()) reject(kReplyTooLarge);
    request.reply().bulk(printer.text());
  } else if (is_container(type)) {
    reply_container(request, document, node, shape);
  } else {
    reply_scalar(request.reply(), scalar_of(document, node), shape);
  }
  if (!request.check_reply_size()) reject(kReplyTooLarge);
}

}  // namespace capstan::json
