// ObjectStore: where backups are kept, such as a directory or a prefix of an S3 bucket.
//
// An object's name is a relative path of letters, digits, '.', '_' and '-', separated by '/'. No
// component is empty or begins with a dot. Any thread may call any method. `done` runs exactly
// once, on any thread and possibly inline, and must not block.
//
// A store retries transient failures itself, for a bounded time. Its errors name the location:
//
//   BACKUP_NOT_FOUND         Get() of an object that does not exist
//   DESTINATION_FULL         there is no space, or a quota is used up
//   DESTINATION_UNAVAILABLE  the store cannot be reached, or refuses access
//   BACKUP_DAMAGED           the object exceeds kObjectBytesMax
//   BAD_REQUEST              the name is not valid
//   CANCELLED                after Cancel()
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/bytes.h"
#include "base/function.h"
#include "base/status.h"

namespace flotilla::archive {

inline constexpr std::size_t kObjectBytesMax = 60 << 20;

// The first bytes of an encrypted object (storage/encrypted_store.h).
inline constexpr std::string_view kEncryptedMagic = "FLE1";

struct ObjectInfo {
  std::string name;
  std::uint64_t bytes = 0;
  // When it was last written, in Unix time by the store's clock. Zero if that is unknown.
  std::uint64_t modified_ms = 0;
};

class ObjectStore {
 public:
  virtual ~ObjectStore() = default;

  // Creates or replaces the object atomically. It is durable when `done` gets OK.
  virtual void Put(std::string name, Bytes data, UniqueFunction<void(Status)> done) = 0;
  virtual void Get(std::string name, UniqueFunction<void(StatusOr<Bytes>)> done) = 0;
  // At most `limit` of the objects below `folder`, which is empty or ends with '/', sorted by their
  // full names. It includes files that others have put there, whose names may not be valid.
  virtual void List(std::string folder, std::size_t limit,
                    UniqueFunction<void(StatusOr<std::vector<ObjectInfo>>)> done) = 0;
  // Succeeds if the object does not exist.
  virtual void Delete(std::string name, UniqueFunction<void(Status)> done) = 0;
  // Fails the operations in flight within about a second, and all later ones immediately.
  virtual void Cancel() = 0;
};

// Never logged, and never stored by a node.
struct S3Credentials {
  std::string access_key_id;
  std::string secret_access_key;
  std::string session_token;
};

// An S3 location. Without credentials, the process uses its own.
struct S3Location {
  // s3://BUCKET/PREFIX?endpoint=URL&region=REGION
  std::string url;
  std::optional<S3Credentials> credentials;
};

// A metadata key of DESTINATION_UNAVAILABLE: the process has no credentials of its own.
inline constexpr char kNoCredentialsMetadata[] = "no_credentials";

// Makes no request.
using StoreOpener = std::function<StatusOr<std::shared_ptr<ObjectStore>>(const S3Location&)>;

}  // namespace flotilla::archive
