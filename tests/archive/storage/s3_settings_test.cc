// S3 URLs and credentials. These tests make no request.
#include <fstream>

#include "archive/storage/s3_url.h"
#include "tests/archive/storage/store_testing.h"

namespace flotilla::storage {
namespace {

class S3SettingsTest : public StoreTest {
 protected:
  void WriteCredentials(const std::string& text) {
    std::filesystem::create_directory(scratch_ / ".aws");
    std::ofstream(scratch_ / ".aws/credentials") << text;
  }

  static std::string Found() {
    const std::optional<archive::S3Credentials> found = FindS3Credentials().value();
    if (!found) return "none";
    return found->access_key_id + "," + found->secret_access_key + "," + found->session_token;
  }
};

TEST_F(S3SettingsTest, FillsInTheEndpointAndTheRegion) {
  EXPECT_EQ(CanonicalS3Url(" S3://abc/ ").value(),
            "s3://abc?endpoint=https://s3.us-east-1.amazonaws.com&region=us-east-1");
  SetVariable("AWS_DEFAULT_REGION", "one");
  SetVariable("AWS_ENDPOINT_URL", "HTTP://One:80/");
  EXPECT_EQ(CanonicalS3Url("s3://abc//a b%20/").value(),
            "s3://abc/a b%20?endpoint=http://one&region=one");
  SetVariable("AWS_REGION", "two");
  SetVariable("AWS_ENDPOINT_URL_S3", "https://two/S3");
  EXPECT_EQ(CanonicalS3Url("s3://abc/a").value(), "s3://abc/a?endpoint=https://two/S3&region=two");
  const std::string canonical = "s3://abc/a?endpoint=http://[::1]:9000&region=three";
  EXPECT_EQ(CanonicalS3Url("s3://abc/a?region=three&endpoint=http%3A%2F%2F[::1]:9000").value(),
            canonical);
  EXPECT_EQ(CanonicalS3Url(canonical).value(), canonical);
}

TEST_F(S3SettingsTest, UsesVirtualHostsOnlyAtAws) {
  const auto address = [](const char* url) { return ParseS3Url(url).value().BucketUrl(); };
  EXPECT_EQ(address("s3://abc?region=eu-west-1"), "https://abc.s3.eu-west-1.amazonaws.com");
  EXPECT_EQ(address("s3://abc?region=cn-north-1"), "https://abc.s3.cn-north-1.amazonaws.com.cn");
  EXPECT_EQ(address("s3://a.c"), "https://s3.us-east-1.amazonaws.com/a.c");
  EXPECT_EQ(address("s3://abc?endpoint=https://s3.example"), "https://s3.example/abc");
}

TEST_F(S3SettingsTest, RefusesBadUrlsWithoutQuotingThem) {
  for (const char* url : {"/hush",
                          "s3://",
                          "s3://ab",
                          "s3://Hush",
                          "s3://a..hush",
                          "s3://-hush",
                          "s3://id:hush@abc",
                          "s3://id:hush/x@abc",
                          "s3://abc/../hush",
                          "s3://abc/hush\n/a",
                          "s3://abc/a&region=hush",
                          "s3://abc?hush",
                          "s3://abc?secret_key=hush",
                          "s3://abc?region=",
                          "s3://abc?region=a:hush",
                          "s3://abc?region=a&region=hush",
                          "s3://abc?endpoint=hush",
                          "s3://abc?endpoint=ftp://hush",
                          "s3://abc?endpoint=http://",
                          "s3://abc?endpoint=http://id:hush@host",
                          "s3://abc?endpoint=http://host:hush",
                          "s3://abc?endpoint=http://host?hush"}) {
    const Status status = CanonicalS3Url(url).status();
    EXPECT_EQ(ReasonOf(status), Reason::kBadRequest) << url;
    EXPECT_EQ(MessageOf(status).find("ush"), std::string_view::npos) << url;
  }
  SetVariable("AWS_ENDPOINT_URL", "host:9000");
  EXPECT_THAT(CanonicalS3Url("s3://abc").status(),
              FailsWith(Reason::kBadRequest, "AWS_ENDPOINT_URL must"));
}

TEST_F(S3SettingsTest, PrefersVariablesToTheFile) {
  EXPECT_EQ(Found(), "none");
  WriteCredentials(
      "\xEF\xBB\xBF# note\r\n[default]\r\nAWS_Access_Key_Id=a ; note\r\n"
      "aws_secret_access_key = \"b/+=\"\r\n\r\n[ other ]\r\nregion = r\r\naws_access_key_id: c\r\n"
      "aws_secret_access_key = d#\r\naws_session_token = e==");
  EXPECT_EQ(Found(), "a,b/+=,");
  SetVariable("AWS_PROFILE", "other");
  EXPECT_EQ(Found(), "c,d#,e==");
  SetVariable("AWS_PROFILE", "third");
  EXPECT_THAT(FindS3Credentials().status(), FailsWith(Reason::kDestinationUnavailable, "[third]"));
  SetVariable("AWS_SHARED_CREDENTIALS_FILE", scratch_ / "missing");
  EXPECT_EQ(Found(), "none");
  SetVariable("AWS_ACCESS_KEY_ID", "f");
  EXPECT_THAT(FindS3Credentials().status(), FailsWith(Reason::kDestinationUnavailable, "set both"));
  SetVariable("AWS_SECRET_ACCESS_KEY", "g");
  SetVariable("AWS_SESSION_TOKEN", "h");
  EXPECT_EQ(Found(), "f,g,h");
}

TEST_F(S3SettingsTest, RefusesBadFilesWithoutQuotingThem) {
  for (const char* text : {"aws_secret_access_key = hush", "[hush", "[default]\nhush",
                           "[default]\naws_secret_access_key = hush",
                           "[default]\naws_access_key_id = a\naws_access_key_id = hush"}) {
    WriteCredentials(text);
    const Status status = FindS3Credentials().status();
    EXPECT_THAT(status, FailsWith(Reason::kDestinationUnavailable, ".aws/credentials")) << text;
    EXPECT_EQ(MessageOf(status).find("hush"), std::string_view::npos) << text;
  }
}

TEST_F(S3SettingsTest, OpeningNeedsWellFormedCredentials) {
  const std::string url = "s3://abc?endpoint=http://127.0.0.1";
  const Status status = OpenS3Store({url, std::nullopt}, &executor_).status();
  EXPECT_EQ(ReasonOf(status), Reason::kDestinationUnavailable);
  EXPECT_TRUE(MetadataOf(status).contains(archive::kNoCredentialsMetadata));
  EXPECT_THAT(OpenS3Store({url, archive::S3Credentials{"a", "b", "c\r\nd"}}, &executor_).status(),
              FailsWith(Reason::kDestinationUnavailable, "invalid character"));
}

}  // namespace
}  // namespace flotilla::storage
