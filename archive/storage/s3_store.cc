// The ObjectStore on a prefix of an S3 bucket. Every request is idempotent, so any may be retried.
#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <utility>

#include "archive/storage/credential_provider.h"
#include "archive/storage/http_client.h"
#include "archive/storage/names.h"
#include "archive/storage/per_executor.h"
#include "archive/storage/s3_response.h"
#include "archive/storage/s3_url.h"
#include "archive/storage/stores.h"
#include "base/backoff.h"
#include "base/random.h"

namespace flotilla::storage {
namespace {

// These two limits are S3's.
constexpr std::size_t kKeyBytesMax = 1024;
constexpr std::size_t kPageKeysMax = 1000;

constexpr Duration kFirstBackoff = std::chrono::milliseconds(100);
constexpr Duration kBackoffMax = std::chrono::seconds(4);

class S3Store final : public archive::ObjectStore, public std::enable_shared_from_this<S3Store> {
 public:
  // Without `fixed` credentials, each request gets the current ones of the process.
  S3Store(S3Url url, std::optional<archive::S3Credentials> fixed, CredentialSettings settings,
          Executor* executor)
      : url_(std::move(url)),
        fixed_(std::move(fixed)),
        settings_(std::move(settings)),
        provider_(fixed_ ? nullptr : PerExecutor<CredentialProvider>(executor)),
        client_(PerExecutor<HttpClient>(executor)) {
    session_->region = url_.region;
    session_->ca_bundle = EnvironmentValue("AWS_CA_BUNDLE");
  }

  void Put(std::string name, Bytes data, UniqueFunction<void(Status)> done) override {
    if (data.size() > archive::kObjectBytesMax) return done(ObjectTooLarge(url_.Describe(name)));
    CallOnObject(HttpMethod::kPut, "write", name, std::move(data),
                 [done = std::move(done)](StatusOr<Bytes> body) mutable { done(body.status()); });
  }

  void Get(std::string name, UniqueFunction<void(StatusOr<Bytes>)> done) override {
    CallOnObject(HttpMethod::kGet, "read", name, {}, std::move(done));
  }

  void List(std::string folder, std::size_t limit,
            UniqueFunction<void(StatusOr<std::vector<archive::ObjectInfo>>)> done) override {
    if (Status status = CheckFolderName(folder); !status.ok()) return done(std::move(status));
    auto listing = std::make_unique<Listing>();
    listing->folder = std::move(folder);
    listing->limit = limit;
    listing->done = std::move(done);
    RequestPage(std::move(listing), "");
  }

  void Delete(std::string name, UniqueFunction<void(Status)> done) override {
    CallOnObject(HttpMethod::kDelete, "delete", name, {},
                 [done = std::move(done)](StatusOr<Bytes> body) mutable {
                   const bool absent = ReasonOf(body.status()) == Reason::kBackupNotFound;
                   done(absent ? Status() : body.status());
                 });
  }

  void Cancel() override { session_->cancelled = true; }

 private:
  // A request and its retries.
  struct Call {
    HttpRequest request;
    std::string_view action;
    std::string where;
    UniqueFunction<void(StatusOr<Bytes>)> done;
    std::optional<MonoTime> failing_since = std::nullopt;
    Backoff backoff{kFirstBackoff, kBackoffMax, SeedFromSystem()};
    bool renewed = false;
  };

  struct Listing {
    std::string folder;
    std::size_t limit = 0;
    UniqueFunction<void(StatusOr<std::vector<archive::ObjectInfo>>)> done;
    std::vector<archive::ObjectInfo> objects;
    // The continuation tokens so far. A repeated one would make the listing endless.
    std::set<std::string> tokens;
    // The last key so far, unless a request has already started after it.
    std::string last_key;
  };

  void CallOnObject(HttpMethod method, std::string_view action, const std::string& name, Bytes body,
                    UniqueFunction<void(StatusOr<Bytes>)> done) {
    if (Status status = CheckObjectName(name); !status.ok()) return done(std::move(status));
    const std::string key = url_.prefix + name;
    if (key.size() > kKeyBytesMax) {
      return done(Error(Reason::kBadRequest,
                        fmt::format("the key of {} is longer than {} bytes; use a shorter prefix",
                                    url_.Describe(name), kKeyBytesMax)));
    }
    Attempt({.request = {method, url_.BucketUrl() + "/" + PercentEncode(key, "/"), std::move(body)},
             .action = action,
             .where = url_.Describe(name),
             .done = std::move(done)});
  }

  void Attempt(Call call, Duration delay = {}, archive::S3Credentials refused = {}) {
    if (fixed_) call.request.credentials = *fixed_;
    if (fixed_ || session_->cancelled) return Send(std::move(call), delay);
    const std::shared_ptr<CredentialProvider> provider = provider_;
    provider->strand().Post([self = shared_from_this(), call = std::move(call), delay,
                             refused = std::move(refused)]() mutable {
      auto current = self->provider_->Get(self->settings_, self->session_, refused);
      if (self->session_->cancelled) current = StoreCancelled(call.where);
      if (!current.ok()) return call.done(current.status());
      call.request.credentials = *std::move(current);
      self->Send(std::move(call), delay);
    });
  }

  void Send(Call call, Duration delay) {
    if (session_->cancelled) return call.done(StoreCancelled(call.where));
    HttpRequest request = call.request;
    // The callback may run, and drop the last reference to this store, before Send() returns.
    const std::shared_ptr<HttpClient> client = client_;
    client->Send(
        session_, std::move(request), delay,
        [self = shared_from_this(), call = std::move(call)](HttpResponse response) mutable {
          self->FinishOrRetry(std::move(call), std::move(response));
        });
  }

  void FinishOrRetry(Call call, HttpResponse response) {
    const S3Outcome outcome =
        InterpretResponse(response, *session_, call.request.credentials, call.action, call.where);
    if (outcome.status.ok()) return call.done(Bytes(std::move(response.body)));
    // Servers differ in their errors for credentials that have expired or were revoked.
    if (!fixed_ && response.status >= 400 && response.status <= 403 &&
        !std::exchange(call.renewed, true)) {
      archive::S3Credentials refused = call.request.credentials;
      return Attempt(std::move(call), {}, std::move(refused));
    }
    const MonoTime now = RealClock().Now();
    if (!call.failing_since) {
      // The wait for a timeout counts towards the retry period.
      const bool timed_out = response.result == CURLE_OPERATION_TIMEDOUT;
      call.failing_since = timed_out ? now - kConnectTimeout : now;
    }
    const Duration remaining = *call.failing_since + outcome.retry_period - now;
    if (remaining <= Duration(0)) return call.done(outcome.status);
    const Duration jittered = call.backoff.Next();
    Attempt(std::move(call), std::min(std::max(jittered, response.retry_after), remaining));
  }

  void RequestPage(std::unique_ptr<Listing> listing, const std::string& token,
                   const std::string& start_after = "") {
    const std::string prefix = url_.prefix + listing->folder;
    // At least two keys, because the first may be a folder marker.
    const std::size_t keys =
        std::clamp<std::size_t>(listing->limit - listing->objects.size(), 2, kPageKeysMax);
    // HttpRequest requires this order.
    std::string query;
    if (!token.empty()) query = fmt::format("continuation-token={}&", PercentEncode(token));
    query += fmt::format("encoding-type=url&list-type=2&max-keys={}", keys);
    if (!prefix.empty()) query += "&prefix=" + PercentEncode(prefix);
    if (!start_after.empty()) query += "&start-after=" + PercentEncode(start_after);
    std::string where = url_.Describe(listing->folder);
    Attempt({.request = {HttpMethod::kGet, url_.BucketUrl() + "/?" + query, {}},
             .action = "list",
             .where = std::move(where),
             .done = [self = shared_from_this(),
                      listing = std::move(listing)](StatusOr<Bytes> body) mutable {
               if (!body.ok()) return listing->done(body.status());
               self->AddPage(std::move(listing), body->view());
             }});
  }

  void AddPage(std::unique_ptr<Listing> listing, std::string_view body) {
    const std::string where = url_.Describe(listing->folder);
    const StatusOr<ListPage> page = ParseListPage(body, where);
    if (!page.ok()) return listing->done(page.status());
    std::vector<archive::ObjectInfo>& objects = listing->objects;
    for (const archive::ObjectInfo& object : page->objects) {
      listing->last_key = object.name;
      // Consoles and some servers represent a folder by an empty object.
      if (object.name.ends_with('/') && object.bytes == 0) continue;
      if (!object.name.starts_with(url_.prefix + listing->folder)) {
        return listing->done(BadListing(where, "returned a key outside the prefix"));
      }
      objects.push_back({object.name.substr(url_.prefix.size()), object.bytes, object.modified_ms});
    }
    if (!page->continuation_token.empty() && objects.size() < listing->limit) {
      if (!listing->tokens.insert(page->continuation_token).second) {
        return listing->done(BadListing(where, "repeated a page"));
      }
      return RequestPage(std::move(listing), page->continuation_token);
    }
    // SeaweedFS 4.09 issues tokens that lead to an empty last page although more keys follow.
    if (page->objects.empty() && !listing->last_key.empty() && objects.size() < listing->limit) {
      const std::string start_after = std::exchange(listing->last_key, "");
      return RequestPage(std::move(listing), "", start_after);
    }
    // Servers that keep objects in folders do not return them in the order of their keys.
    std::ranges::sort(objects, {}, &archive::ObjectInfo::name);
    objects.erase(std::ranges::unique(objects, {}, &archive::ObjectInfo::name).begin(),
                  objects.end());
    objects.resize(std::min(objects.size(), listing->limit));
    listing->done(std::move(objects));
  }

  static Status BadListing(std::string_view where, std::string_view fault) {
    return Error(Reason::kDestinationUnavailable,
                 fmt::format("cannot list {}: the server {}; check that it supports ListObjectsV2",
                             where, fault));
  }

  const S3Url url_;
  const std::optional<archive::S3Credentials> fixed_;
  const CredentialSettings settings_;
  const std::shared_ptr<CredentialProvider> provider_;
  const std::shared_ptr<HttpClient> client_;
  const std::shared_ptr<HttpSession> session_ = std::make_shared<HttpSession>();
};

}  // namespace

StatusOr<std::shared_ptr<archive::ObjectStore>> OpenS3Store(const archive::S3Location& location,
                                                            Executor* executor) {
  ASSIGN_OR_RETURN(S3Url url, ParseS3Url(location.url));
  if (location.credentials) {
    RETURN_IF_ERROR(CheckWellFormed(*location.credentials));
    return std::make_shared<S3Store>(std::move(url), location.credentials, CredentialSettings(),
                                     executor);
  }
  auto settings = CredentialSettings::FromEnvironment();
  ASSIGN_OR_RETURN(const auto source, FindCredentialSource(settings));
  if (!source) {
    return Error(Reason::kDestinationUnavailable,
                 fmt::format("there are no credentials for {}; set AWS_ACCESS_KEY_ID and "
                             "AWS_SECRET_ACCESS_KEY, or use ~/.aws/credentials",
                             url.Describe("")),
                 {{archive::kNoCredentialsMetadata, "true"}});
  }
  if (source->has_keys()) RETURN_IF_ERROR(CheckWellFormed(source->keys()));
  return std::make_shared<S3Store>(std::move(url), std::nullopt, std::move(settings), executor);
}

}  // namespace flotilla::storage
