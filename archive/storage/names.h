// The checks of object names that both stores share, and the encodings of names and foreign text.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "base/status.h"

namespace flotilla::storage {

// These return BAD_REQUEST unless the text follows the rules of archive::ObjectStore.
Status CheckObjectName(std::string_view name);
Status CheckFolderName(std::string_view folder);

// The errors that both stores return. `where` is the path or URL of an object or a store.
Status ObjectNotFound(std::string_view where);
Status ObjectTooLarge(std::string_view where);
Status StoreCancelled(std::string_view where);

// Encodes all bytes except letters, digits, "-._~" and those in `keep`, as SigV4 requires.
std::string PercentEncode(std::string_view text, std::string_view keep = "");
// Decodes %XX, and '+' as a space. A '%' without two hexadecimal digits is kept.
std::string FormDecode(std::string_view text);

// Whether `text` has only ASCII letters, digits and characters of `others`.
bool IsAlphanumericOr(std::string_view text, std::string_view others);

// Makes foreign text safe for a message: printable ASCII of bounded length.
std::string Printable(std::string_view text);

// The trimmed value of an environment variable. Empty if the variable is not set.
std::string EnvironmentValue(const char* name);

}  // namespace flotilla::storage
