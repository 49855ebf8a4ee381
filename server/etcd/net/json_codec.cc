#include "server/etcd/net/json_codec.h"

#include <fmt/format.h>
#include <google/protobuf/descriptor.h>
#include <google/protobuf/util/json_util.h>
#include <microhttpd.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <sstream>

#include "server/etcd/api/errors.h"

namespace flotilla::etcd {
namespace {

using Json = nlohmann::json;
using google::protobuf::Descriptor;
using google::protobuf::FieldDescriptor;

constexpr int kJsonDepthMax = 96;
constexpr std::size_t kJsonRequestsMax = 10'000;
constexpr std::size_t kJsonErrorBytesMax = 300;

Status InvalidJson(std::string_view why) {
  return ErrorOf(
      absl::StatusCode::kInvalidArgument,
      fmt::format("flotilla: invalid JSON request: {}", why.substr(0, kJsonErrorBytesMax)));
}

// The parser of Protocol Buffers would also ignore a misspelled enum name, and so turn a comparison
// into another. `type` is null for a scalar. Returns false if the nesting is too deep.
bool DropUnknownFields(const Descriptor* type, int depth, Json& value) {
  if (!value.is_structured()) return true;
  if (depth == kJsonDepthMax) return false;
  for (auto one = value.begin(); one != value.end();) {
    const Descriptor* inner = type;
    if (value.is_object() && type != nullptr) {
      const FieldDescriptor* field = type->FindFieldByName(one.key());
      if (field == nullptr) field = type->FindFieldByCamelcaseName(one.key());
      if (field == nullptr) {
        one = value.erase(one);
        continue;
      }
      inner = field->message_type();
    }
    if (!DropUnknownFields(inner, depth + 1, *one++)) return false;
  }
  return true;
}

std::string QuotedMessage(const Status& error) {
  return Json(MessageOf(error)).dump(-1, ' ', false, Json::error_handler_t::replace);
}

}  // namespace

StatusOr<std::deque<std::unique_ptr<Message>>> ParseJsonRequests(const Message& prototype,
                                                                 const std::string& body) {
  std::deque<std::unique_ptr<Message>> requests;
  for (std::istringstream text(body); !(text >> std::ws).eof();) {
    Json value;
    try {
      text >> value;
    } catch (const Json::exception& error) {
      const std::string_view what = error.what();
      return InvalidJson(what.substr(what.find(' ') + 1));
    }
    if (!value.is_object()) return InvalidJson("a request must be an object");
    if (requests.size() == kJsonRequestsMax) return InvalidJson("more than 10,000 requests");
    if (!DropUnknownFields(prototype.GetDescriptor(), 0, value))
      return InvalidJson("it is nested too deeply");
    const auto parsed = google::protobuf::util::JsonStringToMessage(
        value.dump(), requests.emplace_back(prototype.New()).get());
    if (!parsed.ok()) return InvalidJson(std::string(parsed.message()));
  }
  return requests;
}

std::string ToJson(const Message& message) {
  google::protobuf::util::JsonPrintOptions options;
  options.preserve_proto_field_names = true;
  std::string text;
  const auto printed = google::protobuf::util::MessageToJsonString(message, &text, options);
  return printed.ok() ? text : ErrorToJson(Error(Reason::kInternal, printed.ToString()));
}

unsigned HttpCodeOf(const Status& status) {
  using enum absl::StatusCode;
  switch (status.code()) {
    case kOk:
      return MHD_HTTP_OK;
    case kInvalidArgument:
    case kOutOfRange:
      return MHD_HTTP_BAD_REQUEST;
    case kUnauthenticated:
      return MHD_HTTP_UNAUTHORIZED;
    case kPermissionDenied:
      return MHD_HTTP_FORBIDDEN;
    case kNotFound:
      return MHD_HTTP_NOT_FOUND;
    case kCancelled:
      return MHD_HTTP_REQUEST_TIMEOUT;
    case kFailedPrecondition:
      return MHD_HTTP_PRECONDITION_FAILED;
    case kResourceExhausted:
      return MHD_HTTP_TOO_MANY_REQUESTS;
    case kUnimplemented:
      return MHD_HTTP_NOT_IMPLEMENTED;
    case kUnavailable:
      return MHD_HTTP_SERVICE_UNAVAILABLE;
    default:
      return MHD_HTTP_INTERNAL_SERVER_ERROR;
  }
}

std::string ErrorToJson(const Status& error) {
  return fmt::format(R"({{"error":{0},"code":{1},"message":{0}}})", QuotedMessage(error),
                     error.raw_code());
}

std::string ResultLine(const Message& message) { return "{\"result\":" + ToJson(message) + "}\n"; }

// It has the fields of both older and newer versions of etcd.
std::string ErrorLine(const Status& error) {
  const unsigned code = HttpCodeOf(error);
  return fmt::format(
             R"({{"error":{{"grpc_code":{0},"http_code":{1},"message":{2},"http_status":"{3}",)"
             R"("code":{0}}}}})",
             error.raw_code(), code, QuotedMessage(error), MHD_get_reason_phrase_for(code)) +
         '\n';
}

}  // namespace flotilla::etcd
