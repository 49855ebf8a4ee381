#include "archive/storage/http_client.h"

#include <absl/strings/escaping.h>
#include <fmt/format.h>
#include <openssl/evp.h>
#include <openssl/sha.h>

#include <algorithm>
#include <array>
#include <list>
#include <map>
#include <utility>

#include "base/check.h"
#include "base/system_authorities.h"

namespace flotilla::storage {
namespace {

// Bounds how late the loop notices a cancellation, the end of a delay or the executor's stop.
constexpr int kPollMs = 25;
constexpr std::size_t kErrorBodyBytesMax = 64 << 10;

std::string Sha256Hex(std::string_view data) {
  std::array<unsigned char, SHA256_DIGEST_LENGTH> digest{};
  SHA256(reinterpret_cast<const unsigned char*>(data.data()), data.size(), digest.data());
  std::string hex;
  for (const unsigned char byte : digest) hex += fmt::format("{:02x}", byte);
  return hex;
}

// A bucket with Object Lock requires such a header. More servers know MD5, but FIPS mode lacks it.
std::string ChecksumHeader(std::string_view data) {
  std::string digest(EVP_MAX_MD_SIZE, '\0');
  unsigned size = 0;
  const auto compute = [&](const EVP_MD* algorithm) {
    return EVP_Digest(data.data(), data.size(), reinterpret_cast<unsigned char*>(digest.data()),
                      &size, algorithm, nullptr) == 1;
  };
  const bool md5 = compute(EVP_md5());
  CHECK(md5 || compute(EVP_sha256()));
  digest.resize(size);
  return (md5 ? "Content-MD5: " : "x-amz-checksum-sha256: ") + absl::Base64Escape(digest);
}

std::shared_ptr<CURLM> NewMulti() {
  static const CURLcode initialized = curl_global_init(CURL_GLOBAL_DEFAULT);
  CHECK(initialized == CURLE_OK);
  std::shared_ptr<CURLM> multi(curl_multi_init(), curl_multi_cleanup);
  CHECK(multi != nullptr);
  // By default the connection cache shrinks with the number of requests in flight.
  curl_multi_setopt(multi.get(), CURLMOPT_MAXCONNECTS, long{4 * kConcurrentRequestsMax});
  return multi;
}

}  // namespace

// One request and its libcurl handle.
class HttpClient::Transfer {
 public:
  Transfer(std::shared_ptr<const HttpSession> session, HttpRequest request, MonoTime start_time,
           UniqueFunction<void(HttpResponse)> done)
      : session_(std::move(session)),
        request_(std::move(request)),
        start_time_(start_time),
        done_(std::move(done)) {}
  Transfer(const Transfer&) = delete;
  Transfer& operator=(const Transfer&) = delete;
  ~Transfer() {
    if (multi_ != nullptr) curl_multi_remove_handle(multi_, easy_);
    curl_easy_cleanup(easy_);
    curl_slist_free_all(headers_);
  }

  const HttpSession* session() const { return session_.get(); }
  MonoTime start_time() const { return start_time_; }
  CURL* easy() const { return easy_; }

  CURLcode Start(CURLM* multi) {
    easy_ = curl_easy_init();
    if (easy_ == nullptr) return CURLE_FAILED_INIT;
    ConfigureConnection();
    ConfigureSignature();
    ConfigureBodies();
    if (setup_result_ != CURLE_OK) return setup_result_;
    if (curl_multi_add_handle(multi, easy_) != CURLM_OK) return CURLE_FAILED_INIT;
    multi_ = multi;
    return CURLE_OK;
  }

  void Finish(CURLcode result) {
    if (multi_ != nullptr) ReadHeaders();
    if (overflowed_) result = Succeeded() ? CURLE_FILESIZE_EXCEEDED : CURLE_OK;
    response_.result = result;
    if (result != CURLE_OK) {
      response_.error = error_[0] != '\0' ? error_.data() : curl_easy_strerror(result);
    }
    done_(std::move(response_));
  }

 private:
  template <class Value>
  void Set(CURLoption option, Value value) {
    if (setup_result_ == CURLE_OK) setup_result_ = curl_easy_setopt(easy_, option, value);
  }

  void AddHeader(const std::string& line) {
    curl_slist* headers = curl_slist_append(headers_, line.c_str());
    CHECK(headers != nullptr);
    headers_ = headers;
  }

  void ConfigureConnection() {
    Set(CURLOPT_ERRORBUFFER, error_.data());
    Set(CURLOPT_URL, request_.url.c_str());
    Set(CURLOPT_PROTOCOLS_STR, "http,https");
    Set(CURLOPT_HTTP_VERSION, long{CURL_HTTP_VERSION_1_1});
    Set(CURLOPT_USERAGENT, "flotilla");
    Set(CURLOPT_NOSIGNAL, 1L);
    // Otherwise, removing a transfer waits for its name resolution.
    Set(CURLOPT_QUICK_EXIT, 1L);
    Set(CURLOPT_CONNECTTIMEOUT, long{kConnectTimeout.count()});
    Set(CURLOPT_LOW_SPEED_LIMIT, 1L);
    Set(CURLOPT_LOW_SPEED_TIME, long{kStallTimeout.count()});
    if (!session_->ca_bundle.empty()) {
      Set(CURLOPT_CAINFO, session_->ca_bundle.c_str());
      Set(CURLOPT_CAPATH, static_cast<const char*>(nullptr));
    } else if (static const char* const system = SystemAuthoritiesFile(); system != nullptr) {
      // libcurl knows only the path of the distribution that it was built on.
      Set(CURLOPT_CAINFO, system);
    }
  }

  void ConfigureSignature() {
    const archive::S3Credentials& credentials = request_.credentials;
    if (credentials.access_key_id.empty()) return;
    Set(CURLOPT_AWS_SIGV4, fmt::format("aws:amz:{}:s3", session_->region).c_str());
    Set(CURLOPT_USERNAME, credentials.access_key_id.c_str());
    Set(CURLOPT_PASSWORD, credentials.secret_access_key.c_str());
    // libcurl does not hash an upload, but signs the hash in this header. The server verifies the
    // body against it.
    AddHeader("x-amz-content-sha256: " + Sha256Hex(request_.body.view()));
    if (request_.method == HttpMethod::kPut) AddHeader(ChecksumHeader(request_.body.view()));
    if (!credentials.session_token.empty()) {
      AddHeader("x-amz-security-token: " + credentials.session_token);
    }
    Set(CURLOPT_HTTPHEADER, headers_);
  }

  void ConfigureBodies() {
    Set(CURLOPT_WRITEFUNCTION, &Transfer::Receive);
    Set(CURLOPT_WRITEDATA, this);
    Set(CURLOPT_BUFFERSIZE, 256L << 10);
    if (request_.method == HttpMethod::kDelete) Set(CURLOPT_CUSTOMREQUEST, "DELETE");
    if (request_.method == HttpMethod::kPost) {
      Set(CURLOPT_COPYPOSTFIELDS, std::string(request_.body.view()).c_str());
    }
    if (request_.method != HttpMethod::kPut) return;
    Set(CURLOPT_UPLOAD, 1L);
    Set(CURLOPT_UPLOAD_BUFFERSIZE, 256L << 10);
    Set(CURLOPT_INFILESIZE_LARGE, static_cast<curl_off_t>(request_.body.size()));
    Set(CURLOPT_READFUNCTION, &Transfer::Supply);
    Set(CURLOPT_READDATA, this);
    Set(CURLOPT_SEEKFUNCTION, &Transfer::Rewind);
    Set(CURLOPT_SEEKDATA, this);
  }

  bool Succeeded() const { return response_.status / 100 == 2; }

  void ReadHeaders() {
    curl_easy_getinfo(easy_, CURLINFO_RESPONSE_CODE, &response_.status);
    curl_off_t seconds = 0;
    curl_easy_getinfo(easy_, CURLINFO_RETRY_AFTER, &seconds);
    response_.retry_after = std::chrono::seconds(std::clamp<curl_off_t>(seconds, 0, 3600));
    curl_header* header = nullptr;
    if (curl_easy_header(easy_, "x-amz-bucket-region", 0, CURLH_HEADER, -1, &header) == CURLHE_OK) {
      response_.bucket_region = header->value;
    }
  }

  static std::size_t Receive(char* data, std::size_t, std::size_t size, void* context) {
    auto& self = *static_cast<Transfer*>(context);
    std::string& body = self.response_.body;
    curl_easy_getinfo(self.easy_, CURLINFO_RESPONSE_CODE, &self.response_.status);
    const std::size_t limit = self.Succeeded() ? archive::kObjectBytesMax : kErrorBodyBytesMax;
    curl_off_t announced = 0;
    curl_easy_getinfo(self.easy_, CURLINFO_CONTENT_LENGTH_DOWNLOAD_T, &announced);
    if (body.size() + size > limit || std::cmp_greater(announced, limit)) {
      self.overflowed_ = true;
      return CURL_WRITEFUNC_ERROR;
    }
    if (body.empty() && announced > 0) body.reserve(announced);
    body.append(data, size);
    return size;
  }

  static std::size_t Supply(char* buffer, std::size_t size, std::size_t count, void* context) {
    auto& self = *static_cast<Transfer*>(context);
    const std::size_t copied = self.request_.body.view().copy(buffer, size * count, self.sent_);
    self.sent_ += copied;
    return copied;
  }

  // libcurl sends the body again if a reused connection turns out to be closed.
  static int Rewind(void* context, curl_off_t offset, int origin) {
    if (origin != SEEK_SET || offset != 0) return CURL_SEEKFUNC_FAIL;
    static_cast<Transfer*>(context)->sent_ = 0;
    return CURL_SEEKFUNC_OK;
  }

  const std::shared_ptr<const HttpSession> session_;
  const HttpRequest request_;
  const MonoTime start_time_;
  UniqueFunction<void(HttpResponse)> done_;
  CURL* easy_ = nullptr;
  CURLM* multi_ = nullptr;  // set once `easy_` has been added to it
  curl_slist* headers_ = nullptr;
  CURLcode setup_result_ = CURLE_OK;
  std::array<char, CURL_ERROR_SIZE> error_{};
  std::size_t sent_ = 0;
  bool overflowed_ = false;
  HttpResponse response_;
};

// The transfers that wait or run.
class HttpClient::Loop {
 public:
  explicit Loop(std::shared_ptr<CURLM> multi) : multi_(std::move(multi)) {}

  void Add(std::unique_ptr<Transfer> transfer) { waiting_.push_back(std::move(transfer)); }

  // Does the work that is ready, and waits briefly for more. Returns whether transfers remain.
  bool Step() {
    FailCancelled(running_);
    FailCancelled(waiting_);
    StartWaiting();
    int unused = 0;
    curl_multi_perform(multi_.get(), &unused);
    if (!FinishCompleted() && !Empty()) curl_multi_poll(multi_.get(), nullptr, 0, kPollMs, nullptr);
    return !Empty();
  }

 private:
  using Transfers = std::list<std::unique_ptr<Transfer>>;

  bool Empty() const { return waiting_.empty() && running_.empty(); }

  static void FailCancelled(Transfers& transfers) {
    transfers.remove_if([](const std::unique_ptr<Transfer>& transfer) {
      if (!transfer->session()->cancelled) return false;
      transfer->Finish(CURLE_ABORTED_BY_CALLBACK);
      return true;
    });
  }

  void StartWaiting() {
    std::map<const HttpSession*, std::size_t> in_flight;
    for (const auto& transfer : running_) ++in_flight[transfer->session()];
    const MonoTime now = RealClock().Now();
    for (auto next = waiting_.begin(); next != waiting_.end();) {
      const auto position = next++;
      Transfer& transfer = **position;
      std::size_t& count = in_flight[transfer.session()];
      if (transfer.start_time() > now || count == kConcurrentRequestsMax) continue;
      if (const CURLcode result = transfer.Start(multi_.get()); result != CURLE_OK) {
        transfer.Finish(result);
        waiting_.erase(position);
        continue;
      }
      ++count;
      running_.splice(running_.end(), waiting_, position);
    }
  }

  bool FinishCompleted() {
    bool any = false;
    int unused = 0;
    while (const CURLMsg* message = curl_multi_info_read(multi_.get(), &unused)) {
      if (message->msg != CURLMSG_DONE) continue;
      const auto position = std::ranges::find(running_, message->easy_handle, &Transfer::easy);
      (*position)->Finish(message->data.result);
      running_.erase(position);
      any = true;
    }
    return any;
  }

  const std::shared_ptr<CURLM> multi_;
  Transfers waiting_;
  Transfers running_;
};

HttpClient::HttpClient(Executor* executor)
    : multi_(NewMulti()), strand_(executor->NewThreadStrand("s3")) {}

void HttpClient::Send(std::shared_ptr<const HttpSession> session, HttpRequest request,
                      Duration delay, UniqueFunction<void(HttpResponse)> done) {
  auto transfer = std::make_unique<Transfer>(std::move(session), std::move(request),
                                             RealClock().Now() + delay, std::move(done));
  strand_->Post([this, transfer = std::move(transfer)]() mutable {
    std::shared_ptr<Loop> loop = loop_.lock();
    if (loop == nullptr) {
      loop_ = loop = std::make_shared<Loop>(multi_);
      Run(loop);
    }
    loop->Add(std::move(transfer));
  });
  curl_multi_wakeup(multi_.get());
}

HttpResponse HttpClient::SendAndWait(std::shared_ptr<const HttpSession> session,
                                     HttpRequest request, Duration delay) {
  HttpResponse result;
  Loop loop(NewMulti());
  loop.Add(
      std::make_unique<Transfer>(std::move(session), std::move(request), RealClock().Now() + delay,
                                 [&](HttpResponse response) { result = std::move(response); }));
  for (bool pending = true; pending;) pending = loop.Step();
  return result;
}

// Each step is a closure of its own, so that new requests and the executor's stop get their turn.
void HttpClient::Run(std::shared_ptr<Loop> loop) {
  strand_->Post([this, loop = std::move(loop)] {
    if (loop->Step()) Run(loop);
  });
}

}  // namespace flotilla::storage
