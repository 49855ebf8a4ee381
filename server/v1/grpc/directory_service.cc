#include "server/v1/grpc/directory_service.h"

#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "base/coding.h"
#include "kv/format/key_codec.h"
#include "kv/format/slots.h"
#include "kv/types/limits.h"
#include "server/v1/codec/directory_codec.h"
#include "server/v1/codec/explain.h"
#include "server/v1/codec/page_token.h"
#include "server/v1/codec/redact.h"
#include "server/v1/codec/replication_codec.h"
#include "server/v1/grpc/client_addresses.h"
#include "server/v1/grpc/directory_stream.h"
#include "server/v1/grpc/paging.h"
#include "server/v1/grpc/response_budget.h"
#include "server/v1/grpc/rpc.h"
#include "shard/directory/keyspace_lifecycle.h"

namespace flotilla {
namespace {

constexpr std::uint8_t kShardsListing = 1;
constexpr std::uint8_t kJobsListing = 2;
// Its tokens name a group, where those of kShardsListing would reveal a key.
constexpr std::uint8_t kRedactedShardsListing = 3;
constexpr std::uint32_t kTimestampsMax = 1 << 18;
// Of the time that a listing has, so much is for asking leaders.
constexpr Duration kSurveyTime = std::chrono::seconds(1);

using Status = flotilla::Status;

Status NoSuchKeyspace(const std::string& name) {
  return Error(
      Reason::kKeyspaceNotFound,
      fmt::format(
          "there is no keyspace {}: create it, or run `kvctl keyspace list` to see the keyspaces",
          name));
}

StatusOr<const KeyspaceDescriptor*> FindKeyspace(const DirectoryImage& image,
                                                 const std::string& name) {
  const KeyspaceDescriptor* found = name.empty() ? image.FindDefault() : image.FindKeyspace(name);
  if (found == nullptr) return NoSuchKeyspace(name.empty() ? "default" : name);
  return found;
}

// The shards that a listing is about, in the order of their keys, and where the next page begins.
struct ShardPage {
  std::vector<const ShardDescriptor*> shards;
  const ShardDescriptor* resume = nullptr;
};

Status CheckKeyspaceAdmin(const GuardedCall& call, const std::string& keyspace) {
  return call.permit().CheckRange(auth::Permission::kAdmin, BaseName(keyspace), "", "");
}

// Otherwise the administrator of a keyspace could lift its own quota.
template <class Request>
Status CheckKeyspaceSettings(const GuardedCall& call, const Request& request) {
  RETURN_IF_ERROR(CheckKeyspaceAdmin(call, request.name()));
  return !request.has_quota() || call.permit().rights().admin()
             ? absl::OkStatus()
             : call.permit().Deny("set a quota, which needs the role admin");
}

void AddListedKeyspace(const KeyspaceDescriptor& keyspace, const DirectoryImage& image,
                       const GuardedCall& call, v1::ListKeyspacesResponse& response) {
  v1::Keyspace& out = *response.add_keyspaces();
  EncodeWithCount(keyspace, image, out);
  if (call.permit().rights().admin()) out.set_lease_id_mask(keyspace.lease_space.mask);
}

std::string ShardPageToken(const ShardDescriptor& resume, const auth::Rights& rights) {
  return rights.ReadsEverything() ? EncodePageToken(kShardsListing, resume.start)
                                  : EncodePageToken(kRedactedShardsListing, RowKey(resume.group));
}

StatusOr<std::string> ShardPageStart(const std::string& token, const DirectoryImage& image,
                                     const auth::Rights& rights) {
  if (token.empty() || rights.ReadsEverything()) return DecodePageToken(kShardsListing, token);
  ASSIGN_OR_RETURN(const std::string row, DecodePageToken(kRedactedShardsListing, token));
  const StatusOr<RowId> id = ParseRowKey(row);
  const ShardDescriptor* const shard = id.ok() ? image.Find(id->group()) : nullptr;
  if (shard != nullptr) return shard->start;
  return Error(Reason::kBadToken, "the shards have changed since the last page: list them again");
}

StatusOr<ShardPage> PageOf(const DirectoryImage& image, const v1::ListShardsRequest& request,
                           const auth::Permit& permit) {
  if (!request.keyspace().empty()) RETURN_IF_ERROR(permit.CheckSees(request.keyspace()));
  ASSIGN_OR_RETURN(std::string start, ShardPageStart(request.page_token(), image, permit.rights()));
  ShardPage page;
  if (request.group_id() != 0) {
    const ShardDescriptor* shard = image.Find(GroupId(request.group_id()));
    if (shard == nullptr) {
      return Error(Reason::kShardNotFound,
                   fmt::format("there is no shard {}: run `kvctl shard list` to see the shards",
                               request.group_id()));
    }
    page.shards.push_back(shard);
    return page;
  }
  std::string end(kv::kKeysEnd);
  if (!request.keyspace().empty()) {
    ASSIGN_OR_RETURN(const KeyspaceDescriptor* keyspace, FindKeyspace(image, request.keyspace()));
    start = std::max(start, kv::KeyspaceStart(keyspace->id));
    end = kv::KeyspaceEnd(keyspace->id);
  }
  for (const ShardDescriptor* shard : image.Overlapping(start, end)) {
    if (request.node_id() != 0 && !shard->Has(NodeId(request.node_id()))) continue;
    if (page.shards.size() == PageSize(request.page_size())) {
      page.resume = shard;
      break;
    }
    page.shards.push_back(shard);
  }
  return page;
}

void EncodeNamed(const ShardDescriptor& shard, const DirectoryImage& image, v1::Shard& out) {
  Encode(shard, out);
  if (const KeyspaceDescriptor* keyspace = image.Find(shard.keyspace)) {
    out.set_keyspace(keyspace->name);
  }
}

void TakePageOfChange(v1::WatchDirectoryResponse& rest, v1::WatchDirectoryResponse& page) {
  ResponseBudget budget;
  MoveRows(*rest.mutable_keyspaces(), *page.mutable_keyspaces(), budget);
  MoveRows(*rest.mutable_shards(), *page.mutable_shards(), budget);
  rest.set_more(!rest.keyspaces().empty() || !rest.shards().empty());
  page.set_more(rest.more());
  page.set_version(rest.version());
}

Status Locate(const DirectoryImage& image, const v1::LocateKeyRequest& request,
              v1::LocateKeyResponse& response) {
  ASSIGN_OR_RETURN(const KeyspaceDescriptor* keyspace, FindKeyspace(image, request.keyspace()));
  if (request.key().empty())
    return Error(Reason::kBadRequest, "the key is empty: a key must have at least one byte");
  if (request.key().size() > kv::kKeyBytesMax) {
    return Error(Reason::kKeyTooLarge, fmt::format("the key has {} bytes; at most {} are allowed",
                                                   request.key().size(), kv::kKeyBytesMax));
  }
  const ShardDescriptor* shard = image.Locate(kv::EncodeKey(keyspace->id, request.key()));
  if (shard == nullptr) {
    return Error(
        Reason::kShardNotFound,
        fmt::format("no shard holds the key: keyspace {} is being dropped", keyspace->name));
  }
  EncodeWithCount(*keyspace, image, *response.mutable_keyspace());
  EncodeNamed(*shard, image, *response.mutable_shard());
  if (keyspace->partitioning == Partitioning::kHash) {
    response.set_slot(kv::SlotOf(request.key()).value());
  }
  for (const auto& [id, node] : image.nodes()) {
    if (shard->Has(id)) Encode(node, *response.add_nodes());
  }
  for (const std::string& reason : WhyThere(image, *keyspace, *shard, request.key())) {
    response.add_reasons(reason);
  }
  return absl::OkStatus();
}

Status List(const DirectoryImage& image, const v1::ListJobsRequest& request,
            v1::ListJobsResponse& response) {
  ASSIGN_OR_RETURN(const std::string resume, DecodePageToken(kJobsListing, request.page_token()));
  auto job = image.jobs().rbegin();
  if (resume.size() == 8) {
    const JobId below(LoadFixed64(resume.data()));
    while (job != image.jobs().rend() && !(job->first < below)) ++job;
  }
  const auto limit = static_cast<int>(PageSize(request.page_size()));
  ResponseBudget budget;
  for (; job != image.jobs().rend(); ++job) {
    if (request.running() && HasEnded(job->second)) continue;
    if (response.jobs_size() < limit) {
      Encode(job->second, *response.add_jobs());
      if (budget.KeepLast(*response.mutable_jobs())) continue;
    }
    std::string last;
    AppendFixed64(last, response.jobs().rbegin()->job_id());
    response.set_next_page_token(EncodePageToken(kJobsListing, last));
    break;
  }
  return absl::OkStatus();
}

}  // namespace

DirectoryService::DirectoryService(const Options& options, Node* node, Executor* executor,
                                   const Clock* clock, CallGate gate)
    : options_(options),
      node_(node),
      clock_(clock),
      strand_(executor->NewStrand("directory streams")),
      gate_(std::move(gate)) {}

MonoTime DirectoryService::DeadlineOf(const grpc::CallbackServerContext& context) const {
  return flotilla::DeadlineOf(context, *clock_, options_.default_timeout);
}

grpc::ServerUnaryReactor* DirectoryService::Read(
    GuardedCall* reactor, grpc::CallbackServerContext* context,
    std::function<Status(const DirectoryImage&)> answer) {
  if (reactor->refused()) return reactor;
  node_->RefreshDirectory(DeadlineOf(*context),
                          [this, reactor, answer = std::move(answer)](Status status) {
                            if (status.ok()) status = answer(*node_->DirectoryView());
                            reactor->End(status);
                          });
  return reactor;
}

grpc::ServerUnaryReactor* DirectoryService::Change(
    GuardedCall* reactor, grpc::CallbackServerContext* context,
    std::function<StatusOr<DirectoryCall>(const DirectoryImage&)> plan,
    std::function<void(const DirectoryAnswer&)> answer) {
  if (reactor->refused()) return reactor;
  const MonoTime deadline = DeadlineOf(*context);
  node_->RefreshDirectory(deadline, [this, reactor, deadline, plan = std::move(plan),
                                     answer = std::move(answer)](Status status) {
    if (!status.ok()) return reactor->End(status);
    StatusOr<DirectoryCall> call = plan(*node_->DirectoryView());
    if (!call.ok()) return reactor->End(call.status());
    node_->ChangeDirectory(*std::move(call), deadline,
                           [reactor, answer](const DirectoryAnswer& answered) {
                             if (answered.status.ok()) answer(answered);
                             reactor->End(answered.status);
                           });
  });
  return reactor;
}

void DirectoryService::Survey(MonoTime deadline, UniqueFunction<void(Loads)> done) {
  node_->ChangeDirectory(SurveyCall{}, std::min(deadline, clock_->Now() + kSurveyTime),
                         [this, done = std::move(done)](const DirectoryAnswer& answer) mutable {
                           if (answer.status.ok()) {
                             Loads loads;
                             for (const ShardSurvey& shard : answer.shards)
                               loads.emplace(shard.group, shard);
                             done(std::move(loads));
                             return;
                           }
                           node_->Info([done = std::move(done)](const NodeInfo& node) mutable {
                             Loads loads;
                             for (const GroupInfo& group : node.groups) {
                               loads.emplace(group.group,
                                             ShardSurvey{.group = group.group,
                                                         .leader = group.core.leader,
                                                         .bytes = group.sizes.disk_bytes,
                                                         .keys = group.sizes.keys_estimate});
                             }
                             done(std::move(loads));
                           });
                         });
}

// ---- keyspaces
// -----------------------------------------------------------------------------------

grpc::ServerUnaryReactor* DirectoryService::ListKeyspaces(grpc::CallbackServerContext* context,
                                                          const v1::ListKeyspacesRequest* request,
                                                          v1::ListKeyspacesResponse* response) {
  GuardedCall* const reactor = gate_.Begin(context, request);
  return Read(
      reactor, context, [reactor, request, response](const DirectoryImage& image) -> Status {
        if (!request->name().empty()) {
          RETURN_IF_ERROR(reactor->permit().CheckSees(request->name()));
          ASSIGN_OR_RETURN(const KeyspaceDescriptor* one, FindKeyspace(image, request->name()));
          AddListedKeyspace(*one, image, *reactor, *response);
          return absl::OkStatus();
        }
        for (const auto& [id, keyspace] : image.keyspaces()) {
          if (!reactor->permit().rights().Sees(BaseName(keyspace.name)) ||
              IsRetained(keyspace) != request->dropped())
            continue;
          AddListedKeyspace(keyspace, image, *reactor, *response);
        }
        return KeepPage(WholeListing::kKeyspaces, *request, *response,
                        *response->mutable_keyspaces(), &v1::Keyspace::id);
      });
}

grpc::ServerUnaryReactor* DirectoryService::CreateKeyspace(grpc::CallbackServerContext* context,
                                                           const v1::CreateKeyspaceRequest* request,
                                                           v1::CreateKeyspaceResponse* response) {
  GuardedCall* const reactor = gate_.Begin(context, request);
  if (reactor->refused() || reactor->Refuse(CheckKeyspaceSettings(*reactor, *request)))
    return reactor;
  return Change(
      reactor, context,
      [request](const DirectoryImage& image) -> StatusOr<DirectoryCall> {
        ASSIGN_OR_RETURN(CreateKeyspaceCall call, Decode(*request, image));
        return call;
      },
      [this, response](const DirectoryAnswer& answer) {
        const View image = node_->DirectoryView();
        const KeyspaceDescriptor* made = image->Find(answer.keyspace);
        if (made != nullptr) EncodeWithCount(*made, *image, *response->mutable_keyspace());
      });
}

grpc::ServerUnaryReactor* DirectoryService::AlterKeyspace(grpc::CallbackServerContext* context,
                                                          const v1::AlterKeyspaceRequest* request,
                                                          v1::AlterKeyspaceResponse* response) {
  GuardedCall* const reactor = gate_.Begin(context, request);
  if (reactor->refused() || reactor->Refuse(CheckKeyspaceSettings(*reactor, *request)))
    return reactor;
  return Change(
      reactor, context,
      [request](const DirectoryImage&) -> StatusOr<DirectoryCall> {
        ASSIGN_OR_RETURN(AlterKeyspaceCall call, Decode(*request));
        return call;
      },
      [this, request, response](const DirectoryAnswer& answer) {
        Encode(answer.unsettled, *response->mutable_unsettled());
        const View image = node_->DirectoryView();
        const KeyspaceDescriptor* now = image->FindKeyspace(request->name());
        if (now != nullptr) EncodeWithCount(*now, *image, *response->mutable_keyspace());
      });
}

grpc::ServerUnaryReactor* DirectoryService::DropKeyspace(grpc::CallbackServerContext* context,
                                                         const v1::DropKeyspaceRequest* request,
                                                         v1::DropKeyspaceResponse* response) {
  GuardedCall* const reactor = gate_.Begin(context, request);
  if (reactor->refused() || reactor->Refuse(CheckKeyspaceAdmin(*reactor, request->name())))
    return reactor;
  return Change(
      reactor, context,
      [request](const DirectoryImage&) -> StatusOr<DirectoryCall> {
        return DropKeyspaceCall{.name = request->name(), .retain = !request->purge()};
      },
      [response](const DirectoryAnswer& answer) { response->set_job_id(answer.job.value()); });
}

grpc::ServerUnaryReactor* DirectoryService::UndropKeyspace(grpc::CallbackServerContext* context,
                                                           const v1::UndropKeyspaceRequest* request,
                                                           v1::UndropKeyspaceResponse* response) {
  GuardedCall* const reactor = gate_.Begin(context, request);
  if (reactor->refused() || reactor->Refuse(CheckKeyspaceAdmin(*reactor, request->name())) ||
      (!request->into().empty() &&
       reactor->Refuse(CheckKeyspaceAdmin(*reactor, request->into())))) {
    return reactor;
  }
  return Change(
      reactor, context,
      [request](const DirectoryImage&) -> StatusOr<DirectoryCall> {
        return UndropKeyspaceCall{
            .name = request->name(), .into = request->into(), .replace = request->replace()};
      },
      [response](const DirectoryAnswer& answer) { response->set_job_id(answer.job.value()); });
}

// ---- shards
// --------------------------------------------------------------------------------------

grpc::ServerUnaryReactor* DirectoryService::ListShards(grpc::CallbackServerContext* context,
                                                       const v1::ListShardsRequest* request,
                                                       v1::ListShardsResponse* response) {
  GuardedCall* const reactor = gate_.Begin(context, request);
  if (reactor->refused()) return reactor;
  const MonoTime deadline = DeadlineOf(*context);
  node_->RefreshDirectory(deadline, [=, this](const Status& refreshed) {
    if (!refreshed.ok()) return reactor->End(refreshed);
    Survey(deadline, [=, this](const Loads& loads) {
      const View image = node_->DirectoryView();
      StatusOr<ShardPage> page = PageOf(*image, *request, reactor->permit());
      if (!page.ok()) return reactor->End(page.status());
      ResponseBudget budget;
      for (const ShardDescriptor* shard : page->shards) {
        v1::Shard& out = *response->add_shards();
        EncodeNamed(*shard, *image, out);
        if (!Redact(reactor->permit().rights(), *image, out)) {
          response->mutable_shards()->RemoveLast();
          continue;
        }
        const auto load = loads.find(shard->group);
        if (load != loads.end()) Encode(load->second, *out.mutable_load());
        if (budget.KeepLast(*response->mutable_shards())) continue;
        page->resume = shard;
        break;
      }
      if (page->resume != nullptr) {
        response->set_next_page_token(ShardPageToken(*page->resume, reactor->permit().rights()));
      }
      reactor->End(absl::OkStatus());
    });
  });
  return reactor;
}

grpc::ServerUnaryReactor* DirectoryService::LocateKey(grpc::CallbackServerContext* context,
                                                      const v1::LocateKeyRequest* request,
                                                      v1::LocateKeyResponse* response) {
  GuardedCall* const reactor = gate_.Begin(context, request);
  if (reactor->refused() || reactor->Refuse(reactor->permit().CheckKey(
                                auth::Permission::kRead, request->keyspace(), request->key())))
    return reactor;
  const MonoTime deadline = DeadlineOf(*context);
  node_->RefreshDirectory(deadline, [=, this](const Status& refreshed) {
    if (!refreshed.ok()) return reactor->End(refreshed);
    Survey(deadline, [=, this](const Loads& loads) {
      const View image = node_->DirectoryView();
      const Status status = Locate(*image, *request, *response);
      Redact(reactor->permit().rights(), *image, *response->mutable_shard());
      if (response->shard().keys_hidden()) response->clear_reasons();
      UseClientAddresses(*node_, *response->mutable_nodes());
      const auto load = loads.find(GroupId(response->shard().group_id()));
      if (status.ok() && load != loads.end()) {
        Encode(load->second, *response->mutable_shard()->mutable_load());
      }
      reactor->End(status);
    });
  });
  return reactor;
}

grpc::ServerUnaryReactor* DirectoryService::SplitShard(grpc::CallbackServerContext* context,
                                                       const v1::SplitShardRequest* request,
                                                       v1::JobResponse* response) {
  return Change(
      gate_.Begin(context, request), context,
      [request](const DirectoryImage& image) -> StatusOr<DirectoryCall> {
        ASSIGN_OR_RETURN(SplitCall call, Decode(*request, image));
        return call;
      },
      [response](const DirectoryAnswer& answer) { response->set_job_id(answer.job.value()); });
}

grpc::ServerUnaryReactor* DirectoryService::MergeShards(grpc::CallbackServerContext* context,
                                                        const v1::MergeShardsRequest* request,
                                                        v1::JobResponse* response) {
  return Change(
      gate_.Begin(context, request), context,
      [request](const DirectoryImage&) -> StatusOr<DirectoryCall> {
        return MergeCall{.left = GroupId(request->group_id())};
      },
      [response](const DirectoryAnswer& answer) { response->set_job_id(answer.job.value()); });
}

grpc::ServerUnaryReactor* DirectoryService::UnpinShard(grpc::CallbackServerContext* context,
                                                       const v1::UnpinShardRequest* request,
                                                       v1::UnpinShardResponse* /*response*/) {
  return Change(
      gate_.Begin(context, request), context,
      [request](const DirectoryImage&) -> StatusOr<DirectoryCall> {
        return UnpinCall{.group = GroupId(request->group_id())};
      },
      [](const DirectoryAnswer&) {});
}

grpc::ServerUnaryReactor* DirectoryService::MoveReplica(grpc::CallbackServerContext* context,
                                                        const v1::MoveReplicaRequest* request,
                                                        v1::JobResponse* response) {
  return Change(
      gate_.Begin(context, request), context,
      [request](const DirectoryImage&) -> StatusOr<DirectoryCall> {
        ASSIGN_OR_RETURN(const MoveCall call, Decode(*request));
        return call;
      },
      [response](const DirectoryAnswer& answer) { response->set_job_id(answer.job.value()); });
}

// ---- jobs
// ----------------------------------------------------------------------------------------

grpc::ServerUnaryReactor* DirectoryService::ListJobs(grpc::CallbackServerContext* context,
                                                     const v1::ListJobsRequest* request,
                                                     v1::ListJobsResponse* response) {
  return Read(gate_.Begin(context, request), context,
              [request, response](const DirectoryImage& image) {
                return List(image, *request, *response);
              });
}

grpc::ServerUnaryReactor* DirectoryService::CancelJob(grpc::CallbackServerContext* context,
                                                      const v1::CancelJobRequest* request,
                                                      v1::CancelJobResponse*) {
  GuardedCall* const reactor = gate_.Begin(context, request);
  return Change(
      reactor, context,
      [request, reactor](const DirectoryImage& image) -> StatusOr<DirectoryCall> {
        const JobRecord* const job = image.Find(JobId(request->job_id()));
        if (!reactor->permit().rights().admin() &&
            (job == nullptr || job->kind != JobKind::kBackup)) {
          return reactor->permit().Deny("cancel other jobs than backups");
        }
        return CancelJobCall{.job = JobId(request->job_id())};
      },
      [](const DirectoryAnswer&) {});
}

grpc::ServerWriteReactor<v1::WatchJobsResponse>* DirectoryService::WatchJobs(
    grpc::CallbackServerContext* context, const v1::WatchJobsRequest* request) {
  const JobId wanted(request->job_id());
  // What the reader has.
  auto told = std::make_shared<std::map<JobId, JobRecord>>();
  auto begun = std::make_shared<bool>(false);
  return DirectoryStream<v1::WatchJobsResponse>::Start(
      gate_.AdmitStream<v1::WatchJobsRequest>(*context), node_, strand_.get(), DeadlineOf(*context),
      [wanted, told, begun](const View& image, v1::WatchJobsResponse& out) -> StatusOr<StreamStep> {
        if (wanted && image->Find(wanted) == nullptr) {
          if (!told->empty()) return StreamStep::kEnd;  // it ended, and was forgotten
          return Error(Reason::kJobNotFound,
                       fmt::format("there is no job {}: run `kvctl job list` to see the jobs",
                                   wanted.value()));
        }
        const bool first = !std::exchange(*begun, true);
        ResponseBudget budget;
        for (const auto& [id, job] : image->jobs()) {
          if (wanted && id != wanted) continue;
          const auto known = told->find(id);
          if (known != told->end() && known->second == job) continue;
          // What had ended before is no news, unless it was asked for.
          if (!first || wanted || !HasEnded(job)) {
            Encode(job, *out.add_jobs());
            // The next message has it.
            if (!budget.KeepLast(*out.mutable_jobs())) continue;
          }
          (*told)[id] = job;
        }
        std::erase_if(*told, [&](const auto& one) { return image->Find(one.first) == nullptr; });
        if (out.jobs_size() > 0) return StreamStep::kSend;
        const bool over = wanted && HasEnded(*image->Find(wanted));
        return over ? StreamStep::kEnd : StreamStep::kWait;
      });
}

grpc::ServerWriteReactor<v1::WatchDirectoryResponse>* DirectoryService::WatchDirectory(
    grpc::CallbackServerContext* context, const v1::WatchDirectoryRequest* request) {
  auto told = std::make_shared<View>();
  // Null unless the stream is paged.
  const auto rest = request->paged() ? std::make_shared<v1::WatchDirectoryResponse>() : nullptr;
  CallAdmission admission = gate_.AdmitStream<v1::WatchDirectoryRequest>(*context);
  const std::shared_ptr<auth::Caller> caller = admission.caller;
  return DirectoryStream<v1::WatchDirectoryResponse>::Start(
      std::move(admission), node_, strand_.get(), DeadlineOf(*context),
      [told, rest, caller, node = node_](const View& image,
                                         v1::WatchDirectoryResponse& out) -> StatusOr<StreamStep> {
        if (rest != nullptr && rest->more()) {
          TakePageOfChange(*rest, out);
          return StreamStep::kSend;
        }
        const auth::Permit permit = auth::PermitOf(caller);
        // The user may now see other keyspaces and shards than it was told.
        if (*told != nullptr && (*told)->access() != image->access()) *told = nullptr;
        EncodeChange(told->get(), *image, out);
        Redact(permit.rights(), *image, out);
        UseClientAddresses(*node, *out.mutable_nodes());
        *told = image;
        if (!HasRows(out)) return StreamStep::kWait;
        if (rest != nullptr) {
          rest->set_version(out.version());
          rest->mutable_keyspaces()->Swap(out.mutable_keyspaces());
          rest->mutable_shards()->Swap(out.mutable_shards());
          TakePageOfChange(*rest, out);
        }
        return StreamStep::kSend;
      });
}

// ---- time
// ----------------------------------------------------------------------------------------

grpc::ServerUnaryReactor* DirectoryService::GetTimestamp(grpc::CallbackServerContext* context,
                                                         const v1::GetTimestampRequest* request,
                                                         v1::GetTimestampResponse* response) {
  GuardedCall* const reactor = gate_.Begin(context, request);
  if (reactor->refused()) return reactor;
  const std::uint32_t count = std::max(request->count(), 1u);
  if (count > kTimestampsMax) {
    reactor->End(Error(Reason::kBadRequest,
                       fmt::format("the request is for {} timestamps; at most {} are allowed",
                                   count, kTimestampsMax)));
    return reactor;
  }
  node_->TakeTimestamps(count, DeadlineOf(*context),
                        [reactor, response, count](const StatusOr<Timestamp>& first) {
                          if (first.ok()) {
                            response->set_timestamp(first->value());
                            response->set_count(count);
                          }
                          reactor->End(first.status());
                        });
  return reactor;
}

}  // namespace flotilla
