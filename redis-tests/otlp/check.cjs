// Reads a list of OTLP/HTTP JSON bodies. Each must survive a round trip through the protobuf message, which drops
// unknown members and converts wrong types.
const assert = require("node:assert");
const fs = require("node:fs");
const root = require("@opentelemetry/otlp-transformer/build/src/generated/root");

const Request = root.opentelemetry.proto.collector.trace.v1.ExportTraceServiceRequest;
const ID_DIGITS = { traceId: 32, spanId: 16, parentSpanId: 16 };

// OTLP writes ids in hex, where protobuf's JSON mapping has base64.
function idsToBase64(name, value) {
  if (!(name in ID_DIGITS)) return value;
  assert.match(value, new RegExp(`^[0-9a-f]{${ID_DIGITS[name]}}$`));
  return Buffer.from(value, "hex").toString("base64");
}

for (const body of JSON.parse(fs.readFileSync(0, "utf8"), idsToBase64)) {
  const message = Request.decode(Request.encode(Request.fromObject(body)).finish());
  assert.strictEqual(Request.verify(message), null);
  assert.deepStrictEqual(Request.toObject(message, { longs: String, bytes: String }), body);
}
