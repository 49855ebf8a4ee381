// Session: the server's side of one HTTP/2 connection, over nghttp2. It only converts between bytes
// and streams, and has no socket.
//
// Not thread-safe. A stream's virtual methods run inside those of its session.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "absl/container/inlined_vector.h"
#include "absl/strings/cord.h"
#include "base/clock.h"
#include "server/http2/idle_reset_filter.h"

struct nghttp2_session;

namespace flotilla::http2 {

struct Field {
  std::string_view name;
  std::string_view value;
};
using Fields = absl::InlinedVector<Field, 12>;

// The value of the first field with that name.
std::optional<std::string_view> FindField(const Fields& fields, std::string_view name);

// The codes of RST_STREAM (RFC 9113, section 7).
enum class ResetCode : std::uint8_t {
  kNoError = 0,
  kProtocolError = 1,
  kInternalError = 2,
  kRefused = 7,
  kExcessiveLoad = 11,
};

class Session;

// One request and its response. The session destroys it when either side has closed it.
class Stream {
 public:
  struct Place {
    Session* session = nullptr;
    std::int32_t id = 0;
  };

  explicit Stream(Place place) : session_(*place.session), id_(place.id) {}
  virtual ~Stream() { Hold(0); }
  Stream(const Stream&) = delete;
  Stream& operator=(const Stream&) = delete;

  // The stream must Consume() these bytes, sooner or later, for the client to send more.
  virtual void OnData(std::string_view bytes) = 0;
  virtual void OnRequestEnd() = 0;
  // The body that Write() was given has left the stream.
  virtual void OnWritten() {}
  // Runs about once a second.
  virtual void OnTick(MonoTime /*now*/) {}
  // Memory is short: the stream refuses its request if that is still arriving.
  virtual void Shed() = 0;

 protected:
  // Whether a client that still sends after the response's end is told to stop.
  virtual bool CutsRequestShort() const { return true; }
  virtual Fields Trailers() const { return {}; }

  void Consume(std::size_t bytes);
  // Lets the client send at least this much without waiting.
  void WidenWindow(std::size_t bytes);
  // Sets the memory that counts for this stream in Session::held_bytes().
  void Hold(std::size_t bytes);
  // Without a body, this is the whole response.
  void Respond(const Fields& headers, bool has_body);
  void Write(absl::Cord bytes);
  // The response ends after what was written, with Trailers() if there are any.
  void End();
  void Reset(ResetCode code);
  std::size_t unsent_bytes() const { return body_.size(); }

 private:
  friend class Session;

  void ResumeBody();

  Session& session_;
  const std::int32_t id_;
  absl::Cord body_;
  std::size_t held_bytes_ = 0;
  bool ending_ = false;
  // nghttp2 has found the body empty, and waits for ResumeBody().
  bool deferred_ = false;
  bool takes_turns_ = false;
};

class Session {
 public:
  // The fields are valid only during the call, and nghttp2 has not checked them. If the result
  // is null, the request is ignored.
  using OpenStream = std::function<std::unique_ptr<Stream>(Stream::Place, const Fields& request)>;

  explicit Session(OpenStream open);
  ~Session();
  Session(const Session&) = delete;
  Session& operator=(const Session&) = delete;

  // These two return false if the connection has failed.
  bool Receive(std::string_view bytes);
  // Appends frames until `out` has at least `bytes_max`, or nothing is left to send.
  bool Send(std::string& out, std::size_t bytes_max);

  // Null if it has been closed.
  Stream* Find(std::int32_t id) const;
  void Tick(MonoTime now);
  // Tells the client to start no more streams. Those that it starts before it knows are served.
  void GoAway();
  // Makes streams give up an eighth of held_bytes(), newest first. Returns false if they cannot.
  bool Shed();

  std::size_t held_bytes() const { return held_bytes_; }
  bool has_streams() const { return !streams_.empty(); }
  // Whether the client has sent its preface and settings.
  bool greeted() const { return greeted_; }
  // Whether so many frames wait that no more requests should be read.
  bool IsBacklogged() const;
  // Whether nothing more will be sent or received.
  bool IsOver() const;

 private:
  friend class Stream;
  struct Callbacks;

  void Open(std::int32_t id);

  const OpenStream open_;
  nghttp2_session* session_ = nullptr;
  absl::flat_hash_map<std::int32_t, std::unique_ptr<Stream>> streams_;
  IdleResetFilter idle_resets_;
  // The names and values of the header block that is arriving, and the end of each.
  std::string header_text_;
  std::vector<std::size_t> header_ends_;
  // The arguments of Send(), while it runs.
  std::string* out_ = nullptr;
  std::size_t out_bytes_max_ = 0;
  std::size_t held_bytes_ = 0;
  bool greeted_ = false;
  bool going_away_ = false;
};

}  // namespace flotilla::http2
