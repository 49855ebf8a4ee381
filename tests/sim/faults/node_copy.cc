#include "tests/sim/faults/node_copy.h"

#include <utility>
#include <variant>
#include <vector>

#include "base/check.h"

namespace flotilla::sim {
namespace {

constexpr ProcessId kFirstCopyProcess = 80;

void CopyTree(SimFileSystem& from, SimFileSystem& to, const std::string& directory) {
  std::vector<std::string> names;
  CHECK(from.GetChildren(directory, {}, &names, nullptr).ok());
  CHECK(to.CreateDir(directory, {}, nullptr).ok());
  for (const std::string& name : names) {
    const std::string path = directory + "/" + name;
    bool is_directory = false;
    CHECK(from.IsDirectory(path, {}, &is_directory, nullptr).ok());
    if (is_directory) {
      CopyTree(from, to, path);
      continue;
    }
    std::string contents;
    CHECK(rocksdb::ReadFileToString(&from, path, &contents).ok());
    CHECK(rocksdb::WriteStringToFile(&to, contents, path).ok());
  }
}

bool TakesPart(const raft::PeerMessage& message) {
  const auto* group = std::get_if<raft::GroupMessage>(&message.payload);
  if (group == nullptr) return false;
  const raft::MessageBody& body = group->message.body;
  if (const auto* vote = std::get_if<raft::VoteReply>(&body)) return vote->granted;
  return std::holds_alternative<raft::AppendReply>(body) ||
         std::holds_alternative<raft::HeartbeatReply>(body) ||
         std::holds_alternative<raft::AppendRequest>(body) ||
         std::holds_alternative<raft::Heartbeat>(body);
}

}  // namespace

NodeCopy::NodeCopy(EventLoop* loop, SimNetwork* network, const SimCluster& cluster, int machine,
                   int number)
    : loop_(loop),
      network_(network),
      id_(kFirstCopyProcess + static_cast<ProcessId>(number)),
      logger_(cluster.logger()),
      options_(cluster.OptionsOf(machine)),
      random_(static_cast<std::uint64_t>(loop->now().time_since_epoch().count()) + id_) {
  options_.advertise_address = AddressOf(number);
  CopyTree(cluster.disk(machine), *disk_, options_.data_directory);
}

NodeCopy::~NodeCopy() { Kill(); }

Status NodeCopy::Start() {
  fatal_ = absl::OkStatus();
  process_ = std::make_unique<SimProcess>(loop_, id_);
  env_ = std::make_unique<kv::InlineEnv>(disk_, process_.get());
  transport_ = std::make_unique<SimTransport>(network_, process_.get(), options_.advertise_address);
  transport_->SetObserver([this](const raft::PeerMessage& message, std::uint64_t) {
    took_part_ |= TakesPart(message);
  });
  auto opened = Node::Open(options_, {.executor = process_.get(),
                                      .clock = process_.get(),
                                      .transport = transport_.get(),
                                      .env = env_.get(),
                                      .logger = logger_,
                                      .seed = random_.Next(),
                                      .inline_background_work = true,
                                      .backup = {}});
  if (!opened.ok()) {
    Kill();
    return opened.status();
  }
  node_ = *std::move(opened);
  node_->Start([this](const Status& status) { fatal_ = status; });
  return absl::OkStatus();
}

void NodeCopy::Kill() {
  if (!process_) return;
  disk_->Kill();
  process_->Stop();
  node_ = nullptr;
  transport_ = nullptr;
  env_ = nullptr;
  loop_->Purge(id_);
  process_ = nullptr;
  disk_->PowerOn();
}

}  // namespace flotilla::sim
