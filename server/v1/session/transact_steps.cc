// What the requests of a Transact stream do, once it is their turn.

#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "kv/format/slots.h"
#include "server/v1/codec/api_codec.h"
#include "server/v1/codec/authorize.h"
#include "server/v1/session/transact_session.h"

namespace flotilla {

template <class Decode, class Then>
void TransactSession::Decoded(const std::shared_ptr<Step>& step, Decode decode, Then then) {
  DecodeOrRefresh(
      *gateway_, step->deadline,
      [gateway = gateway_, decode = std::move(decode)] {
        KeyspaceNames names(gateway);
        return decode(names);
      },
      std::move(then));
}

Status TransactSession::AdmitTransaction(Step& step) {
  const auth::Permit permit = auth::PermitOf(options_.caller);
  step.losses = permit.standing().losses;
  RETURN_IF_ERROR(AuthorizeStep(step.request, "", permit));
  ASSIGN_OR_RETURN(step.slot, permit.OpenTransaction());
  return absl::OkStatus();
}

void TransactSession::RunAlone(const std::shared_ptr<Step>& step) {
  if (const Status admitted = AdmitTransaction(*step); !admitted.ok()) {
    return Executed(*step, admitted);
  }
  Decoded(
      step,
      [step](KeyspaceNames& names) { return Decode(*step->request.mutable_execute(), names); },
      [self = shared_from_this(), step](StatusOr<OneShotTxn> plan) {
        if (!plan.ok()) return self->Executed(*step, plan.status());
        if (plan->Reads()) {
          step->plan = std::make_unique<OneShotTxn>(*plan);
        }
        self->RunPlan(step, *std::move(plan));
      });
}

void TransactSession::RunPlan(const std::shared_ptr<Step>& step, OneShotTxn plan) {
  // The second closure keeps both alive for the first.
  execute_(
      std::move(plan), step->deadline,
      [this, open = step.get()](std::size_t bytes) { return TakeRoom(*open, bytes); },
      [self = shared_from_this(), step](StatusOr<OneShotResult> result) {
        if (step->room_wanted == 0) return self->Executed(*step, std::move(result));
        self->PutOff(nullptr, step, std::exchange(step->room_wanted, 0));
      });
}

bool TransactSession::TakeRoom(Step& step, std::size_t bytes) {
  if (bytes <= std::max(step.room, kRoomBytesMin)) return true;
  if (put_off_.Take(bytes - step.room)) {
    step.room = bytes;
    return true;
  }
  // It may read more yet: it is not to begin anew for each of its reads.
  step.room_wanted = std::max(bytes, 2 * step.room);
  return false;
}

void TransactSession::Executed(Step& step, StatusOr<OneShotResult> result) {
  step.slot = nullptr;
  {
    std::lock_guard lock(mutex_);
    --requests_;
    bytes_ -= step.bytes;
  }
  if (!result.ok()) {
    Refuse(step.request, step.arrived, result.status());
    return GiveRoomBack(step);
  }
  Count(step.request, step.arrived, absl::OkStatus());
  v1::TransactResponse message;
  v1::TxnResponse& response = *message.add_responses();
  response.set_id(step.request.id());
  EncodeExecuted(*result, *response.mutable_executed());
  Emit(std::move(message));
  GiveRoomBack(step);
}

void TransactSession::Begin(const LanePtr& lane, const std::shared_ptr<Step>& step) {
  bool in_use = false;
  {
    std::lock_guard lock(mutex_);
    in_use = lane->txn != nullptr;
  }
  if (in_use) {
    Finish(lane, *step,
           Error(Reason::kBadRequest,
                 fmt::format("transaction {} is already open on this stream: end it first, or "
                             "choose another number",
                             step->request.transaction())));
    return;
  }
  if (const Status admitted = AdmitTransaction(*step); !admitted.ok()) {
    return Finish(lane, *step, admitted);
  }
  Decoded(
      step, [step](KeyspaceNames& names) { return Decode(step->request.begin(), names); },
      [self = shared_from_this(), lane, step](StatusOr<DecodedBegin> decoded) {
        if (!decoded.ok()) {
          self->Finish(lane, *step, decoded.status());
          return;
        }
        const MeteredGateway route{self->gateway_, self->options_.memory.get(),
                                   self->options_.caller};
        decoded->options.meter = route.NewTransactionMeter();
        self->transactions_->Begin(decoded->options, step->deadline,
                                   [self, lane, step, begin = *decoded](
                                       const StatusOr<std::shared_ptr<Transaction>>& begun) {
                                     self->Begun(lane, step, begin, begun);
                                   });
      });
}

void TransactSession::Begun(const LanePtr& lane, const std::shared_ptr<Step>& step,
                            const DecodedBegin& decoded,
                            const StatusOr<std::shared_ptr<Transaction>>& begun) {
  if (!begun.ok()) {
    Finish(lane, *step, begun.status());
    return;
  }
  bool closed = false;
  {
    std::lock_guard lock(mutex_);
    closed = closed_;
    if (!closed) lane->txn = *begun;
    lane->failed = absl::OkStatus();
    lane->keyspace = decoded.keyspace;
    lane->keyspace_name = step->request.begin().keyspace();
    lane->locks_reads = decoded.options.locking == Locking::kPessimistic &&
                        decoded.options.isolation == kv::Isolation::kSerializable;
    lane->losses = step->losses;
    lane->slot = std::move(step->slot);
    // At the lower levels each reads as of another moment, which must not run backwards.
    lane->reads_together =
        decoded.options.read_only || decoded.options.isolation >= kv::Isolation::kRepeatableRead;
  }
  if (closed) (*begun)->RollBack();
  v1::TxnResponse response;
  response.mutable_begun()->set_transaction_id((*begun)->id().value());
  response.mutable_begun()->set_read_timestamp((*begun)->start().value());
  response.mutable_begun()->set_node_id(gateway_->self().value());
  Finish(lane, *step, std::move(response));
}

void TransactSession::Get(const LanePtr& lane, const std::shared_ptr<Step>& step) {
  Decoded(
      step,
      [lane, step](KeyspaceNames& names) {
        v1::TxnRequest read = step->request;  // which may be made again
        return read.has_get() ? Decode(*read.mutable_get(), lane->keyspace, names)
                              : Decode(*read.mutable_batch_get(), lane->keyspace, names);
      },
      [self = shared_from_this(), lane, step](StatusOr<DecodedGet> decoded) {
        if (!decoded.ok()) return self->Finish(lane, *step, decoded.status());
        step->txn->Get(decoded->keyspace, std::move(decoded->keys), decoded->lock, step->deadline,
                       [self, lane, step](StatusOr<std::vector<kv::GetResult>> got) {
                         Status status =
                             got.ok() ? kv::CheckedValueBytes(*got).status() : got.status();
                         if (!status.ok()) return self->Finish(lane, *step, status);
                         v1::TxnResponse response;
                         if (step->request.has_get()) {
                           EncodeResult(got->front(), *response.mutable_get());
                         } else {
                           v1::TxnGetResults& all = *response.mutable_batch_get();
                           for (kv::GetResult& one : *got) EncodeResult(one, *all.add_results());
                         }
                         self->FinishRead(lane, step, std::move(response));
                       });
      });
}

void TransactSession::Scan(const LanePtr& lane, const std::shared_ptr<Step>& step) {
  Decoded(
      step,
      [lane, step](KeyspaceNames& names) {
        v1::TxnScan read = step->request.scan();  // which may be made again
        return Decode(read, lane->keyspace, step->txn->id(), names);
      },
      [self = shared_from_this(), lane, step](StatusOr<DecodedScan> decoded) {
        if (!decoded.ok()) return self->Finish(lane, *step, decoded.status());
        const bool locks = decoded->lock ? decoded->lock->patience != LockPatience::kSkipLocked
                                         : lane->locks_reads;
        if (locks && kv::IsHashed(decoded->request.keyspace)) {
          const Status allowed = AuthorizeShardLocks(step->request.scan(), lane->keyspace_name,
                                                     auth::PermitOf(self->options_.caller));
          if (!allowed.ok()) return self->Finish(lane, *step, allowed);
        }
        step->txn->Scan(
            std::move(decoded->request), decoded->lock, step->deadline,
            [self, lane, step, token = std::move(decoded->token)](StatusOr<kv::ScanPage> page) {
              if (!page.ok()) return self->Finish(lane, *step, page.status());
              v1::TxnResponse response;
              EncodeRows(page->rows, *response.mutable_scan()->mutable_rows());
              if (page->more) {
                response.mutable_scan()->set_continuation_token(
                    EncodeScanToken(token, page->resume_key));
              }
              self->FinishRead(lane, step, std::move(response));
            });
      });
}

void TransactSession::Write(const LanePtr& lane, const std::shared_ptr<Step>& step) {
  Decoded(
      step,
      [lane, step](KeyspaceNames& names) {
        return step->request.has_put()
                   ? Decode(*step->request.mutable_put(), lane->keyspace, names)
                   : Decode(*step->request.mutable_delete_(), lane->keyspace, names);
      },
      [self = shared_from_this(), lane, step](StatusOr<TxnMutation> decoded) {
        if (!decoded.ok()) return self->Finish(lane, *step, decoded.status());
        std::vector<TxnMutation> mutations;
        mutations.push_back(*std::move(decoded));
        step->txn->Write(
            std::move(mutations), step->deadline,
            [self, lane, step](const Status& status) { self->Finish(lane, *step, status); });
      });
}

void TransactSession::Savepoint(const LanePtr& lane, const std::shared_ptr<Step>& step) {
  const v1::TxnRequest& request = step->request;
  const bool sets = request.has_set_savepoint();
  const std::string& name = sets ? request.set_savepoint().name() : request.roll_back_to().name();
  Status status = CheckSavepoint(name);
  if (status.ok()) status = sets ? step->txn->SetSavepoint(name) : step->txn->RollBackTo(name);
  if (status.ok()) {
    std::lock_guard lock(mutex_);
    lane->failed = absl::OkStatus();
  }
  Finish(lane, *step, status);
}

void TransactSession::Commit(const LanePtr& lane, const std::shared_ptr<Step>& step) {
  step->txn->Commit(step->deadline,
                    [self = shared_from_this(), lane, step](const StatusOr<Timestamp>& end) {
                      if (!end.ok()) {
                        step->txn->RollBack();
                        return self->Finish(lane, *step, end.status());
                      }
                      v1::TxnResponse response;
                      v1::TxnCommitted& committed = *response.mutable_committed();
                      committed.set_timestamp(end->value());
                      const TxnHome home = step->txn->home();
                      committed.set_group_id(home.group.value());
                      committed.set_leader_id(home.leader.value());
                      self->Finish(lane, *step, std::move(response));
                    });
}

void TransactSession::ConfirmAndRollBack(const LanePtr& lane, const std::shared_ptr<Step>& step) {
  step->txn->ConfirmAndRollBack(step->deadline,
                                [self = shared_from_this(), lane, step](const Status& confirmed) {
                                  self->Finish(lane, *step, confirmed);
                                });
}

}  // namespace flotilla
