#include "server/server.h"

#include <fmt/format.h>
#include <grpcpp/grpcpp.h>
#include <rocksdb/env.h>
#include <sys/stat.h>

#include <algorithm>
#include <future>
#include <map>
#include <utility>

#include "archive/storage/encrypted_store.h"
#include "base/address.h"
#include "base/log_queue.h"
#include "base/logger.h"
#include "base/random.h"
#include "base/real_executor.h"
#include "flotilla/v1/diagnostics.grpc.pb.h"
#include "node/health/catch_up.h"
#include "node/node.h"
#include "raft/transport/grpc_transport.h"
#include "server/config/node_options.h"
#include "server/config/start_checks.h"
#include "server/console/console.h"
#include "server/etcd/api/account_transfer.h"
#include "server/etcd/net/endpoint.h"
#include "server/etcd_options.h"
#include "server/host/descriptors.h"
#include "server/host/host_files.h"
#include "server/host/host_limits.h"
#include "server/host/host_watch.h"
#include "server/host/process_log.h"
#include "server/incoming/standard_services.h"
#include "server/metrics/metrics.h"
#include "server/net/goaway.h"
#include "server/net/listening_sockets.h"
#include "server/net/ports.h"
#include "server/security.h"
#include "server/v1/grpc/auth_service.h"
#include "server/v1/grpc/backup_service.h"
#include "server/v1/grpc/cluster_service.h"
#include "server/v1/grpc/diagnostics_service.h"
#include "server/v1/grpc/directory_service.h"
#include "server/v1/grpc/health_reporter.h"
#include "server/v1/grpc/kv_service.h"
#include "server/v1/grpc/lease_service.h"
#include "server/v1/grpc/request_limits.h"
#include "server/v1/grpc/rpc.h"
#include "server/v1/grpc/transactions_service.h"
#include "server/v1/grpc/verify_service.h"
#include "server/v1/grpc/watch_service.h"
#include "shard/local/local_client.h"

namespace flotilla {
namespace {

constexpr char kSlowDiskPage[] = "the disk is slow or does not respond\n";
constexpr auto kHealthPeriod = std::chrono::milliseconds(250);
constexpr int kDescriptorsFew = 16'384;

void LogLimits(spdlog::logger& logger, const HostLimits& host, std::uint32_t threads,
               const NodeOptions& options) {
  logger.info(
      "limits: {} MiB of memory, {} CPUs, {} open files; using {} threads, a block cache of {} "
      "MiB, a write buffer of {} MiB and a log cache of {} MiB, for at most {} replicas",
      host.memory_bytes >> 20, host.cpus, DescriptorLimit(), threads,
      options.block_cache_bytes >> 20, options.write_buffer_bytes >> 20,
      options.log.cache_bytes >> 20, options.capacity.replicas_max);
  if (const auto warning = CacheSizeWarning(host.memory_bytes, options))
    logger.warn("{}", *warning);
  if (DescriptorLimit() < kDescriptorsFew) {
    logger.warn(
        "the open-file limit is {}, and each replica needs about 16 files: to hold hundreds of "
        "replicas, raise the limit (`ulimit -Hn`, or LimitNOFILE= of the service)",
        DescriptorLimit());
  }
}

}  // namespace

struct Server::Parts {
  Config config;
  const std::shared_ptr<LogQueue> log_queue = std::make_shared<LogQueue>();
  std::shared_ptr<spdlog::logger> logger;
  std::unique_ptr<rocksdb::Env> env;
  RealClock clock;
  std::unique_ptr<RealExecutor> executor;
  std::unique_ptr<Strand> health;
  std::unique_ptr<HostWatch> host_watch;
  std::unique_ptr<NodeTls> tls;
  std::unique_ptr<raft::GrpcTransport> transport;
  std::unique_ptr<Node> node;
  std::unique_ptr<Security> security;
  RequestMetrics metrics;
  LastingCounts lasting;
  std::unique_ptr<RequestReader> reader;
  // The public services, by their full names. gRPC reaches them through `bounded`.
  std::map<std::string, std::unique_ptr<grpc::Service>> services;
  std::unique_ptr<BoundedService> bounded;
  std::unique_ptr<StandardServices> standard;
  std::unique_ptr<diagnostics::Collector> collector;
  std::unique_ptr<Ports> ports;
  // Null without --etcd-listen.
  std::unique_ptr<etcd::Endpoint> etcd;
  std::unique_ptr<grpc::Server> grpc;
  std::unique_ptr<HealthReporter> health_reporter;
  // Only for a node that started with an empty data directory.
  std::optional<CatchUpCheck> new_member;
  bool stopped = false;

  StatusOr<raft::PeerSecurity> LoadTls();
  void MakeServices(const std::string& version, const HostLimits& host);
  Status Listen(const std::string& version, const HostLimits& host);
  void MakeDiagnostics();
  std::string RenderMetrics(const NodeInfo& info);
  Status OpenEtcd(const HostLimits& host);
  Status StartHttp();
  void WatchHealth();
  MemoryPressure Pressure() {
    return [this] { return host_watch->memory.IsShort(); };
  }
  std::shared_ptr<ResponseMemory> NewResponseMemory(const HostLimits& host) {
    return std::make_shared<ResponseMemory>(
        std::make_shared<MemoryQueue>(host.memory_bytes / 16, Pressure()), executor.get(), &clock);
  }
  bool Ready() const { return node->Ready() && security->control().ready(); }
};

Server::Server(std::unique_ptr<Parts> parts) : parts_(std::move(parts)) {}

Server::~Server() { Stop(); }

std::optional<std::string> Server::MemoryWarning(const Config& config) {
  const HostLimits host = LimitsFor(config);
  return CacheSizeWarning(host.memory_bytes, ToNodeOptions(config, host, ThreadsFor(config, host)));
}

StatusOr<std::unique_ptr<Server>> Server::Start(const Config& config, const std::string& version,
                                                UniqueFunction<void(Status)> on_fatal) {
  config.tls.protocol.ExportToGrpc();
  umask(umask(S_IRWXG | S_IRWXO) | UmaskFor(config.data_dir));
  auto parts = std::make_unique<Parts>();
  parts->config = config;
  parts->logger = MakeLogger("kvd", config.log.format, spdlog::level::from_str(config.log.level),
                             parts->log_queue);
  if (!config.log.file.empty()) RETURN_IF_ERROR(parts->log_queue->OpenFile(config.log.file));
  CaptureProcessOutput(parts->log_queue);
  for (const std::string& warning : config.diagnostics.warnings) parts->logger->warn("{}", warning);
  parts->env = NewHostEnv(parts->logger);
  rocksdb::FileSystem& files = *parts->env->GetFileSystem();
  if (config.dev) RETURN_IF_ERROR(CheckDevStart(files, config));
  if (const auto warning = IgnoredBootstrapWarning(files, config)) {
    parts->logger->warn("{}", *warning);
  }
  RaiseDescriptorLimit();
  const HostLimits host = LimitsFor(config);
  const std::uint32_t threads = ThreadsFor(config, host);
  const NodeOptions options = ToNodeOptions(config, host, threads);
  LogLimits(*parts->logger, host, threads, options);
  ASSIGN_OR_RETURN(raft::PeerSecurity security, parts->LoadTls());
  std::optional<storage::BackupKey> backup_key;
  if (!config.access.backup_key_file.empty()) {
    ASSIGN_OR_RETURN(backup_key, storage::ReadBackupKey(config.access.backup_key_file));
  }
  parts->executor = std::make_unique<RealExecutor>(threads);
  parts->health = parts->executor->NewStrand("health");
  raft::PeerLinkOptions links;
  links.queue_bytes_max = std::min(links.queue_bytes_max, options.admitted_bytes_max);
  // Forwarded requests are open requests, so they fit.
  links.queue_call_bytes_max = options.admitted_bytes_max;
  links.direct = config.direct_peers;
  // Who is far from the others has longer elections.
  links.connect_timeout = std::max(links.connect_timeout, config.election_timeout);
  parts->transport = std::make_unique<raft::GrpcTransport>(
      links, parts->executor.get(), parts->logger, SeedFromSystem(), std::move(security));
  World world;
  world.executor = parts->executor.get();
  world.clock = &parts->clock;
  world.transport = parts->transport.get();
  world.env = parts->env.get();
  world.logger = parts->logger;
  world.seed = SeedFromSystem();
  world.cores = threads;
  world.feeds = {.memory_bytes = host.memory_bytes / 8, .lanes = LanesFor(threads)};
  // If they shared the memory of local reads, nodes that read from each other would wait for each
  // other.
  world.forwarded_reads = std::bind_front(&ResponseMemory::Admit, parts->NewResponseMemory(host));
  if (!config.etcd.listen.empty())
    world.announced[etcd::kClientUrlLabel] = EtcdClientUrls(config).front();
  world.verify = {.interval = config.verify.interval, .bytes_per_second = config.verify.rate};
  world.open_store = [executor = world.executor, backup_key](const archive::S3Location& location) {
    return storage::OpenKeyedS3Store(location, backup_key, executor);
  };
  // From here on the destructor takes everything down in order.
  std::unique_ptr<Server> server(new Server(std::move(parts)));
  Parts& all = *server->parts_;
  StatusOr<std::unique_ptr<Node>> node = Node::Open(options, world);
  if (!node.ok()) return WithOwnershipAdvice(node.status(), config.data_dir);
  all.node = *std::move(node);
  if (all.node->node_id() == NodeId()) all.new_member.emplace();
  all.security = std::make_unique<Security>(config, Security::World{.executor = world.executor,
                                                                    .clock = world.clock,
                                                                    .node = all.node.get(),
                                                                    .tls = all.tls.get(),
                                                                    .log = all.log_queue});
  RETURN_IF_ERROR(all.security->OpenAuditLog());
  all.host_watch.reset(
      new HostWatch{.ballast = {config.data_dir, config.storage.disk_reserve, all.logger},
                    .memory = {host.memory_bytes, all.node->block_cache(), &all.clock},
                    .ballast_strand = all.executor->NewBlockingStrand("ballast"),
                    .memory_strand = all.executor->NewBlockingStrand("memory")});
  all.MakeDiagnostics();
  RETURN_IF_ERROR(all.Listen(version, host));
  if (!config.etcd.listen.empty()) RETURN_IF_ERROR(all.OpenEtcd(host));
  RETURN_IF_ERROR(all.StartHttp());
  all.node->Start(std::move(on_fatal));
  all.security->control().Start();
  all.tls->Start(*all.executor);
  all.collector->Start();
  all.host_watch->CheckBallast();
  all.host_watch->CheckMemory();
  all.WatchHealth();
  all.logger->info("listening on {} (gRPC) and {} (HTTP)", config.listen,
                   config.http_listen.empty() ? "no address" : config.http_listen);
  if (all.etcd) {
    all.etcd->Start();
    all.logger->info("serving the etcd API on {}, as {}", config.etcd.listen.front().address,
                     EtcdClientUrls(config).front());
  }
  return server;
}

StatusOr<raft::PeerSecurity> Server::Parts::LoadTls() {
  ASSIGN_OR_RETURN(tls, NodeTls::Open(config, &clock, logger));
  if (!IsLoopback(config.listen) && !config.dev && !config.tls.required()) {
    logger->warn(
        "{} accepts plaintext from other machines, which can read the traffic and act as nodes; "
        "see --tls-dir and --tls-mode",
        config.listen);
  }
  raft::PeerSecurity peers = tls->ToPeers();
  if (!tls->enabled()) return peers;
  peers.admit = [this](const grpc::CallbackServerContext& context) {
    return security->AdmitPeer(context);
  };
  return peers;
}

void Server::Parts::MakeServices(const std::string& version, const HostLimits& host) {
  PipelineSession::Options options;
  options.default_timeout = config.request_timeout;
  options.open_max = config.requests_max;
  options.memory = NewResponseMemory(host);
  options.identify = [this](v1::PipelineResponse& greeting) {
    greeting.set_node_id(node->node_id().value());
    greeting.set_cluster_id(node->cluster_id().value());
  };
  CallGate gate = security->gate();
  gate.SetCluster([this] { return node->cluster_id(); });
  services[v1::KV::service_full_name()] =
      MakeKvService(options, &node->gateway(), &clock, &metrics, reader.get(), gate);
  services[v1::Transactions::service_full_name()] = std::make_unique<TransactionsService>(
      TransactSession::Options{.default_timeout = config.request_timeout,
                               .requests_max = config.requests_max,
                               .memory = options.memory},
      node.get(), executor.get(), &clock, &metrics, SeedFromSystem(), reader.get(), gate);
  services[v1::Cluster::service_full_name()] = std::make_unique<ClusterService>(
      ClusterService::Options{.version = version,
                              .http_address = config.http_listen,
                              .default_timeout = config.request_timeout},
      node.get(), &clock, gate);
  services[v1::Directory::service_full_name()] = std::make_unique<DirectoryService>(
      DirectoryService::Options{.default_timeout = config.request_timeout}, node.get(),
      executor.get(), &clock, gate);
  services[v1::Backups::service_full_name()] =
      std::make_unique<BackupService>(&node->backups(), executor.get(), reader.get(), gate);
  services[v1::Verification::service_full_name()] =
      std::make_unique<VerifyService>(&node->verification(), gate);
  const LeaseServiceWorld leases{
      .node = node.get(), .clock = &clock, .default_timeout = config.request_timeout, .gate = gate};
  services[v1::Watches::service_full_name()] =
      MakeWatchService({.feeds = &node->feeds(),
                        .gateway = &node->gateway(),
                        .clock = &clock,
                        .cluster_id = [this] { return node->cluster_id(); }},
                       reader.get(), gate);
  services[v1::Leases::service_full_name()] = MakeLeaseService(leases);
  services[v1::Locks::service_full_name()] = MakeLockService(leases);
  services[v1::Auth::service_full_name()] =
      MakeAuthService({.default_timeout = config.request_timeout,
                       .tls_required = config.tls.required(),
                       .node_names = config.tls.node_name,
                       .import_etcd_users = etcd::accounts::Import},
                      node.get(), &security->control(), &security->passwords(), gate);
}

Status Server::Parts::Listen(const std::string& version, const HostLimits& host) {
  grpc::ServerBuilder builder;
  reader = MakeRequestReader(*executor, host.memory_bytes, Pressure(), builder);
  // Nothing reads its counters, which every call would update.
  builder.AddChannelArgument(GRPC_ARG_ENABLE_CHANNELZ, 0);
  builder.SetMaxSendMessageSize(raft::kPeerMessageBytesMax);
  builder.AddChannelArgument(GRPC_ARG_KEEPALIVE_PERMIT_WITHOUT_CALLS, 1);
  builder.AddChannelArgument(GRPC_ARG_HTTP2_MIN_RECV_PING_INTERVAL_WITHOUT_DATA_MS, 500);
  MakeServices(version, host);
  bounded = std::make_unique<BoundedService>(reader.get());
  std::vector<std::string> names;
  for (const auto& [name, service] : services) bounded->AddAll(names.emplace_back(name), *service);
  std::vector<std::string> listed = names;
  bounded->AddAll(listed.emplace_back(internal::Peer::service_full_name()), *transport->service());
  standard = std::make_unique<StandardServices>(builder, listed);
  builder.RegisterService(bounded.get());
  builder.RegisterCallbackGenericService(standard.get());
  Status plaintext;
  if (config.tls.required()) {
    plaintext = Error(Reason::kUnreachable,
                      config.advertise + " needs TLS, and the connection is plaintext");
  }
  std::function<bool(int)> accept_direct;
  if (config.direct_peers) {
    accept_direct = std::bind_front(&raft::GrpcTransport::AcceptDirect, transport.get());
  }
  ports = std::make_unique<Ports>(
      Ports::Options{config.listen, config.http_listen, ToGrpc(plaintext),
                     /*serves_plaintext_http=*/config.tls.mode != TlsMode::kRequire},
      Ports::World{.executor = executor.get(),
                   .clock = &clock,
                   .grpc_tls = tls->for_grpc_port(),
                   .http_tls = tls->for_clients(),
                   .peer_tls = tls->for_named_peers(),
                   .logger = logger,
                   .on_connection =
                       [this](int descriptor) {
                         security->OnConnection(descriptor);
                         reader->arriving().AddConnection(descriptor);
                       },
                   .accept_direct = std::move(accept_direct)});
  RETURN_IF_ERROR(ports->OpenGrpc(builder));
  grpc = builder.BuildAndStart();
  if (!grpc)
    return Error(Reason::kInternal, "cannot start the gRPC server: see the log for the cause");
  health_reporter = std::make_unique<HealthReporter>(standard->health(), names);
  ports->AcceptGrpc();
  return absl::OkStatus();
}

void Server::Parts::MakeDiagnostics() {
  collector = std::make_unique<diagnostics::Collector>(diagnostics::NodeReporter::World{
      .executor = executor.get(),
      .clock = &clock,
      .node = node.get(),
      .requests = &metrics,
      .disk = {config.data_dir, config.storage.disk_reserve},
      .vacuum_hold = config.vacuum.hold,
      .certificate_expiry = [this] { return tls->expiry(); },
      .admits_anonymous_tls = [this] { return security->AdmitsAnonymousTls(); }});
  services[v1::Diagnostics::service_full_name()] =
      MakeDiagnosticsService({.node = node.get(),
                              .collector = collector.get(),
                              .configuration = config.diagnostics.printed,
                              .render_metrics = std::bind_front(&Parts::RenderMetrics, this),
                              .gate = security->gate()});
}

std::string Server::Parts::RenderMetrics(const NodeInfo& info) {
  return MetricsPage::Render(metrics, info, {config.data_dir, config.storage.disk_reserve},
                             &lasting, log_queue->dropped(), tls->expiry()) +
         security->RenderMetrics();
}

Status Server::Parts::OpenEtcd(const HostLimits& host) {
  etcd::Endpoint::Options options = ToEtcdOptions(config, *logger);
  options.frontend.lanes = LanesFor(ThreadsFor(config, host));
  options.frontend.memory_bytes = host.memory_bytes;
  options.frontend.memory_pressure = Pressure();
  const etcd::Frontend::World frontend{
      .executor = executor.get(),
      .node = node.get(),
      .seed = SeedFromSystem(),
      .metrics = &metrics,
      .access = &security->control(),
      .passwords = &security->passwords(),
      .on_authenticated = std::bind_front(&Security::OnAuthenticated, security.get())};
  etcd = std::make_unique<etcd::Endpoint>(
      std::move(options),
      etcd::Endpoint::World{
          .frontend = frontend,
          .clock = &clock,
          .tls = tls->for_clients(),
          .logger = logger,
          .on_connection = std::bind_front(&Security::OnConnection, security.get()),
          .healthy = [this] { return Ready() && node->Health().replicas_work; },
          .disk = {config.data_dir, config.storage.disk_reserve}});
  return etcd->Open();
}

Status Server::Parts::StartHttp() {
  HttpServer::Pages pages;
  pages.admit = std::bind_front(&Security::AdmitHttp, security.get());
  pages.healthz = [this] {
    const bool slow = node->DiskIsUnhealthy();
    return HttpServer::Page{.code = slow ? 503 : 200, .body = slow ? kSlowDiskPage : "ok\n"};
  };
  pages.readyz = [this] {
    const NodeHealth report = node->Health();
    HttpServer::Page page{.code = 503, .body = "a replica on this node cannot serve\n"};
    if (!Ready()) {
      page.body = node->DiskIsUnhealthy()
                      ? kSlowDiskPage
                      : "not a member of a cluster, or the directory has no leader\n";
    } else if (const std::string lack =
                   new_member ? new_member->Check(*node->DirectoryView(), node->node_id(),
                                                  node->local_client().Now(),
                                                  std::bind_front(&Node::KnowsLeaderOf, node.get()))
                              : "";
               !lack.empty()) {
      page.body = lack + "\n";
    } else if (report.replicas_work) {
      page = {.code = 200, .body = "ready\n"};
    }
    // The page is public.
    if (security->control().policy()->enabled()) return page;
    for (const Problem& problem : report.problems)
      page.body += "problem: " + problem.message + "\n";
    return page;
  };
  pages.metrics = [this] {
    return MetricsPage::Serve(*node, std::bind_front(&Parts::RenderMetrics, this));
  };
  pages.strands = [this] {
    HttpServer::Page page;
    for (const auto& [name, time] : executor->CpuTimes()) {
      page.body += fmt::format("{:.3f}\t{}\n", InSeconds(time), name);
    }
    return page;
  };
  if (config.diagnostics.console) {
    const console::Console console({.values = config.diagnostics.console_values,
                                    .loopback = IsLoopback(config.http_listen),
                                    .timeout = config.request_timeout},
                                   {.clock = &clock,
                                    .node = node.get(),
                                    .collector = collector.get(),
                                    .access = &security->control(),
                                    .passwords = &security->passwords(),
                                    .credentials_of = Security::CredentialsOf});
    pages.other = std::bind_front(&console::Console::Serve, console);
  }
  return ports->ServeHttp(std::move(pages));
}

// gRPC's health service follows readiness.
void Server::Parts::WatchHealth() {
  security->WarnOnceOfOpenAccess(*logger);
  health_reporter->Report(Ready());
  health->After(kHealthPeriod, [this] { WatchHealth(); });
}

Server::Phase Server::phase() const {
  switch (parts_->node->state()) {
    case NodeState::kForming:
      return Phase::kBootstrapping;
    case NodeState::kJoining:
      return Phase::kJoining;
    case NodeState::kSlowDisk:
      return Phase::kSlowDisk;
    case NodeState::kLeft:
      return Phase::kRemoved;
    case NodeState::kServing:
    case NodeState::kStopping:
      break;
  }
  return parts_->Ready() ? Phase::kServing : Phase::kNoLeader;
}

void Server::ReopenLog() {
  if (const Status opened = parts_->security->OpenAuditLog(); !opened.ok()) {
    parts_->logger->error("{}; the audit log continues in the old file", MessageOf(opened));
  }
  if (parts_->config.log.file.empty()) return;
  const Status opened = parts_->log_queue->OpenFile(parts_->config.log.file);
  if (!opened.ok()) {
    parts_->logger->error("{}; logging continues in the old file until the next SIGHUP",
                          MessageOf(opened));
  } else {
    parts_->logger->info("reopened the log file {}", parts_->config.log.file);
  }
}

void Server::Stop() {
  Parts& parts = *parts_;
  if (std::exchange(parts.stopped, true)) return;
  if (parts.grpc) {
    parts.health_reporter->Stop();
    if (parts.etcd) parts.etcd->Drain();
    parts.security->passwords().Stop();
    std::promise<void> done;
    parts.node->Stop(parts.config.shutdown_grace, [&done] { done.set_value(); });
    done.get_future().wait();
    if (parts.etcd) parts.etcd->Stop();
    parts.ports->Stop();
    ShutDownWithin(*parts.grpc,
                   DisconnectClients(*parts.grpc, parts.config.listen, *parts.executor));
  }
  if (parts.ports) parts.ports->Stop();
  parts.transport->Stop();
  parts.executor->Stop();
  parts.grpc = nullptr;
  parts.ports = nullptr;
  parts.etcd = nullptr;
  parts.standard = nullptr;
  parts.services.clear();
  parts.reader = nullptr;
  parts.collector = nullptr;
  parts.node = nullptr;
  parts.security = nullptr;
  parts.transport = nullptr;
  parts.tls = nullptr;
  parts.health = nullptr;
  parts.host_watch = nullptr;
  parts.logger->info("stopped");
  parts.logger->flush();
}

}  // namespace flotilla
