// ResponseBudget: ends a listing before it exceeds the 4 MiB that gRPC clients accept by default.
#pragma once

#include <cstddef>

namespace flotilla {

class ResponseBudget {
 public:
  // Leaves room for the response's other fields, such as a page token.
  static constexpr std::size_t kBytesMax = 3 << 20;

  // Counts the row that was just added to a repeated field. If it does not fit, removes it and
  // returns false. The first row always fits.
  template <class Rows>
  bool KeepLast(Rows& rows) {
    constexpr std::size_t kTagAndLengthBytes = 6;
    bytes_ += rows.rbegin()->ByteSizeLong() + kTagAndLengthBytes;
    if (bytes_ <= kBytesMax || rows.size() == 1) return true;
    rows.RemoveLast();
    return false;
  }

 private:
  std::size_t bytes_ = 0;
};

}  // namespace flotilla
