#include "archive/storage/names.h"

#include <absl/strings/ascii.h>
#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <cstdlib>

#include "archive/object_store.h"
#include "base/text_input.h"

namespace flotilla::storage {

Status CheckObjectName(std::string_view name) {
  const std::string enclosed = fmt::format("/{}/", name);
  if (IsAlphanumericOr(name, "._-/") && !enclosed.contains("//") && !enclosed.contains("/.")) {
    return {};
  }
  return Error(Reason::kBadRequest,
               fmt::format("\"{}\" is not a valid object name; use letters, digits, '.', '_' and "
                           "'-', and no component that is empty or begins with a dot",
                           Printable(name)));
}

Status CheckFolderName(std::string_view folder) {
  if (folder.empty()) return {};
  if (folder.ends_with('/')) return CheckObjectName(folder.substr(0, folder.size() - 1));
  return Error(Reason::kBadRequest,
               fmt::format("the folder name \"{}\" must end with '/'", Printable(folder)));
}

Status ObjectNotFound(std::string_view where) {
  return Error(Reason::kBackupNotFound, fmt::format("{} does not exist", where));
}

Status ObjectTooLarge(std::string_view where) {
  return Error(Reason::kBackupDamaged,
               fmt::format("{} is larger than {} MiB, the limit for a file of a backup", where,
                           archive::kObjectBytesMax >> 20));
}

Status StoreCancelled(std::string_view where) {
  return Error(Reason::kCancelled, fmt::format("the access to {} was cancelled", where));
}

std::string PercentEncode(std::string_view text, std::string_view keep) {
  std::string encoded;
  for (const char c : text) {
    if (IsAlphanumericOr({&c, 1}, "-._~") || keep.contains(c)) {
      encoded += c;
    } else {
      encoded += fmt::format("%{:02X}", static_cast<unsigned char>(c));
    }
  }
  return encoded;
}

std::string FormDecode(std::string_view text) {
  std::string decoded;
  for (std::size_t i = 0; i < text.size(); ++i) {
    unsigned char byte = 0;
    if (text[i] == '%' && i + 2 < text.size() &&
        std::from_chars(text.data() + i + 1, text.data() + i + 3, byte, 16).ptr ==
            text.data() + i + 3) {
      decoded += static_cast<char>(byte);
      i += 2;
    } else {
      decoded += text[i] == '+' ? ' ' : text[i];
    }
  }
  return decoded;
}

bool IsAlphanumericOr(std::string_view text, std::string_view others) {
  return std::ranges::all_of(
      text, [others](char c) { return absl::ascii_isalnum(c) || others.contains(c); });
}

std::string Printable(std::string_view text) {
  constexpr std::size_t kBytesMax = 240;
  std::string printable;
  for (const char c : text) {
    if (printable.size() >= kBytesMax) return printable + "...";
    if (absl::ascii_isprint(c)) {
      printable += c;
    } else {
      printable += fmt::format("\\x{:02x}", static_cast<unsigned char>(c));
    }
  }
  return printable;
}

std::string EnvironmentValue(const char* name) {
  const char* value = std::getenv(name);
  return value == nullptr ? "" : std::string(TrimSpace(value));
}

}  // namespace flotilla::storage
