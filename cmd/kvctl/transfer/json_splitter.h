// JsonSplitter: cuts the rows out of JSON arrays, or out of the output of `etcdctl get -w json`.
//
// It holds one row at a time, however the text is divided into lines. It checks only the structure
// around the rows, and leaves them to a parser. Not thread-safe.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "base/status.h"
#include "cmd/kvctl/transfer/text_source.h"

namespace flotilla::kvctl {

class JsonSplitter {
 public:
  // Whether a text that starts like this has one of the two forms.
  static bool Recognizes(std::string_view start);

  explicit JsonSplitter(TextSource& source) : source_(source) {}

  // Advances to the next row. Returns false at the end. It must not be used after an error.
  StatusOr<bool> Next();

  std::string_view row() const { return value_; }
  std::uint64_t row_line() const { return value_line_; }
  // The row comes from etcdctl.
  bool from_etcd() const { return in_response_; }
  // etcd has reported that a limit cut its response short.
  bool incomplete() const { return incomplete_; }

 private:
  // Returns false at the end of the input, or after an error.
  bool HasInput();
  char Take();
  // Skips white space, and then takes the next character if it is `expected`.
  bool TakeIf(char expected);
  void SkipSpace();
  void Expect(char expected);
  void Fail(std::string_view problem, Reason reason = Reason::kBadRequest);
  void ReadValue();
  // Reads the members of etcd's response up to its rows, or to its end.
  void ReadMembers();

  TextSource& source_;
  std::string_view block_;
  std::uint64_t line_ = 1;
  char previous_ = 0;
  Status status_;
  std::string value_;
  std::uint64_t value_line_ = 0;
  bool in_response_ = false;
  bool in_array_ = false;
  bool incomplete_ = false;
};

}  // namespace flotilla::kvctl
