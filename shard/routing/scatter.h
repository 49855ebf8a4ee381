// Scatter: serves one request whose keys lie in several shards. It parts the request by the
// directory, asks for the parts at the same time, and puts the answers together: of a batch of gets
// key by key, of a scan over slots (a hash keyspace) in the order of keys.
//
// A part that a group turns away, because shards have changed meanwhile, is parted anew by a newer
// copy of the directory; what has been answered stays.
#pragma once

#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "base/executor.h"
#include "shard/api/gateway.h"
#include "shard/directory/image.h"

namespace flotilla {

class Scatter : public AnswerSink, public std::enable_shared_from_this<Scatter> {
 public:
  struct World {
    // Of the directory, as it is now.
    std::function<std::shared_ptr<const DirectoryImage>()> image;
    Strand* strand = nullptr;  // runs what is tried again
    // Takes parts; WRONG_SHARD comes back as an answer.
    std::function<void(std::vector<GatewayRequest>, std::shared_ptr<AnswerSink>)> submit;
  };
  using Done = UniqueFunction<void(GatewayAnswer)>;

  // `request` reads a list of keys, or a range of a hash keyspace. `done` runs once, on any thread.
  static void Start(const World& world, const GatewayRequest& request, Done done);

  void OnAnswers(std::vector<GatewayAnswer> answers) final;

 protected:
  // A part, by its number: the whole request is the first.
  using Part = std::size_t;

  Scatter(const World& world, const GatewayRequest& request, Done done)
      : world_(world),
        deadline_(request.deadline),
        read_by_(request.read_by),
        staleness_max_(request.staleness_max),
        session_(request.session),
        answer_bytes_max_(request.answer_bytes_max),
        expects_large_(request.expects_large),
        done_(std::move(done)) {}

  // All with the lock held. Parts `part` by the image; each of its parts is made known with Add().
  virtual void Divide(Part part, const DirectoryImage& image) = 0;
  // A status that it sets in the answer ends it all.
  virtual void Take(Part part, GatewayAnswer& answer) = 0;
  // Every part has been taken; or there was an error, and the result is thrown away.
  virtual void Finish(GatewayAnswer& answer) = 0;

  // Parts are numbered one after the other.
  template <class Call>
  void Add(Call call) {
    GatewayRequest& request = to_ask_.emplace_back();
    request.id = next_part_++;
    request.deadline = deadline_;
    request.call = std::move(call);
    request.read_by = read_by_;
    request.staleness_max = staleness_max_;
    request.session = session_;
    request.answer_bytes_max = answer_bytes_max_;
    request.expects_large = expects_large_;
  }

 private:
  void Ask(const std::vector<Part>& parts);

  const World world_;
  // Of each part as of the whole.
  const MonoTime deadline_;
  const ReadBy read_by_;
  const Duration staleness_max_;
  const std::optional<Timestamp> session_;
  const std::size_t answer_bytes_max_;
  const bool expects_large_;

  std::mutex mutex_;
  Done done_;  // null once it has run
  Part next_part_ = 1;
  std::vector<GatewayRequest> to_ask_;
  // Parts that have been asked for; and one for those that are yet to be, the whole at first.
  std::size_t open_ = 1;
  GatewayAnswer answer_;
};

// Whether one of the shards that such a request is parted among replicates asynchronously.
bool MeetsAsynchronous(const GatewayRequest& request, const DirectoryImage& image);
// Makes all parts of such a request read at `as_of`.
void SetScatterTimestamp(GatewayRequest& request, Timestamp as_of);

}  // namespace flotilla
