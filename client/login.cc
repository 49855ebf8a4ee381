#include "client/login.h"

#include <grpc/support/time.h>
#include <grpcpp/grpcpp.h>
#include <grpcpp/support/client_interceptor.h>

#include <map>
#include <utility>
#include <vector>

#include "client/errors.h"
#include "client/grpc_connector.h"
#include "client/internal/transport/cluster_check.h"
#include "flotilla/v1/auth.grpc.pb.h"

namespace flotilla::client {
namespace {

constexpr int kLoginTimeoutSeconds = 5;
constexpr Duration kWrongPasswordPause = std::chrono::seconds(5);

// gRPC runs it on a thread of its own, once a call has a connection.
class TokenPlugin final : public grpc::MetadataCredentialsPlugin {
 public:
  TokenPlugin(std::shared_ptr<Login> login, std::shared_ptr<Tls> tls, std::string address)
      : login_(std::move(login)), tls_(std::move(tls)), address_(std::move(address)) {}

  grpc::Status GetMetadata(grpc::string_ref, grpc::string_ref, const grpc::AuthContext&,
                           std::multimap<std::string, std::string>* metadata) override {
    const StatusOr<std::string> token = login_->Token(address_, *tls_);
    if (!token.ok()) return {grpc::StatusCode::UNAVAILABLE, DescribeLoginFailure(token.status())};
    metadata->emplace("authorization", "Bearer " + *token);
    return grpc::Status::OK;
  }

 private:
  const std::shared_ptr<Login> login_;
  const std::shared_ptr<Tls> tls_;
  const std::string address_;
};

// gRPC refuses to use a plugin without TLS. This runs on the thread that starts the call. If the
// login fails, the call has no token, and the node refuses it.
class TokenInterceptor final : public grpc::experimental::Interceptor {
 public:
  class Factory final : public grpc::experimental::ClientInterceptorFactoryInterface {
   public:
    Factory(std::shared_ptr<Login> login, std::string address)
        : login_(std::move(login)), address_(std::move(address)) {}
    Interceptor* CreateClientInterceptor(grpc::experimental::ClientRpcInfo*) override {
      return new TokenInterceptor(login_->Token(address_, nullptr));
    }

   private:
    const std::shared_ptr<Login> login_;
    const std::string address_;
  };

  explicit TokenInterceptor(StatusOr<std::string> token) : token_(std::move(token)) {}

  void Intercept(grpc::experimental::InterceptorBatchMethods* batch) override {
    using grpc::experimental::InterceptionHookPoints;
    if (token_.ok() &&
        batch->QueryInterceptionHookPoint(InterceptionHookPoints::PRE_SEND_INITIAL_METADATA)) {
      batch->GetSendInitialMetadata()->emplace("authorization", "Bearer " + *token_);
    }
    batch->Proceed();
  }

 private:
  const StatusOr<std::string> token_;
};

}  // namespace

Login::Login(std::string user, std::string password, bool allows_plaintext)
    : user_(std::move(user)),
      password_(std::move(password)),
      allows_plaintext_(allows_plaintext),
      cluster_(std::make_shared<ClusterCheck>(std::vector<std::string>())) {}

std::shared_ptr<Login> Login::WithPassword(std::string user, std::string password) {
  return std::shared_ptr<Login>(new Login(std::move(user), std::move(password), false));
}

std::shared_ptr<Login> Login::WithPlaintextPassword(std::string user, std::string password) {
  return std::shared_ptr<Login>(new Login(std::move(user), std::move(password), true));
}

void Login::AddEndpoints(const std::vector<std::string>& endpoints) {
  const std::lock_guard lock(mutex_);
  cluster_->AddEndpoints(endpoints);
}

StatusOr<std::string> Login::Token(const std::string& address, Tls& tls) {
  return Token(address, &tls);
}

StatusOr<std::string> Login::Token(const std::string& address, Tls* tls) {
  if (tls == nullptr && !allows_plaintext_)
    return Error(Reason::kBadRequest, "a password needs TLS");
  const std::lock_guard one_login(login_mutex_);
  const MonoTime asked = clock_.Now();
  if (const std::lock_guard lock(mutex_); asked < renew_at_) return token_;

  v1::LoginRequest request;
  request.set_user(user_);
  request.set_password(password_);
  v1::LoginResponse response;
  grpc::ClientContext context;
  context.set_deadline(gpr_time_add(gpr_now(GPR_CLOCK_MONOTONIC),
                                    gpr_time_from_seconds(kLoginTimeoutSeconds, GPR_TIMESPAN)));
  {
    const std::lock_guard lock(mutex_);
    cluster_->Prepare(address, context);
  }
  const grpc::Status status =
      v1::Auth::Stub(NewChannel(address, {}, tls)).Login(&context, request, &response);

  const std::lock_guard lock(mutex_);
  if (status.ok()) {
    cluster_->Learn(address, context);
    const Duration lifetime = std::chrono::seconds(response.lifetime().seconds());
    renew_at_ = asked + lifetime / 2;
    expires_at_ = asked + lifetime;
    return token_ = response.token();
  }
  Status error = FromGrpc(static_cast<int>(status.error_code()), status.error_message(),
                          status.error_details(), address);
  if (ReasonOf(error) != Reason::kUnauthenticated) {
    return clock_.Now() < expires_at_ ? token_ : error;
  }
  renew_at_ = clock_.Now() + kWrongPasswordPause;
  expires_at_ = MonoTime::min();
  return token_ = std::move(error);
}

void Login::DiscardToken() {
  const std::lock_guard lock(mutex_);
  if (token_.ok()) renew_at_ = expires_at_ = MonoTime::min();
}

std::shared_ptr<grpc::ChannelCredentials> Login::CredentialsFor(const std::string& address,
                                                                Tls& tls) {
  return grpc::CompositeChannelCredentials(
      tls.CredentialsFor(address),
      grpc::MetadataCredentialsFromPlugin(
          std::make_unique<TokenPlugin>(shared_from_this(), tls.shared_from_this(), address)));
}

std::shared_ptr<grpc::Channel> Login::NewPlaintextChannel(const std::string& address,
                                                          const grpc::ChannelArguments& arguments) {
  std::vector<std::unique_ptr<grpc::experimental::ClientInterceptorFactoryInterface>> factories;
  factories.push_back(std::make_unique<TokenInterceptor::Factory>(shared_from_this(), address));
  return grpc::experimental::CreateCustomChannelWithInterceptors(
      address, grpc::InsecureChannelCredentials(), arguments, std::move(factories));
}

}  // namespace flotilla::client
