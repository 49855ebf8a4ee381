#include "shard/local/session_writer.h"

#include <utility>

#include "shard/request/pending_batch.h"

namespace flotilla {
namespace {

// A group keeps a bounded number of a session's results, so a write that lags further behind the
// newest keeps its session to itself.
constexpr std::uint64_t kSessionSpanMax = 2048;
constexpr Duration kRepeatPause = std::chrono::milliseconds(50);

}  // namespace

Task<GatewayAnswer> SessionWriter::Write(const LocalClient* client, kv::CommandView command,
                                         std::shared_ptr<const WriteGuards> guards, Timestamp since,
                                         MonoTime deadline, std::size_t spanning_keys_max) {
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
  const WriteCall call{.command = Bytes(kv::EncodeCommand(command)),
                       .guards = std::move(guards),
                       .spanning_keys_max = spanning_keys_max};
  GatewayAnswer answer = co_await client->Call(call, deadline);
  // A leader that stops or resigns gives up its writes, and the next one knows their outcome.
  for (bool repeats = ReasonOf(answer.status) == Reason::kOutcomeUnknown; repeats;) {
    if (client->Now() + kRepeatPause >= deadline) break;
    const bool go_on = co_await SleepFor(kRepeatPause);
    if (!go_on) break;
    answer = co_await client->Call(call, deadline);
    const Reason reason = ReasonOf(answer.status);
    repeats = reason == Reason::kOutcomeUnknown || reason == Reason::kNoQuorum ||
              reason == Reason::kOverloaded;
    if (!answer.status.ok()) answer.status = ErrorAfterLoss(answer.status);
  }
  session->in_flight.erase(sequence);
  co_return answer;
}

}  // namespace flotilla
