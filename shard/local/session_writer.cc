#include "shard/local/session_writer.h"

#include <utility>

namespace flotilla {
namespace {

// A group keeps a bounded number of a session's results, so a write that lags further behind the
// newest keeps its session to itself.
constexpr std::uint64_t kSessionSpanMax = 2048;

}  // namespace

Task<GatewayAnswer> SessionWriter::Write(const LocalClient* client, kv::CommandView command,
                                         std::shared_ptr<const WriteGuards> guards, Timestamp since,
                                         MonoTime deadline) {
  if (session_ == nullptr || (!session_->in_flight.empty() &&
                              session_->next - *session_->in_flight.begin() > kSessionSpanMax)) {
    session_ = std::make_shared<Session>(ClientId(random_.Between(1, INT64_MAX)));
  }
  const std::shared_ptr<Session> session = session_;
  const auto sequence = session->in_flight.insert(session->in_flight.end(), session->next++);
  command.session = {.client = session->client,
                     .sequence = *sequence,
                     .acknowledged_below = *session->in_flight.begin(),
                     .since = since};
  GatewayCall call =
      WriteCall{.command = Bytes(kv::EncodeCommand(command)), .guards = std::move(guards)};
  GatewayAnswer answer = co_await client->Call(std::move(call), deadline);
  session->in_flight.erase(sequence);
  co_return answer;
}

}  // namespace flotilla
