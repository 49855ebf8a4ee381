// What the tests of the stores share: blocking calls, variables and a temporary directory.
#pragma once

#include <gmock/gmock.h>

#include <cstdlib>
#include <filesystem>
#include <future>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "archive/storage/stores.h"
#include "base/check.h"
#include "base/real_executor.h"

namespace flotilla::storage {

MATCHER_P2(FailsWith, reason, text, "") {
  return ReasonOf(arg) == reason && MessageOf(arg).find(text) != std::string_view::npos;
}

// Returns a callback that fulfills `future`.
template <class Result>
UniqueFunction<void(Result)> Into(std::future<Result>& future) {
  std::promise<Result> promise;
  future = promise.get_future();
  return [promise = std::move(promise)](Result result) mutable {
    promise.set_value(std::move(result));
  };
}

// Starts without AWS variables and with an empty home directory, and restores the variables.
class StoreTest : public testing::Test {
 protected:
  StoreTest() {
    std::string pattern = testing::TempDir() + "flotilla-store-" + std::string(6, 'X');
    CHECK(mkdtemp(pattern.data()) != nullptr);
    scratch_ = pattern;
    for (const char* name :
         {"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_PROFILE",
          "AWS_SHARED_CREDENTIALS_FILE", "AWS_REGION", "AWS_DEFAULT_REGION", "AWS_ENDPOINT_URL",
          "AWS_ENDPOINT_URL_S3", "AWS_CA_BUNDLE", "AWS_CONFIG_FILE", "AWS_WEB_IDENTITY_TOKEN_FILE",
          "AWS_ROLE_ARN", "AWS_ROLE_SESSION_NAME", "AWS_ENDPOINT_URL_STS"}) {
      SetVariable(name, "");
    }
    SetVariable("HOME", scratch_);
    SetVariable("no_proxy", "127.0.0.1");
  }
  ~StoreTest() override {
    executor_.Stop();
    std::filesystem::remove_all(scratch_);
    for (const auto& [name, value] : saved_) {
      value ? setenv(name.c_str(), value->c_str(), 1) : unsetenv(name.c_str());
    }
  }

  void SetVariable(const std::string& name, const std::string& value) {
    const char* old = std::getenv(name.c_str());
    saved_.try_emplace(name, old == nullptr ? std::nullopt : std::optional<std::string>(old));
    setenv(name.c_str(), value.c_str(), 1);
  }

  Status Put(const std::string& name, std::string data) {
    std::future<Status> result;
    store_->Put(name, Bytes(std::move(data)), Into(result));
    return result.get();
  }
  StatusOr<Bytes> Get(const std::string& name) {
    std::future<StatusOr<Bytes>> result;
    store_->Get(name, Into(result));
    return result.get();
  }
  Status Delete(const std::string& name) {
    std::future<Status> result;
    store_->Delete(name, Into(result));
    return result.get();
  }
  StatusOr<std::vector<archive::ObjectInfo>> List(const std::string& folder,
                                                  std::size_t limit = SIZE_MAX) {
    std::future<StatusOr<std::vector<archive::ObjectInfo>>> result;
    store_->List(folder, limit, Into(result));
    return result.get();
  }
  // Returns "NAME:BYTES" for each object.
  std::vector<std::string> Listed(const std::string& folder, std::size_t limit = SIZE_MAX) {
    const std::vector<archive::ObjectInfo> objects = List(folder, limit).value();
    std::vector<std::string> lines;
    for (const archive::ObjectInfo& object : objects) {
      lines.push_back(object.name + ":" + std::to_string(object.bytes));
    }
    return lines;
  }

  std::filesystem::path scratch_;
  RealExecutor executor_{1};
  std::shared_ptr<archive::ObjectStore> store_;

 private:
  std::map<std::string, std::optional<std::string>> saved_;
};

}  // namespace flotilla::storage
