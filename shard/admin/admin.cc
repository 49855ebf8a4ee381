#include "shard/admin/admin.h"

#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <atomic>
#include <utility>

#include "base/owed.h"
#include "shard/bootstrap/formation_codec.h"
#include "shard/request/answers.h"

namespace flotilla {
namespace {

constexpr Duration kRetryPause = std::chrono::milliseconds(100);
constexpr Duration kHelloTimeout = std::chrono::seconds(2);
// An answer may get lost on its way (the asker's address has changed, say): what may be asked
// again is, after this.
constexpr Duration kAttemptMax = std::chrono::seconds(1);
// After the deadline: whoever minds it himself knows better what to say.
constexpr Duration kGrace = std::chrono::milliseconds(500);

// A second execution changes nothing. Not so a transfer to whomever is best.
bool Repeatable(const AdminRequest& request) {
  return request.verb != AdminVerb::kSnapshot &&
         (request.verb != AdminVerb::kTransfer || request.node);
}

AdminResult Failed(Status status) {
  AdminResult result;
  result.status = std::move(status);
  return result;
}

// Done as callbacks of what makes nodes, and of what is about a node that the caller knows.
auto WithNode(Admin::Done done) {
  return [done = std::move(done)](const StatusOr<NodeId>& outcome) mutable {
    AdminResult result;
    if (outcome.ok()) {
      result.node = *outcome;
    } else {
      result.status = outcome.status();
    }
    done(std::move(result));
  };
}

// For closures that a replica is to run, which may stop before.
Owed<AdminResult> Owing(Admin::Done done) {
  return Owed<AdminResult>(std::move(done), Failed(StoppingError()));
}

// It reads a little of the disk.
void FindMiddle(const std::shared_ptr<Replica>& replica, Admin::Done done) {
  replica->group().PostToApply([replica, done = Owing(std::move(done))]() mutable {
    StatusOr<std::string> key = replica->store().MiddleKey();
    AdminResult result;
    result.status = key.status();
    if (key.ok()) result.key = *std::move(key);
    done(std::move(result));
  });
}

auto StatusOnly(Admin::Done done) {
  return [done = std::move(done)](const StatusOr<NodeId>& outcome) mutable {
    done(Failed(outcome.status()));
  };
}

}  // namespace

std::vector<MemberInfo> DescribeMembers(const raft::Core& core) {
  const raft::CoreStatus status = core.Status();
  const StatusOr<Members> members = DecodeMembers(status.configuration.context);
  std::vector<MemberInfo> described;
  if (!members.ok()) return described;
  for (const MemberRecord& record : members->records) {
    MemberInfo info{.node = record.node,
                    .address = record.address,
                    .voter = status.configuration.IsVoter(record.node),
                    .match = {},
                    .active = false,
                    .in_snapshot = false};
    if (status.role == raft::Role::kLeader && record.node == status.leader) {
      info.match = status.durable;
      info.active = true;
    }
    for (const raft::FollowerProgress& follower : status.followers) {
      if (follower.node != record.node) continue;
      info.match = follower.match;
      info.active = follower.recently_active;
      info.in_snapshot = follower.state == raft::FollowerProgress::State::kSnapshot;
    }
    described.push_back(std::move(info));
  }
  return described;
}

Admin::Admin(const Clock* clock, Strand* strand, raft::PeerCalls* calls, raft::Transport* transport,
             FindReplica find, Elsewhere elsewhere, std::function<std::string(NodeId)> address_of)
    : clock_(clock),
      strand_(strand),
      calls_(calls),
      transport_(transport),
      find_(std::move(find)),
      elsewhere_(std::move(elsewhere)),
      address_of_(std::move(address_of)) {
  calls_->Handle(raft::PeerMethod::kAdmin, [this](NodeId, std::uint64_t, const Bytes& body,
                                                  raft::PeerCalls::Reply reply) {
    Duration left{0};
    StatusOr<AdminRequest> request = DecodeAdminRequest(body.view(), left);
    if (!request.ok()) {
      reply(Bytes(EncodeAdminResult(Failed(request.status()))));
      return;
    }
    const std::shared_ptr<Replica> replica = find_(request->group);
    if (!replica) {
      reply(Bytes(EncodeAdminResult(Failed(NotLeaderError(request->group, NodeId())))));
      return;
    }
    // Never passed on: the asker looks for the leader.
    RunHere(replica, *std::move(request), clock_->Now() + left,
            [reply = std::move(reply)](AdminResult result) mutable {
              reply(Bytes(EncodeAdminResult(result)));
            });
  });
}

void Admin::Execute(AdminRequest request, MonoTime deadline, Done done) {
  const std::shared_ptr<Replica> replica = find_(request.group);
  const NodeId self(self_.load());
  if (OnNodeNamed(request.verb) && request.node && request.node != self) {
    const NodeId node = request.node;
    RunThere(node, std::move(request), deadline, std::move(done));
    return;
  }
  if (!replica || (!OnNodeNamed(request.verb) && elsewhere_.strays(request.group))) {
    NodeId member = OnNodeNamed(request.verb) ? NodeId() : elsewhere_.member(request.group);
    // This node is a member whose replica is not open yet; the next one may be further along.
    if (member && member == self) member = elsewhere_.member(request.group);
    if (member && member != self) {
      RunThere(member, std::move(request), deadline, std::move(done));
    } else {
      done(Failed(Error(Reason::kNotReady,
                        fmt::format("this node has no replica of group {}: try another node",
                                    request.group.value()))));
    }
    return;
  }
  if (OnNodeNamed(request.verb)) {
    RunOnNode(replica, request, InTime(replica->id(), deadline, std::move(done)));
    return;
  }
  const NodeId leader = replica->leader();
  if (replica->leads()) {
    RunOnLeader(replica, std::move(request), deadline,
                InTime(replica->id(), deadline, std::move(done)));
  } else if (leader && leader != self) {
    RunThere(leader, std::move(request), deadline, std::move(done));
  } else {
    Again(std::move(request), deadline, std::move(done), NotLeaderError(replica->id(), NodeId()));
  }
}

Admin::Done Admin::InTime(GroupId group, MonoTime deadline, Done done) {
  struct First {
    Done done;
    std::atomic<bool> answered{false};
    void Answer(AdminResult result) {
      if (!answered.exchange(true)) std::exchange(done, nullptr)(std::move(result));
    }
  };
  auto first = std::make_shared<First>();
  first->done = std::move(done);
  strand_->After(deadline - clock_->Now() + kGrace, [group, weak = std::weak_ptr(first)] {
    const std::shared_ptr<First> open = weak.lock();
    if (!open) return;
    open->Answer(
        Failed(Error(Reason::kOutcomeUnknown,
                     fmt::format("group {} is waiting for a disk or for a majority of its voters; "
                                 "the operation may still complete: see `kvctl status`",
                                 group.value()))));
  });
  return [first](AdminResult result) { first->Answer(std::move(result)); };
}

void Admin::RunHere(const std::shared_ptr<Replica>& replica, AdminRequest request,
                    MonoTime deadline, Done done) {
  if (OnNodeNamed(request.verb)) {
    RunOnNode(replica, request, std::move(done));
  } else if (request.verb == AdminVerb::kAddAddress && replica->leads()) {
    AddAddress(replica, std::move(request), deadline, std::move(done));
  } else {
    RunOnLeader(replica, std::move(request), deadline, std::move(done));
  }
}

void Admin::RunOnLeader(const std::shared_ptr<Replica>& replica, AdminRequest request,
                        MonoTime deadline, Done done) {
  if (request.verb == AdminVerb::kAddAddress) {
    AddAddress(replica, std::move(request), deadline, std::move(done));
    return;
  }
  Owed<AdminResult> owed = Owing(std::move(done));
  replica->group().Post([this, replica, request = std::move(request), deadline,
                         owed = std::move(owed)]() mutable {
    Done done = owed.Take();
    if (!replica->leads()) {
      done(Failed(NotLeaderError(request.group, replica->leader())));
      return;
    }
    Membership& membership = replica->membership();
    switch (request.verb) {
      case AdminVerb::kAddMember:
        AddMember(replica, std::move(request), deadline, std::move(done));
        return;
      case AdminVerb::kRemove:
        Remove(replica, std::move(request), deadline, std::move(done));
        return;
      case AdminVerb::kPromote:
        membership.Promote(request.node, deadline, StatusOnly(std::move(done)));
        return;
      case AdminVerb::kReplaceVoter:
        membership.ReplaceVoter(request.replaced, request.node, deadline,
                                StatusOnly(std::move(done)));
        return;
      case AdminVerb::kTransfer:
        replica->TransferLeadership(request.node, deadline, WithNode(std::move(done)));
        return;
      case AdminVerb::kListMembers: {
        AdminResult result;
        result.members = DescribeMembers(replica->group().core());
        for (MemberInfo& member : result.members) {
          if (member.address.empty()) member.address = address_of_(member.node);
        }
        done(std::move(result));
        return;
      }
      case AdminVerb::kControl:
        Control(replica, request, std::move(done));
        return;
      case AdminVerb::kMiddle:
        FindMiddle(replica, std::move(done));
        return;
      case AdminVerb::kAddAddress:
      case AdminVerb::kSnapshot:
      case AdminVerb::kInspect:
        break;
    }
    done(Failed(Error(Reason::kInternal, "an administrative request reached the wrong handler")));
  });
}

// On the leader's raft strand. A member whose place another one is said to have must be there: the
// two have exchanged theirs, or somebody has the configuration of another node.
void Admin::AddMember(const std::shared_ptr<Replica>& replica, AdminRequest request,
                      MonoTime deadline, Done done) {
  NodeId there;
  if (request.group == kDirectoryGroup) {
    const StatusOr<Members> members = DecodeMembers(replica->configuration().context);
    const MemberRecord* const known = members.ok() ? members->FindUuid(request.uuid) : nullptr;
    const MemberRecord* const other =
        members.ok() ? members->FindAddress(request.address) : nullptr;
    if (known != nullptr && other != nullptr && other != known) there = other->node;
  }
  auto add = [replica, request, deadline](Done then) {
    replica->membership().Add(request.node, request.uuid, request.address, request.promote,
                              deadline, WithNode(std::move(then)));
  };
  if (!there) {
    add(std::move(done));
    return;
  }
  transport_->CallAddress(
      request.address, static_cast<std::uint32_t>(raft::PeerMethod::kHello), Bytes(EncodeHello({})),
      kHelloTimeout,
      [replica, request, there, add = std::move(add),
       done = std::move(done)](const StatusOr<Bytes>& answer) mutable {
        const StatusOr<Hello> hello = answer.ok() ? DecodeHello(answer->view()) : answer.status();
        if (!hello.ok() || hello->uuid != request.uuid) {
          done(Failed(Error(
              Reason::kMembershipRefused,
              fmt::format(
                  "{} is the address of node {}: give node {} its own address (`--advertise`)",
                  request.address, there.value(), request.node.value()))));
          return;
        }
        replica->group().Post(
            [add = std::move(add), owed = Owing(std::move(done))]() mutable { add(owed.Take()); });
      });
}

// On the leader's raft strand.
void Admin::Remove(const std::shared_ptr<Replica>& replica, AdminRequest request, MonoTime deadline,
                   Done done) {
  if (request.node != NodeId(self_.load())) {
    replica->membership().Remove(request.node, deadline, StatusOnly(std::move(done)));
    return;
  }
  // A leader that is to go hands over first, and its successor removes it.
  replica->TransferLeadership(NodeId(), deadline,
                              [this, request = std::move(request), deadline,
                               done = std::move(done)](StatusOr<NodeId> leader) mutable {
                                if (!leader.ok()) {
                                  done(Failed(leader.status()));
                                  return;
                                }
                                RunThere(*leader, std::move(request), deadline, std::move(done));
                              });
}

void Admin::AddAddress(const std::shared_ptr<Replica>& replica, AdminRequest request,
                       MonoTime deadline, Done done) {
  // Its uuid tells whether it is a member already, and keeps a repeated request harmless.
  const std::string address = request.address;
  transport_->CallAddress(
      address, static_cast<std::uint32_t>(raft::PeerMethod::kHello), Bytes(EncodeHello({})),
      kHelloTimeout,
      [this, replica, request = std::move(request), deadline,
       done = std::move(done)](StatusOr<Bytes> answer) mutable {
        if (!answer.ok()) {
          done(Failed(Annotate(answer.status(),
                               fmt::format("no node responds at {}: start it with `--join` first",
                                           request.address))));
          return;
        }
        const StatusOr<Hello> hello = DecodeHello(answer->view());
        if (!hello.ok()) {
          done(Failed(hello.status()));
          return;
        }
        const StatusOr<Members> members = DecodeMembers(replica->configuration().context);
        if (!members.ok()) {
          done(Failed(members.status()));
          return;
        }
        // A member says itself where it is: what people call that place others may not know.
        const MemberRecord* const known = members->FindUuid(hello->uuid);
        if (known != nullptr) request.address = known->address;
        const bool removed =
            std::ranges::find(members->removed, hello->uuid) != members->removed.end();
        if (hello->cluster && known == nullptr && !removed) {
          done(Failed(
              Error(Reason::kWrongCluster,
                    fmt::format("the node at {} belongs to cluster {:016x}, not to this one: "
                                "start it with an empty data directory to let it join",
                                request.address, hello->cluster.value()))));
          return;
        }
        request.verb = AdminVerb::kAddMember;
        request.uuid = hello->uuid;
        RunOnLeader(replica, std::move(request), deadline, std::move(done));
      });
}

void Admin::RunThere(NodeId node, AdminRequest request, MonoTime deadline, Done done) {
  const Duration left = deadline - clock_->Now();
  if (left <= Duration(0)) {
    done(Failed(GivenUp(false, "the deadline passed before a leader was found")));
    return;
  }
  Bytes body(EncodeAdminRequest(request, left));
  const Duration attempt = Repeatable(request) ? std::min(left, kAttemptMax) : left;
  calls_->Call(node, raft::PeerMethod::kAdmin, std::move(body), attempt, {},
               [this, request = std::move(request), deadline,
                done = std::move(done)](StatusOr<Bytes> answer) mutable {
                 if (!answer.ok()) {
                   if (!OnNodeNamed(request.verb)) elsewhere_.note_leader(request.group, NodeId());
                   Again(std::move(request), deadline, std::move(done), answer.status());
                   return;
                 }
                 StatusOr<AdminResult> result = DecodeAdminResult(answer->view());
                 if (!result.ok()) {
                   done(Failed(result.status()));
                 } else if (ReasonOf(result->status) == Reason::kNotLeader) {
                   elsewhere_.note_leader(request.group, LeaderNamedBy(result->status));
                   Again(std::move(request), deadline, std::move(done), result->status);
                 } else {
                   done(*std::move(result));
                 }
               });
}

void Admin::Again(AdminRequest request, MonoTime deadline, Done done, const Status& why) {
  // The second pause lets the error reach the caller before its own deadline.
  if (clock_->Now() + 2 * kRetryPause >= deadline || ReasonOf(why) == Reason::kNodeStopping) {
    if (ReasonOf(why) == Reason::kNotLeader) {
      done(Failed(Error(Reason::kNoQuorum,
                        fmt::format("group {} has no leader: a majority of its members must be "
                                    "running and reachable; see `kvctl status`",
                                    request.group.value()))));
    } else {
      done(Failed(why));
    }
    return;
  }
  strand_->After(kRetryPause,
                 [this, request = std::move(request), deadline, done = std::move(done)]() mutable {
                   Execute(std::move(request), deadline, std::move(done));
                 });
}

// On the leader's raft strand.
void Admin::Control(const std::shared_ptr<Replica>& replica, const AdminRequest& request,
                    Done done) {
  const StatusOr<kv::ControlCommand> command = kv::DecodeControl(request.control);
  if (!command.ok()) {
    done(Failed(command.status()));
    return;
  }
  replica->ProposeControl(*command,
                          [done = std::move(done)](StatusOr<kv::ControlResult> result) mutable {
                            AdminResult answer;
                            answer.status = result.status();
                            if (result.ok()) {
                              answer.outcome = result->outcome;
                              answer.index = result->index;
                              answer.range = std::move(result->range);
                            }
                            done(std::move(answer));
                          });
}

void Admin::RunOnNode(const std::shared_ptr<Replica>& replica, const AdminRequest& request,
                      Done done) {
  if (request.verb == AdminVerb::kSnapshot) {
    Snapshot(replica, std::move(done));
    return;
  }
  // One after the other: each range is at least as new as its index.
  AdminResult result;
  result.index = replica->store().applied();
  result.range = replica->store().range();
  result.durable = replica->store().durable();
  result.durable_range = replica->store().durable_range();
  done(std::move(result));
}

void Admin::Snapshot(const std::shared_ptr<Replica>& replica, Done done) {
  replica->group().Post([replica, done = Owing(std::move(done))]() mutable {
    replica->group().Compact(
        [replica, done = std::move(done)](StatusOr<raft::Index> index) mutable {
          if (!index.ok()) {
            done(Failed(index.status()));
            return;
          }
          replica->group().PostToApply([replica, index = *index, done = std::move(done)]() mutable {
            replica->store().MeasureSizes();
            AdminResult result;
            result.index = index;
            result.bytes = replica->store().Sizes().disk_bytes;
            done(std::move(result));
          });
        });
  });
}

}  // namespace flotilla
