// The S3 store against a scripted server on loopback.
#include <fmt/format.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <fstream>
#include <thread>

#include "archive/storage/http_client.h"
#include "base/mutex.h"
#include "tests/archive/storage/store_testing.h"

namespace flotilla::storage {
namespace {

using testing::HasSubstr;

// Responses with a special meaning.
constexpr char kDisconnect[] = "disconnect";
constexpr char kHang[] = "hang";

std::string Reply(int status, const std::string& body = "", const std::string& headers = "") {
  return fmt::format("HTTP/1.1 {} X\r\n{}Content-Length: {}\r\n\r\n{}", status, headers,
                     body.size(), body);
}

std::string ErrorReply(int status, const std::string& code, const std::string& message = "") {
  return Reply(status,
               fmt::format("<Error><Code>{}</Code><Message>{}</Message></Error>", code, message));
}

std::string PageReply(const std::string& key, const std::string& token) {
  return Reply(200, fmt::format("<ListBucketResult><EncodingType>url</EncodingType><IsTruncated>{}"
                                "</IsTruncated><NextContinuationToken>{}</NextContinuationToken>"
                                "<Contents><Key>{}</Key><Size>1</Size></Contents>"
                                "</ListBucketResult>",
                                !token.empty(), token, key));
}

// Gives the responses in order, and repeats the last. Without any, it refuses connections.
class ScriptedServer {
 public:
  explicit ScriptedServer(std::vector<std::string> responses) : responses_(std::move(responses)) {
    sockaddr_in address{};
    address.sin_family = AF_INET;
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    socklen_t size = sizeof(address);
    CHECK(bind(listener_, reinterpret_cast<sockaddr*>(&address), size) == 0);
    CHECK(getsockname(listener_, reinterpret_cast<sockaddr*>(&address), &size) == 0);
    port_ = ntohs(address.sin_port);
    if (!responses_.empty()) CHECK(listen(listener_, 64) == 0);
    acceptor_ = std::thread([this] { Accept(); });
  }
  ~ScriptedServer() {
    shutdown(listener_, SHUT_RDWR);
    acceptor_.join();
    close(listener_);
  }

  int port() const { return port_; }
  int connections() const { return connections_; }
  std::vector<std::string> requests() {
    const MutexLock lock(mutex_);
    return requests_;
  }
  void WaitForRequests(std::size_t count) {
    for (std::size_t seen = received_; seen < count; seen = received_) received_.wait(seen);
  }

 private:
  void Accept() {
    std::map<int, std::thread> threads;
    for (int peer = 0; (peer = accept(listener_, nullptr, nullptr)) >= 0; ++connections_) {
      threads[peer] = std::thread([this, peer] {
        while (ServeRequest(peer)) continue;
        shutdown(peer, SHUT_RDWR);
      });
    }
    for (auto& [peer, thread] : threads) {
      shutdown(peer, SHUT_RDWR);
      thread.join();
      close(peer);
    }
  }

  bool ServeRequest(int peer) {
    std::string request;
    for (char c = 0; !request.ends_with("\r\n\r\n"); request += c) {
      if (recv(peer, &c, 1, 0) != 1) return false;
    }
    if (request.find("100-continue") != std::string::npos) Write(peer, "HTTP/1.1 100 X\r\n\r\n");
    if (const std::size_t at = request.find("Content-Length: "); at != std::string::npos) {
      std::string body(std::stoul(request.substr(at + 16)), '\0');
      if (!body.empty() && recv(peer, body.data(), body.size(), MSG_WAITALL) <= 0) return false;
      request += body;
    }
    std::string response;
    {
      const MutexLock lock(mutex_);
      response = responses_[std::min(requests_.size(), responses_.size() - 1)];
      requests_.push_back(request);
    }
    ++received_;
    received_.notify_all();
    if (response == kHang) return true;
    if (response == kDisconnect) return false;
    Write(peer, response);
    return response.find("Connection: close") == std::string::npos;
  }

  static void Write(int peer, std::string_view text) {
    send(peer, text.data(), text.size(), MSG_NOSIGNAL);
  }

  const std::vector<std::string> responses_;
  const int listener_ = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
  int port_ = 0;
  std::atomic<int> connections_ = 0;
  std::atomic<std::size_t> received_ = 0;
  Mutex mutex_;
  std::vector<std::string> requests_ ABSL_GUARDED_BY(mutex_);
  std::thread acceptor_;
};

class S3FaultsTest : public StoreTest {
 protected:
  // Replaces the current server and store. The earlier server keeps running.
  void Serve(std::vector<std::string> responses) {
    server_ = servers_.emplace_back(std::make_unique<ScriptedServer>(std::move(responses))).get();
    store_ = OpenS3Store({fmt::format("s3://abc/p?endpoint=http://127.0.0.1:{}", server_->port()),
                          archive::S3Credentials{"KEYID", "hush-key", "hush-token"}},
                         &executor_)
                 .value();
  }

  std::vector<std::unique_ptr<ScriptedServer>> servers_;
  ScriptedServer* server_ = nullptr;
};

TEST_F(S3FaultsTest, RetriesTransientFailuresWithTheWholeBody) {
  Serve({ErrorReply(503, "SlowDown"), kDisconnect, Reply(429), ErrorReply(400, "RequestTimeout"),
         Reply(200)});
  EXPECT_EQ(Put("a", "abc"), Status());
  EXPECT_THAT(server_->requests(), testing::SizeIs(5));
  EXPECT_THAT(
      server_->requests(),
      testing::Each(testing::AllOf(
          testing::StartsWith("PUT /abc/p/a "), testing::EndsWith("\r\n\r\nabc"),
          HasSubstr("x-amz-content-sha256: ba7816bf8f01cfea"),
          HasSubstr("x-amz-date;x-amz-security-token"), testing::Not(HasSubstr("hush-key")))));
  EXPECT_EQ(server_->connections(), 2);
}

TEST_F(S3FaultsTest, RetriesATruncatedDownload) {
  std::string truncated = Reply(200, "whole", "Connection: close\r\n");
  truncated.pop_back();
  Serve({truncated, kDisconnect, Reply(200, "whole")});
  EXPECT_EQ(Get("a").value().view(), "whole");
}

// The failures share one test so that their waits overlap.
TEST_F(S3FaultsTest, BoundsItsWaits) {
  std::future<Status> refused;
  std::future<Status> failing;
  std::future<Status> stalled;
  Serve({});
  store_->Delete("a", Into(refused));
  Serve({ErrorReply(500, "InternalError")});
  store_->Delete("a", Into(failing));
  Serve({kHang, Reply(204)});
  store_->Delete("a", Into(stalled));
  EXPECT_THAT(refused.get(), FailsWith(Reason::kDestinationUnavailable, "server is running"));
  EXPECT_EQ(failing.wait_for(Duration(0)), std::future_status::timeout);
  EXPECT_EQ(stalled.get(), Status());
  EXPECT_THAT(failing.get(), FailsWith(Reason::kDestinationUnavailable, "500 InternalError"));
}

TEST_F(S3FaultsTest, ExplainsPermanentFailuresWithoutRetrying) {
  const Reason unavailable = Reason::kDestinationUnavailable;
  for (const auto& [response, reason, text] :
       std::vector<std::tuple<std::string, Reason, std::string>>{
           {Reply(507), Reason::kDestinationFull, "free some space"},
           {ErrorReply(403, "QuotaExceeded"), Reason::kDestinationFull, "quota"},
           {ErrorReply(403, "RequestTimeTooSkewed"), unavailable, "synchronize the clocks"},
           {ErrorReply(403, "AccessDenied"), unavailable, "s3:PutObject"},
           {ErrorReply(400, "ExpiredToken"), unavailable, "renew"},
           {Reply(301, "", "Location: /b\r\nx-amz-bucket-region: eu-west-1\r\n"), unavailable,
            "region=eu-west-1"},
           {Reply(307, "", "Location: /b\r\n"), unavailable, "redirects are not followed"},
           {Reply(404, std::string(100'000, '<')), unavailable, "is an S3 server"}}) {
    Serve({response});
    EXPECT_THAT(Put("a", "x"),
                testing::AllOf(FailsWith(reason, text), FailsWith(reason, "s3://abc/p/a")));
    EXPECT_THAT(server_->requests(), testing::SizeIs(1));
  }
}

TEST_F(S3FaultsTest, SanitizesTheServersText) {
  Serve({ErrorReply(400, "Odd", "hush-token hush-key\n\x1b" + std::string(9000, 'x'))});
  const Status status = Delete("a");
  EXPECT_THAT(std::string(MessageOf(status)), HasSubstr("[redacted] [redacted]\\x0a\\x1bxx"));
  EXPECT_LT(MessageOf(status).size(), 500U);
}

TEST_F(S3FaultsTest, RefusesAnOversizedObject) {
  Serve({"HTTP/1.1 200 X\r\nContent-Length: 99999999999\r\n\r\nx"});
  EXPECT_EQ(ReasonOf(Get("a").status()), Reason::kBackupDamaged);
}

TEST_F(S3FaultsTest, DecodesKeysButNotTokens) {
  Serve({PageReply("p/", "t+/%3D="), PageReply("p/a+b%2B", "")});
  EXPECT_THAT(Listed(""), testing::Contains("a b+:1"));
  EXPECT_THAT(server_->requests().back(),
              testing::StartsWith("GET /abc/?continuation-token=t%2B%2F%253D%3D&encoding-type=url&"
                                  "list-type=2&max-keys=1000&prefix=p%2F "));
}

TEST_F(S3FaultsTest, ConfirmsAnEmptyLastPage) {
  const std::string empty = Reply(200, "<ListBucketResult/>");
  Serve({PageReply("p/a", "t"), empty, PageReply("p/b", "u"), empty});
  EXPECT_THAT(Listed(""), testing::ElementsAre("a:1", "b:1"));
  ASSERT_THAT(server_->requests(), testing::SizeIs(5));
  EXPECT_THAT(server_->requests().back(), HasSubstr("&prefix=p%2F&start-after=p%2Fb "));
}

TEST_F(S3FaultsTest, RefusesBrokenListings) {
  for (const std::string& response :
       {Reply(200, "<html/>"), PageReply("p/a", "again"), PageReply("q", ""),
        Reply(200, "<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>")}) {
    Serve({response});
    EXPECT_THAT(List("").status(), FailsWith(Reason::kDestinationUnavailable, "ListObjectsV2"));
  }
}

TEST_F(S3FaultsTest, CancelFailsRunningQueuedAndDelayedRequests) {
  Serve({Reply(503, "", "Retry-After: 15\r\n"), kHang});
  std::vector<std::future<Status>> results(20);
  for (std::future<Status>& result : results) store_->Delete("a", Into(result));
  server_->WaitForRequests(kConcurrentRequestsMax + 1);
  store_->Cancel();
  for (std::future<Status>& result : results) {
    ASSERT_EQ(result.wait_for(std::chrono::seconds(5)), std::future_status::ready);
    EXPECT_EQ(ReasonOf(result.get()), Reason::kCancelled);
  }
  EXPECT_THAT(server_->requests(), testing::SizeIs(kConcurrentRequestsMax + 1));
}

// The store uses the credentials of the process.
class S3CredentialsTest : public StoreTest {
 protected:
  static std::string UrlOf(const ScriptedServer& server) {
    return fmt::format("http://127.0.0.1:{}", server.port());
  }
  void Open(const ScriptedServer& server) {
    store_ = OpenS3Store({"s3://abc?endpoint=" + UrlOf(server), std::nullopt}, &executor_).value();
  }
  void SetFile(const std::string& variable, const std::string& text) {
    std::ofstream(scratch_ / variable) << text;
    if (store_ == nullptr) SetVariable(variable, scratch_ / variable);
  }
  static std::string Issued(const std::string& id, const std::string& expiration) {
    return Reply(
        200,
        fmt::format(
            "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials><"
            "AccessKeyId>{}</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t</"
            "SessionToken><Expiration>{}</Expiration></Credentials></"
            "AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>",
            id, expiration));
  }
  std::string KeyOfNextPut(ScriptedServer& server) {
    EXPECT_EQ(Put("x", "x"), absl::OkStatus());
    const std::string request = server.requests().empty() ? "" : server.requests().back();
    EXPECT_THAT(request, HasSubstr("Content-MD5: ndTkYSaMgDT1yFZOFVxnpg==\r\n"));
    const std::size_t start = request.find("Credential=") + 11;
    return request.substr(start, request.find('/', start) - start);
  }
};

TEST_F(S3CredentialsTest, FollowsTheFile) {
  ScriptedServer s3({Reply(200)});
  SetFile("AWS_SHARED_CREDENTIALS_FILE", "[default]\naws_access_key_id=a\naws_secret_access_key=s");
  Open(s3);
  EXPECT_EQ(KeyOfNextPut(s3), "a");
  SetFile("AWS_SHARED_CREDENTIALS_FILE", "[default]\naws_access_key_id=b\naws_secret_access_key=s");
  EXPECT_EQ(KeyOfNextPut(s3), "b");
  SetFile("AWS_SHARED_CREDENTIALS_FILE", "[defa");
  EXPECT_EQ(KeyOfNextPut(s3), "b");
}

TEST_F(S3CredentialsTest, RunsTheProcessAgainOnlyAfterARefusal) {
  ScriptedServer s3({Reply(200), Reply(200), ErrorReply(400, "ExpiredToken"), Reply(200)});
  SetFile("AWS_CONFIG_FILE",
          "[profile p]\ns3 =\n  x = y\ncredential_process = \"cat\" \"$OUTPUT\"");
  SetVariable("AWS_PROFILE", "p");
  SetFile("OUTPUT", R"({"Version": 1, "AccessKeyId": "a", "SecretAccessKey": "s"})");
  Open(s3);
  EXPECT_EQ(KeyOfNextPut(s3), "a");
  SetFile("OUTPUT", R"({"Version": 1, "AccessKeyId": "b", "SecretAccessKey": "s"})");
  EXPECT_EQ(KeyOfNextPut(s3), "a");
  EXPECT_EQ(KeyOfNextPut(s3), "b");
}

TEST_F(S3CredentialsTest, ReportsAFailedProcessWithoutItsOutput) {
  for (const auto& [command, cause] : std::map<std::string, std::string>{
           {"echo hush; exit 3", "exit code 3"},
           {"echo hush", "JSON object"},
           {"yes hush", "64 KiB"},
           {R"(echo '{"Version": 1, "AccessKeyId": "hush"}')", "incomplete"}}) {
    SetFile("AWS_CONFIG_FILE", "[default]\ncredential_process = " + command);
    const Status status = FindS3Credentials().status();
    EXPECT_THAT(status, FailsWith(Reason::kDestinationUnavailable, cause));
    EXPECT_THAT(status.ToString(), testing::Not(HasSubstr("hush")));
  }
}

TEST_F(S3CredentialsTest, CancellingEndsAProcessThatHangs) {
  const ScriptedServer s3({Reply(200)});
  SetFile("AWS_CONFIG_FILE", "[default]\ncredential_process = sleep 60");
  Open(s3);
  std::future<Status> result;
  store_->Delete("x", Into(result));
  EXPECT_EQ(result.wait_for(std::chrono::milliseconds(100)), std::future_status::timeout);
  store_->Cancel();
  ASSERT_EQ(result.wait_for(std::chrono::seconds(10)), std::future_status::ready);
  EXPECT_EQ(ReasonOf(result.get()), Reason::kCancelled);
}

TEST_F(S3CredentialsTest, RetriesAFailedTokenExchange) {
  const ScriptedServer sts({Reply(503), Issued("a", "2099-01-01T00:00:00Z")});
  SetVariable("AWS_ENDPOINT_URL_STS", UrlOf(sts));
  SetVariable("AWS_ROLE_ARN", "arn:role/r");
  SetFile("AWS_WEB_IDENTITY_TOKEN_FILE", "token");
  EXPECT_EQ(FindS3Credentials().status(), absl::OkStatus());
}

TEST_F(S3CredentialsTest, ExchangesTheCurrentWebIdentityTokenWhenCredentialsExpire) {
  ScriptedServer s3({Reply(200)});
  ScriptedServer sts({Issued("a", "2020-01-01T00:00:00.123456+00:00"),
                      Issued("b", "2099-01-01T00:00:00Z"),
                      Reply(400,
                            "<ErrorResponse><Error><Code>InvalidIdentityToken</"
                            "Code><Message>second</Message></Error></ErrorResponse>")});
  SetVariable("AWS_ENDPOINT_URL_STS", UrlOf(sts));
  SetVariable("AWS_ROLE_ARN", "arn:role/r");
  SetFile("AWS_WEB_IDENTITY_TOKEN_FILE", "first\n");
  Open(s3);
  EXPECT_EQ(KeyOfNextPut(s3), "a");
  SetFile("AWS_WEB_IDENTITY_TOKEN_FILE", "second\n");
  std::this_thread::sleep_for(std::chrono::seconds(1));
  EXPECT_EQ(KeyOfNextPut(s3), "b");
  EXPECT_EQ(KeyOfNextPut(s3), "b");
  EXPECT_THAT(sts.requests(), testing::ElementsAre(HasSubstr("RoleArn=arn%3Arole%2Fr&"),
                                                   testing::EndsWith("WebIdentityToken=second")));
  EXPECT_THAT(FindS3Credentials().status(),
              FailsWith(Reason::kDestinationUnavailable, "InvalidIdentityToken [redacted]"));
}

}  // namespace
}  // namespace flotilla::storage
