// Record: one row of an exported or imported file, and the fields that both formats share.
#pragma once

#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "base/status.h"

namespace flotilla::kvctl {

enum class FileFormat : std::uint8_t { kJsonLines, kCsv };

// Returns the format that --format names or, if `option` is empty, the one that the extension of
// `path` implies.
std::optional<FileFormat> ChooseFormat(std::string_view option, std::string_view path);

// The longest TTL that the server accepts.
inline constexpr std::chrono::milliseconds kRecordTtlMax = std::chrono::days(100 * 366);

// At most one of `expires_at` and `ttl` is set.
struct Record {
  std::string key = {};
  std::string value = {};
  std::optional<std::chrono::milliseconds> expires_at = {};  // Since the Unix epoch.
  std::chrono::milliseconds ttl{0};                          // From the import; zero means none.
  std::uint64_t line = 0;                                    // Where the row starts in its file.
};

enum class RecordField : std::uint8_t { kKey, kValue, kKeyBase64, kValueBase64, kExpiresAt, kTtl };

// Returns the field that a column or a JSON member names, ignoring case and surrounding space.
std::optional<RecordField> RecordFieldNamed(std::string_view name);

// Refuses the name of an unknown field if ignoring that field would import wrong data.
Status CheckIgnorableField(std::string_view name);

// The text of a row's fields, as its file has them. A field that the row lacks is unset.
class RecordFields {
 public:
  std::optional<std::string>& operator[](RecordField field) {
    return texts_[static_cast<std::size_t>(field)];
  }

  // Decodes the fields and checks them against the limits of the store. With `hex`, `key` and
  // `value` are hexadecimal. `now` is the time since the Unix epoch. Errors name no position.
  StatusOr<Record> ToRecord(bool hex, std::chrono::milliseconds now, std::string_view ttl_unit) &&;

 private:
  std::array<std::optional<std::string>, 6> texts_;
};

// The start of a user's text, escaped so that it is safe in a one-line message.
std::string ExcerptOf(std::string_view text);

}  // namespace flotilla::kvctl
