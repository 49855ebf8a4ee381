// CallGate: identifies the caller of each RPC, and applies the RPC's rule (access_rules.h).
//
// Every handler begins here. The default gate admits everything, for tests. Any thread.
#pragma once

#include <google/protobuf/message.h>
#include <grpcpp/grpcpp.h>

#include <functional>
#include <memory>
#include <string>
#include <utility>

#include "base/status.h"
#include "base/types.h"
#include "server/auth/access_control.h"
#include "server/net/grpc_calls.h"
#include "server/v1/grpc/access_rules.h"
#include "server/v1/grpc/rpc.h"

namespace flotilla {

// The result of CallGate::Admit().
struct CallAdmission {
  Status status = {};
  // Null if the call needs no checks.
  std::shared_ptr<auth::Caller> caller = nullptr;
  auth::Permit permit = {};
  const AccessRule* rule = nullptr;
  bool tls = false;
  // Only for a stream.
  auth::Slot slot = nullptr;

  // Records an administrative change in the audit log.
  void Audit(const google::protobuf::Message& request, const Status& outcome) const;
  // For a stream: runs `end` once the caller no longer satisfies the rule, or `need`.
  void EndOnLoss(std::function<void(const Status&)> end, Need need = Need::kNothing);
  // Call it when a stream has ended.
  void Close();
};

// The reactor of a unary RPC other than a read or write of keys. It deletes itself.
class GuardedCall final : public grpc::ServerUnaryReactor {
 public:
  // It finishes at once if the call was refused.
  GuardedCall(CallAdmission admission, const google::protobuf::Message* request);

  bool refused() const { return !admission_.status.ok(); }
  const CallAdmission& admission() const { return admission_; }
  const auth::Permit& permit() const { return admission_.permit; }
  // Ends the call with the error unless it is OK. Returns whether the call has ended.
  bool Refuse(const Status& status);
  // Ends the call, which may be deleted before this returns. Use it in place of Finish().
  void End(const Status& status);

  void OnDone() override { delete this; }

 private:
  const CallAdmission admission_;
  const google::protobuf::Message* const request_;
};

// The reactor of a stream that was refused. It deletes itself.
template <class Reactor>
class RefusedStream final : public Reactor {
 public:
  explicit RefusedStream(const Status& status) { this->Finish(ToGrpc(status)); }
  void OnDone() override { delete this; }
};

class CallGate {
 public:
  CallGate() = default;
  // `control` outlives the gate's use. `on_authenticated` gets the address of each call that has
  // valid credentials. `refuses_plaintext` is for a port that accepts plaintext only from nodes.
  CallGate(auth::AccessControl* control, std::function<void(const std::string&)> on_authenticated,
           bool refuses_plaintext = false)
      : control_(control),
        on_authenticated_(std::move(on_authenticated)),
        refuses_plaintext_(refuses_plaintext) {}

  // Refuses the calls whose kClusterIdHeader names another cluster.
  void SetCluster(std::function<ClusterId()> cluster_id) { cluster_id_ = std::move(cluster_id); }

  template <class Request>
  CallAdmission Admit(const grpc::CallbackServerContext& context) const {
    return Admit(context, RuleFor(Request::descriptor()), /*stream=*/false);
  }
  template <class Request>
  CallAdmission AdmitStream(const grpc::CallbackServerContext& context) const {
    return Admit(context, RuleFor(Request::descriptor()), /*stream=*/true);
  }
  // The handler returns the result, and does nothing else if it is refused().
  template <class Request>
  GuardedCall* Begin(const grpc::CallbackServerContext* context, const Request* request) const {
    return new GuardedCall(Admit<Request>(*context), request);
  }

 private:
  CallAdmission Admit(const grpc::CallbackServerContext& context, const AccessRule* rule,
                      bool stream) const;

  auth::AccessControl* control_ = nullptr;
  std::function<void(const std::string&)> on_authenticated_;
  bool refuses_plaintext_ = false;
  std::function<ClusterId()> cluster_id_;
};

}  // namespace flotilla
