// The JSON form of requests, responses and errors, as etcd's gateway has it. Pure functions.
#pragma once

#include <deque>
#include <memory>
#include <string>

#include "server/etcd/api/call.h"

namespace flotilla::etcd {

// The body is a sequence of objects. Unknown fields are ignored, but unknown enum names are not.
StatusOr<std::deque<std::unique_ptr<Message>>> ParseJsonRequests(const Message& prototype,
                                                                 const std::string& body);
std::string ToJson(const Message& message);

unsigned HttpCodeOf(const Status& status);
std::string ErrorToJson(const Status& error);
// The lines of a stream.
std::string ResultLine(const Message& message);
std::string ErrorLine(const Status& error);

}  // namespace flotilla::etcd
