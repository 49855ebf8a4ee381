#include "cmd/kvctl/transfer/record.h"

#include <absl/strings/escaping.h>
#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/text_input.h"
#include "base/timestamp.h"
#include "base/units.h"
#include "cmd/kvctl/output/text.h"
#include "kv/types/limits.h"

namespace flotilla::kvctl {
namespace {

constexpr std::pair<std::string_view, RecordField> kRecordFieldNames[] = {
    {"key", RecordField::kKey},
    {"value", RecordField::kValue},
    {"expires_at", RecordField::kExpiresAt},
    {"key_base64", RecordField::kKeyBase64},
    {"value_base64", RecordField::kValueBase64},
    {"ttl", RecordField::kTtl}};

std::string NormalFieldName(std::string_view name) {
  std::string normal = ToLowerAscii(TrimSpace(name));
  std::replace(normal.begin(), normal.end(), ' ', '_');
  std::replace(normal.begin(), normal.end(), '-', '_');
  return normal;
}

// Returns the bytes of the key or the value, from whichever of its two fields is filled.
StatusOr<std::string> DecodeFieldBytes(std::string_view name, std::optional<std::string>& text,
                                       const std::optional<std::string>& base64, bool hex) {
  if (!text && !base64) return Error(Reason::kBadRequest, fmt::format("the row has no {}", name));
  if (base64 && !base64->empty()) {
    if (text && !text->empty()) {
      return Error(Reason::kBadRequest,
                   fmt::format("the row has both `{0}` and `{0}_base64`: keep one", name));
    }
    std::string bytes;
    if (absl::Base64Unescape(*base64, &bytes)) return bytes;
    return Error(Reason::kBadRequest,
                 fmt::format("{}_base64: `{}` is not base64", name, ExcerptOf(*base64)));
  }
  if (!text) return std::string();
  if (!hex) return *std::move(text);
  if (auto bytes = FromHex(*text)) return *std::move(bytes);
  return Error(Reason::kBadRequest,
               fmt::format("{}: `{}` is not hexadecimal: with --hex, write two digits per byte",
                           name, ExcerptOf(*text)));
}

// The parsers of base/ quote their input in errors, so they get an excerpt. The excerpt of a valid
// time or duration is that text itself.
StatusOr<std::chrono::milliseconds> DecodeExpiry(std::string_view text,
                                                 std::chrono::milliseconds now) {
  const std::string shown = ExcerptOf(text);
  const StatusOr<Timestamp> time = ParseTimestamp(shown);
  // A bare number could count seconds, milliseconds or a spreadsheet's days.
  if (!time.ok() || ParseUnsigned(shown).ok()) {
    return Error(Reason::kBadRequest,
                 fmt::format("expires_at: `{}` is not a date and time with a time zone: write it "
                             "like 2026-01-31T12:00:00Z",
                             shown));
  }
  const std::chrono::milliseconds expires_at(MillisecondsOf(*time));
  // The extra day admits a key with the longest TTL from a cluster whose clock is ahead.
  if (expires_at - now > kRecordTtlMax + std::chrono::days(1)) {
    return Error(Reason::kBadRequest,
                 fmt::format("expires_at: `{}` is more than 100 years away: leave it empty for a "
                             "key that never expires",
                             shown));
  }
  return expires_at;
}

StatusOr<std::chrono::milliseconds> DecodeRecordTtl(std::string_view text, std::string_view unit) {
  const bool bare = text.find_first_not_of("0123456789.") == text.npos;
  const std::string shown = ExcerptOf(text).append(bare ? unit : "");
  const StatusOr<Duration> ttl = ParseDuration(shown);
  if (!ttl.ok() && bare && unit.empty()) {
    return Error(
        Reason::kBadRequest,
        fmt::format(
            "ttl: `{0}` is not a duration: write it like {0}s, or name the unit with --ttl-unit",
            shown));
  }
  if (!ttl.ok()) return Annotate(ttl.status(), "ttl");
  if (*ttl != Duration::zero() && (*ttl < std::chrono::milliseconds(1) || *ttl > kRecordTtlMax)) {
    return Error(Reason::kBadRequest,
                 fmt::format("ttl: `{}` is not between 1 ms and 100 years", shown));
  }
  return std::chrono::ceil<std::chrono::milliseconds>(*ttl);
}

}  // namespace

std::optional<FileFormat> ChooseFormat(std::string_view option, std::string_view path) {
  if (!option.empty()) return option == "csv" ? FileFormat::kCsv : FileFormat::kJsonLines;
  const std::string name = ToLowerAscii(path);
  if (name.ends_with(".csv")) return FileFormat::kCsv;
  if (name.ends_with(".jsonl") || name.ends_with(".ndjson")) return FileFormat::kJsonLines;
  return std::nullopt;
}

std::optional<RecordField> RecordFieldNamed(std::string_view name) {
  for (const auto& [known, field] : kRecordFieldNames) {
    if (name == known) return field;
  }
  const std::string normal = NormalFieldName(name);
  for (const auto& [known, field] : kRecordFieldNames) {
    if (normal == known) return field;
  }
  return std::nullopt;
}

Status CheckIgnorableField(std::string_view name) {
  const std::string normal = NormalFieldName(name);
  if (normal == "key_text" || normal == "value_text") {
    return Error(Reason::kBadRequest,
                 fmt::format("`{}` belongs to the output of `-o json`, whose `key` and `value` are "
                             "base64: create the file with `kvctl export`",
                             normal));
  }
  if (normal.starts_with("ttl") || normal.ends_with("_ttl") || normal.starts_with("expir")) {
    return Error(Reason::kBadRequest,
                 fmt::format("`{}` looks like an expiry, which would be lost: name it `ttl` for "
                             "durations such as 30s, or `expires_at` for times",
                             ExcerptOf(name)));
  }
  return absl::OkStatus();
}

StatusOr<Record> RecordFields::ToRecord(bool hex, std::chrono::milliseconds now,
                                        std::string_view ttl_unit) && {
  using enum RecordField;
  RecordFields& fields = *this;
  Record record;
  ASSIGN_OR_RETURN(record.key, DecodeFieldBytes("key", fields[kKey], fields[kKeyBase64], hex));
  if (record.key.empty()) return Error(Reason::kBadRequest, "the key is empty");
  if (record.key.size() > kv::kKeyBytesMax) {
    return Error(Reason::kKeyTooLarge, fmt::format("the key has {} bytes; at most {} are allowed",
                                                   record.key.size(), kv::kKeyBytesMax));
  }
  ASSIGN_OR_RETURN(record.value,
                   DecodeFieldBytes("value", fields[kValue], fields[kValueBase64], hex));
  if (record.value.size() > kv::kValueBytesMax) {
    return Error(Reason::kValueTooLarge,
                 fmt::format("the value has {} bytes; at most {} are allowed", record.value.size(),
                             kv::kValueBytesMax));
  }
  const std::string_view expires_at = fields[kExpiresAt] ? TrimSpace(*fields[kExpiresAt]) : "";
  const std::string_view ttl = fields[kTtl] ? TrimSpace(*fields[kTtl]) : "";
  if (!expires_at.empty() && !ttl.empty()) {
    return Error(Reason::kBadRequest, "the row has both `expires_at` and `ttl`: keep one");
  }
  if (!expires_at.empty()) {
    ASSIGN_OR_RETURN(record.expires_at, DecodeExpiry(expires_at, now));
  } else if (!ttl.empty()) {
    ASSIGN_OR_RETURN(record.ttl, DecodeRecordTtl(ttl, ttl_unit));
  }
  return record;
}

std::string ExcerptOf(std::string_view text) {
  constexpr std::size_t kBytesMax = 48;
  if (text.size() <= kBytesMax) return Escape(text);
  std::size_t size = kBytesMax;
  // Cut between characters.
  while (size > kBytesMax - 3 && (static_cast<unsigned char>(text[size]) & 0xc0) == 0x80) --size;
  return Escape(text.substr(0, size)) + "...";
}

}  // namespace flotilla::kvctl
