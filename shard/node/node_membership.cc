// Becoming a member: forming a cluster, joining one, and letting others in.

#include <spdlog/fmt/fmt.h>

#include <utility>

#include "base/check.h"
#include "shard/node/node_impl.h"
#include "shard/request/answers.h"

namespace flotilla {
namespace {

constexpr Duration kAdmissionTimeout = std::chrono::seconds(4);
constexpr Duration kJoinRetryPause = std::chrono::seconds(1);
constexpr std::size_t kMetMax = 256;

Bytes YesOrNo(bool yes) { return Bytes(std::string(1, yes ? '\1' : '\0')); }

}  // namespace

void NodeImpl::StartFormation() {
  Formation::Options options;
  options.uuid = identity_.uuid;
  options.address = options_.advertise_address;
  options.join = options_.join;
  options.expect = options_.bootstrap_expect;
  options.promote = options_.promote_joined;
  options.seed = random_.Next();
  options.newest_version = options_.newest_cluster_version;
  Formation::World world;
  world.transport = world_.transport;
  world.clock = world_.clock;
  world.strand = control_.get();
  world.logger = world_.logger;
  world.found = [this](const Founding& founding, UniqueFunction<void(Status)> done) {
    Found(founding, std::move(done));
  };
  world.join = [this](const Admission& admission) {
    Identity identity = identity_;
    identity.cluster = admission.cluster;
    identity.node = admission.node;
    identity.data_version = identity.cluster_version = admission.cluster_version;
    JoinAs(identity, admission.members.records);
  };
  formation_ = std::make_shared<Formation>(options, world);
  if (options_.bootstrap_expect == 0) state_ = NodeState::kJoining;
  formation_->Start();
}

Hello NodeImpl::OwnHello() const {
  std::lock_guard lock(mutex_);
  Hello hello;
  hello.uuid = identity_.uuid;
  hello.address = options_.advertise_address;
  hello.expect = options_.bootstrap_expect;
  hello.cluster = identity_.cluster;
  if (identity_.founding) hello.founding = EncodeFounding(*identity_.founding);
  hello.members = KnownMembers();
  hello.newest_version = options_.newest_cluster_version;
  return hello;
}

Members NodeImpl::KnownMembers() const {
  Members members;
  members.next_node = next_node_;
  for (const auto& [node, address] : addresses_) {
    members.records.push_back({.node = node, .uuid = {}, .address = address, .promote = false});
  }
  return members;
}

void NodeImpl::AnswerAddressCall(raft::PeerMethod method, Bytes body,
                                 UniqueFunction<void(StatusOr<Bytes>)> reply) {
  // On a transport's thread; everything about formation lives on the control strand.
  control_->Post([this, method, body = std::move(body), reply = std::move(reply)]() mutable {
    if (stopping_.load()) {
      reply(StoppingError());
      return;
    }
    const bool forming = formation_ != nullptr;
    switch (method) {
      case raft::PeerMethod::kHello: {
        const StatusOr<Hello> hello = DecodeHello(body.view());
        if (hello.ok() && forming) formation_->OnHello(*hello);
        if (hello.ok() && !forming) LearnAddress(*hello);
        Hello own = OwnHello();
        if (forming) own.heard_of = formation_->HeardOf();
        reply(Bytes(EncodeHello(own)));
        return;
      }
      case raft::PeerMethod::kPropose: {
        const StatusOr<FoundingCall> call = DecodeFoundingCall(body.view());
        reply(YesOrNo(call.ok() && forming && formation_->OnPropose(*call)));
        return;
      }
      case raft::PeerMethod::kFound: {
        StatusOr<FoundingCall> call = DecodeFoundingCall(body.view());
        if (call.ok() && forming) {
          formation_->OnFound(*std::move(call), [reply = std::move(reply)](bool yes) mutable {
            reply(YesOrNo(yes));
          });
        } else {
          reply(YesOrNo(call.ok() && identity_.founding == call->founding));
        }
        return;
      }
      case raft::PeerMethod::kJoin: {
        StatusOr<JoinCall> call = DecodeJoinCall(body.view());
        if (!call.ok()) {
          reply(call.status());
        } else {
          Admit(*std::move(call), std::move(reply));
        }
        return;
      }
      case raft::PeerMethod::kIntroduce:
        if (options_.newest_cluster_version == kFirstClusterVersion) break;
        reply(guard_ ? guard_->OnRequest(body)
                     : Error(Reason::kNotReady, "this node is not a member of a cluster yet"));
        return;
      case raft::PeerMethod::kVersions:
        if (options_.newest_cluster_version == kFirstClusterVersion) break;
        upgrader_->OnRequest(body, std::move(reply));
        return;
      default:
        break;
    }
    reply(Error(Reason::kUnimplemented, "this release does not support the peer's request"));
  });
}

// Every founder writes the first groups' logs by itself, the same on all, and its identity last:
// whoever has an identity has a log that says the same.
void NodeImpl::Found(const Founding& founding, UniqueFunction<void(Status)> done) {
  const MemberRecord* const self = founding.members.FindUuid(identity_.uuid);
  CHECK(self != nullptr);
  Identity identity = identity_;
  identity.cluster = founding.cluster;
  identity.node = self->node;
  identity.founding = founding;
  identity.data_version = identity.cluster_version = founding.version;

  auto shared_done = std::make_shared<UniqueFunction<void(Status)>>(std::move(done));
  // One after the other: the last is durable only with those before it.
  const std::vector<FoundedGroup> groups = FoundedGroups(founding);
  Status queued;
  for (const FoundedGroup& group : groups) {
    raft::LogWrite write;
    write.group = group.group;
    write.hard_state = raft::HardState{.term = raft::Term(1), .vote = {}, .commit = {}};
    write.entries = group.entries;
    const bool last = group.group == groups.back().group;
    queued = log_->Append(std::move(write), [this, identity, shared_done, last](Status status) {
      if (!last) return;
      disk_->Post([this, identity, shared_done, status] {
        const Status stored = status.ok() ? directory_->StoreIdentity(identity) : status;
        control_->Post([this, identity, shared_done, stored] {
          if (!stored.ok()) {
            (*shared_done)(stored);
            return;
          }
          FinishFounding(identity, std::move(*shared_done));
        });
      });
    });
    if (!queued.ok()) break;
  }
  if (!queued.ok()) (*shared_done)(queued);
}

void NodeImpl::FinishFounding(const Identity& identity, UniqueFunction<void(Status)> done) {
  const Founding& founding = *identity.founding;
  world_.logger->info("founded cluster {:016x} as node {} of {}", identity.cluster.value(),
                      identity.node.value(), founding.members.records.size());
  {
    std::lock_guard lock(mutex_);
    identity_ = identity;
    for (const FoundedGroup& group : FoundedGroups(founding)) had_.insert(group.group);
  }
  OpenFoundedGroups(identity, std::move(done));
}

// Tried again while the disk is full.
void NodeImpl::OpenFoundedGroups(const Identity& identity, UniqueFunction<void(Status)> done) {
  disk_->Post([this, identity, done = std::move(done)]() mutable {
    Status opened;
    for (const FoundedGroup& group : FoundedGroups(*identity.founding)) {
      if (opened.ok() && !FindReplica(group.group)) {
        opened = OpenGroup(group.group, AsRecovered(group));
      }
    }
    control_->Post([this, identity, opened, done = std::move(done)]() mutable {
      if (ReasonOf(opened) == Reason::kDiskFull) {
        world_.logger->error("the initial groups cannot be opened; will retry: {}",
                             MessageOf(opened));
        control_->After(kJoinRetryPause, [this, identity, done = std::move(done)]() mutable {
          OpenFoundedGroups(identity, std::move(done));
        });
        return;
      }
      if (!opened.ok()) {
        Fatal(Annotate(opened, "opening the initial groups"));
      } else {
        BecomeMember(identity, identity.founding->members.records);
      }
      done(opened);
    });
  });
}

// The log first, so that a member without one has surely lost it.
void NodeImpl::JoinAs(const Identity& identity, const std::vector<MemberRecord>& contacts) {
  const auto stored = [this, identity, contacts](const Status& status) {
    if (ReasonOf(status) == Reason::kDiskFull) {
      control_->After(kJoinRetryPause, [this, identity, contacts] { JoinAs(identity, contacts); });
    } else if (!status.ok()) {
      Fatal(Annotate(status, "joining the cluster"));
    } else {
      world_.logger->info("joined cluster {:016x} as node {}", identity.cluster.value(),
                          identity.node.value());
      BecomeMember(identity, contacts);
    }
  };
  raft::LogWrite write;
  write.group = kDirectoryGroup;
  write.hard_state = raft::HardState();
  const Status queued = log_->Append(std::move(write), [this, identity, stored](Status logged) {
    disk_->Post([this, identity, stored, logged] {
      const Status status = logged.ok() ? directory_->StoreIdentity(identity) : logged;
      control_->Post([stored, status] { stored(status); });
    });
  });
  if (!queued.ok()) stored(queued);
}

void NodeImpl::Meet(const std::vector<MemberRecord>& contacts) {
  std::vector<raft::PeerAddress> peers;
  {
    std::lock_guard lock(mutex_);
    for (const MemberRecord& record : contacts) {
      if (!addresses_.contains(record.node) && met_.size() < kMetMax) {
        met_[record.node] = record.address;
      }
    }
    peers = Peers();
  }
  Reach(peers);
}

void NodeImpl::BecomeMember(const Identity& identity, const std::vector<MemberRecord>& contacts) {
  if (formation_) formation_->End();
  formation_ = nullptr;
  {
    std::lock_guard lock(mutex_);
    identity_ = identity;
  }
  calls_->SetSelf(identity.node);
  router_->SetSelf(identity.node);
  admin_->SetSelf(identity.node);
  if (!stopping_.load()) state_ = NodeState::kServing;
  world_.logger->info("release {}, which supports cluster versions {} to {}; cluster version {}",
                      options_.binary_version, kFirstClusterVersion.value(),
                      options_.newest_cluster_version.value(), cluster_version().value());
  FollowClusterVersion();
  world_.transport->Start(identity.cluster, identity.node, this);
  StartGossip();
  Meet(contacts);
  if (stopping_.load()) return;
  StartGuard();
  Greet();
  ProbePeers();
}

void NodeImpl::Greet() {
  Greeter::Options options;
  options.uuid = identity_.uuid;
  options.node = identity_.node;
  options.cluster = identity_.cluster;
  options.address = options_.advertise_address;
  options.join = options_.join;
  options.data_directory = directory_->path();
  options.seed = random_.Next();
  options.newest_version = options_.newest_cluster_version;
  Greeter::World world;
  world.transport = world_.transport;
  world.strand = control_.get();
  world.logger = world_.logger;
  world.members = [this] {
    std::lock_guard lock(mutex_);
    std::vector<std::string> others;
    for (const auto& [node, address] : addresses_) {
      if (node != identity_.node) others.push_back(address);
    }
    return others;
  };
  // A learner that has yet to hear of its own admission has nothing on record, rightly; but one
  // that was restarted before knows nobody whom it could answer.
  world.on_record = [this] {
    std::lock_guard lock(mutex_);
    if (addresses_.empty() && met_.empty()) return false;
    // Right after a start, only the bootstrap addresses are known, and the node may have moved.
    const auto& addresses = addresses_.empty() ? met_ : addresses_;
    const auto known = addresses.find(identity_.node);
    return known == addresses.end() || known->second == options_.advertise_address;
  };
  world.meet = [this](const Members& members) {
    Meet(members.records);
    HearOfMembers(members);
  };
  world.record_here = [this] {
    if (!Leads(kDirectoryGroup)) return;
    AdminRequest request;
    request.verb = AdminVerb::kAddMember;
    request.group = kDirectoryGroup;
    request.node = identity_.node;
    request.uuid = identity_.uuid;
    request.address = options_.advertise_address;
    admin_->Execute(std::move(request), world_.clock->Now() + kAdmissionTimeout,
                    [](const AdminResult&) {});
  };
  world.refuse = [this](const Status& status) { Fatal(status); };
  greeter_ = std::make_shared<Greeter>(options, world);
  greeter_->Start();
}

void NodeImpl::LearnAddress(const Hello& hello) {
  // A greeting does not prove who sends it. Later versions leave moves to the IdentityGuard.
  if (cluster_version() >= kVerifiedPeersVersion) return;
  NodeId node;
  {
    std::lock_guard lock(mutex_);
    if (!hello.uuid || hello.address.empty() || hello.cluster != identity_.cluster) return;
    const auto found = uuids_.find(hello.uuid);
    if (found == uuids_.end()) return;
    node = found->second;
  }
  LearnAddress(node, hello.address);
}

void NodeImpl::LearnAddress(NodeId node, const std::string& address) {
  std::vector<raft::PeerAddress> peers;
  {
    std::lock_guard lock(mutex_);
    const auto known = addresses_.find(node);
    if (known == addresses_.end() || node == identity_.node || known->second == address) return;
    world_.logger->info("node {} is reached at {} now, not at {}", node.value(), address,
                        known->second);
    known->second = address;
    learned_[node] = {.instead_of = recorded_[node], .address = address};
    peers = Peers();
  }
  Reach(peers);
}

void NodeImpl::Admit(JoinCall call, UniqueFunction<void(StatusOr<Bytes>)> reply) {
  if (!identity_.member()) {
    reply(Error(Reason::kNotReady, "the contacted node is not a member of a cluster yet"));
    return;
  }
  // A new node would be given the old address, and might never learn the new one.
  if (const std::string recorded = AddressOf(identity_.node);
      !call.member && !recorded.empty() && recorded != options_.advertise_address) {
    reply(Error(Reason::kNotReady, "this node's new address is not recorded yet"));
    return;
  }
  if (Status refusal = CheckJoin(call); !refusal.ok()) {
    Admission admission;
    admission.status = std::move(refusal);
    reply(Bytes(EncodeAdmission(admission)));
    return;
  }
  AdminRequest request;
  request.verb = AdminVerb::kAddMember;
  request.group = kDirectoryGroup;
  request.node = call.member;
  request.uuid = call.uuid;
  request.address = std::move(call.address);
  request.promote = call.promote;
  admin_->Execute(std::move(request), world_.clock->Now() + kAdmissionTimeout,
                  [this, reply = std::move(reply)](AdminResult result) mutable {
                    Admission admission;
                    admission.status = std::move(result.status);
                    admission.cluster = identity_.cluster;
                    admission.node = result.node;
                    admission.cluster_version = cluster_version();
                    {
                      std::lock_guard lock(mutex_);
                      admission.members = KnownMembers();
                    }
                    reply(Bytes(EncodeAdmission(admission)));
                  });
}

}  // namespace flotilla
