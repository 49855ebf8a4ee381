// HttpClient: sends HTTP requests with SigV4 signatures through libcurl, on one thread.
//
// Any thread may call it. A request is one attempt: the client neither retries nor follows
// redirects. Connections stay open for later requests.
#pragma once

#include <curl/curl.h>

#include <atomic>
#include <chrono>
#include <cstddef>
#include <memory>
#include <string>

#include "archive/object_store.h"
#include "base/bytes.h"
#include "base/executor.h"

namespace flotilla::storage {

inline constexpr std::size_t kConcurrentRequestsMax = 8;
inline constexpr std::chrono::seconds kConnectTimeout(10);
// A request fails when no byte has moved for this long. There is no limit on its total time.
inline constexpr std::chrono::seconds kStallTimeout(15);

// What the requests of one store share. At most kConcurrentRequestsMax of them run at a time.
struct HttpSession {
  std::string region;
  // A file that replaces the system's CA certificates, or empty.
  std::string ca_bundle;
  std::atomic<bool> cancelled = false;
};

enum class HttpMethod { kGet, kPut, kDelete, kPost };

struct HttpRequest {
  HttpMethod method = HttpMethod::kGet;
  // libcurl 7.88 signs the path and the query as they are. Both must therefore be in canonical
  // form: percent-encoded, with the parameters sorted by name and each followed by '='.
  std::string url;
  // With kPost, it is a URL-encoded form.
  Bytes body;
  // The request is not signed if they are empty.
  archive::S3Credentials credentials = {};
};

struct HttpResponse {
  // CURLE_ABORTED_BY_CALLBACK if the session was cancelled. CURLE_FILESIZE_EXCEEDED if the body
  // exceeds archive::kObjectBytesMax.
  CURLcode result = CURLE_OK;
  // Describes `result` unless that is CURLE_OK.
  std::string error;
  long status = 0;
  std::string body;
  // The value of the header x-amz-bucket-region, or empty.
  std::string bucket_region;
  // The value of the header Retry-After, or zero.
  Duration retry_after{};
};

class HttpClient {
 public:
  // Use PerExecutor(): a client must live until the executor has stopped.
  explicit HttpClient(Executor* executor);

  // Starts the request after `delay`. `done` runs on the client's thread.
  void Send(std::shared_ptr<const HttpSession> session, HttpRequest request, Duration delay,
            UniqueFunction<void(HttpResponse)> done);

  // Sends the request on the calling thread, after `delay`.
  static HttpResponse SendAndWait(std::shared_ptr<const HttpSession> session, HttpRequest request,
                                  Duration delay);

  Strand& strand() { return *strand_; }

 private:
  class Transfer;
  class Loop;

  void Run(std::shared_ptr<Loop> loop);

  std::shared_ptr<CURLM> multi_;
  // Exists while there are requests. Only a closure of the strand owns it, so that stopping the
  // executor releases the callbacks, which may own stores. Used on the strand.
  std::weak_ptr<Loop> loop_;
  std::unique_ptr<Strand> strand_;
};

}  // namespace flotilla::storage
