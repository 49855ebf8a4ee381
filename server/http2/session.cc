#include "server/http2/session.h"

#include <nghttp2/nghttp2.h>

#include <algorithm>
#include <array>
#include <utility>

#include "base/check.h"

namespace flotilla::http2 {
namespace {

constexpr std::size_t kHeaderBytesMax = 32 << 10;
// RFC 9113, section 6.5.2, counts this much for each field.
constexpr std::size_t kFieldOverheadBytes = 32;
constexpr std::size_t kFrameHeaderBytes = 9;
constexpr std::size_t kFrameBytes = 16 << 10;
// A distant client sends a request of the default maximum size without waiting.
constexpr std::uint32_t kStreamWindowBytes = 2 << 20;
constexpr std::int32_t kConnectionWindowBytes = 16 << 20;
constexpr std::size_t kQueuedFramesMax = 4096;
constexpr std::uint64_t kNoRateLimit = 1'000'000'000;

std::string_view TextOfOctets(const std::uint8_t* bytes, std::size_t size) {
  return {reinterpret_cast<const char*>(bytes), size};
}

// nghttp2 copies them, and changes nothing.
absl::InlinedVector<nghttp2_nv, 12> ToNghttp2(const Fields& fields) {
  const auto octets = [](std::string_view text) {
    return reinterpret_cast<std::uint8_t*>(const_cast<char*>(text.data()));
  };
  absl::InlinedVector<nghttp2_nv, 12> list;
  for (const auto& [name, value] : fields)
    list.push_back({octets(name), octets(value), name.size(), value.size(), NGHTTP2_NV_FLAG_NONE});
  return list;
}

bool BeginsRequest(const nghttp2_frame& frame) {
  return frame.hd.type == NGHTTP2_HEADERS && frame.headers.cat == NGHTTP2_HCAT_REQUEST;
}

bool EndsStream(const nghttp2_frame& frame) {
  return (frame.hd.type == NGHTTP2_HEADERS || frame.hd.type == NGHTTP2_DATA) &&
         (frame.hd.flags & NGHTTP2_FLAG_END_STREAM) != 0;
}

}  // namespace

std::optional<std::string_view> FindField(const Fields& fields, std::string_view name) {
  const auto found = std::ranges::find(fields, name, &Field::name);
  return found == fields.end() ? std::nullopt : std::optional(found->value);
}

struct Session::Callbacks {
  static Session& Of(void* session) { return *static_cast<Session*>(session); }

  static int OnBeginHeaders(nghttp2_session* /*raw*/, const nghttp2_frame* /*frame*/, void* self) {
    Of(self).header_text_.clear();
    Of(self).header_ends_.clear();
    return 0;
  }

  static int OnHeader(nghttp2_session* /*raw*/, const nghttp2_frame* /*frame*/,
                      const std::uint8_t* name, std::size_t name_bytes, const std::uint8_t* value,
                      std::size_t value_bytes, std::uint8_t /*flags*/, void* self) {
    std::string& text = Of(self).header_text_;
    std::vector<std::size_t>& ends = Of(self).header_ends_;
    if (text.size() + name_bytes + value_bytes + ends.size() / 2 * kFieldOverheadBytes >
        kHeaderBytesMax) {
      return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;  // It resets the stream.
    }
    ends.push_back(text.append(TextOfOctets(name, name_bytes)).size());
    ends.push_back(text.append(TextOfOctets(value, value_bytes)).size());
    return 0;
  }

  static int OnData(nghttp2_session* raw, std::uint8_t /*flags*/, std::int32_t id,
                    const std::uint8_t* data, std::size_t bytes, void* self) {
    // One stream that waits must not stop the others.
    nghttp2_session_consume_connection(raw, bytes);
    if (Stream* const stream = Of(self).Find(id)) stream->OnData(TextOfOctets(data, bytes));
    return 0;
  }

  static int OnFrame(nghttp2_session* raw, const nghttp2_frame* frame, void* self) {
    Session& session = Of(self);
    session.greeted_ = true;
    if (BeginsRequest(*frame)) session.Open(frame->hd.stream_id);
    if (EndsStream(*frame)) {
      if (Stream* const stream = session.Find(frame->hd.stream_id)) stream->OnRequestEnd();
    } else if (frame->hd.type == NGHTTP2_PING && (frame->hd.flags & NGHTTP2_FLAG_ACK) != 0 &&
               std::exchange(session.going_away_, false)) {
      nghttp2_submit_goaway(raw, NGHTTP2_FLAG_NONE, nghttp2_session_get_last_proc_stream_id(raw),
                            NGHTTP2_NO_ERROR, nullptr, 0);
    }
    return 0;
  }

  static int OnFrameSent(nghttp2_session* raw, const nghttp2_frame* frame, void* self) {
    const std::int32_t id = frame->hd.stream_id;
    // nghttp2 would send a ping before a GOAWAY that is queued with it.
    if (frame->hd.type == NGHTTP2_GOAWAY && Of(self).going_away_)
      nghttp2_submit_ping(raw, NGHTTP2_FLAG_NONE, nullptr);
    if (!EndsStream(*frame) || nghttp2_session_get_stream_remote_close(raw, id) != 0) return 0;
    Stream* const stream = Of(self).Find(id);
    if (stream != nullptr && stream->CutsRequestShort()) stream->Reset(ResetCode::kNoError);
    return 0;
  }

  static int OnStreamClosed(nghttp2_session* /*raw*/, std::int32_t id, std::uint32_t /*error*/,
                            void* self) {
    Of(self).streams_.erase(id);
    return 0;
  }

  // Says how much of the body SendBody() is to take.
  static ssize_t MeasureBody(nghttp2_session* raw, std::int32_t id, std::uint8_t* /*buffer*/,
                             std::size_t room, std::uint32_t* flags, nghttp2_data_source* source,
                             void* /*self*/) {
    Stream& stream = *static_cast<Stream*>(source->ptr);
    stream.deferred_ = stream.body_.empty() && !stream.ending_;
    if (stream.deferred_) return NGHTTP2_ERR_DEFERRED;
    *flags |= NGHTTP2_DATA_FLAG_NO_COPY;
    if (stream.ending_ && stream.body_.size() <= room) {
      *flags |= NGHTTP2_DATA_FLAG_EOF;
      if (const auto trailers = ToNghttp2(stream.Trailers()); !trailers.empty()) {
        *flags |= NGHTTP2_DATA_FLAG_NO_END_STREAM;
        nghttp2_submit_trailer(raw, id, trailers.data(), trailers.size());
      }
    }
    return static_cast<ssize_t>(std::min(room, stream.body_.size()));
  }

  static int SendBody(nghttp2_session* /*raw*/, nghttp2_frame* /*frame*/,
                      const std::uint8_t* header, std::size_t bytes, nghttp2_data_source* source,
                      void* self) {
    Stream& stream = *static_cast<Stream*>(source->ptr);
    std::string& out = Of(self).out_->append(TextOfOctets(header, kFrameHeaderBytes));
    out.reserve(std::min(out.size() + stream.body_.size() * 65 / 64,
                         Of(self).out_bytes_max_ + kFrameBytes));
    const std::size_t end = out.size() + bytes;
    for (const absl::string_view chunk : stream.body_.Chunks()) {
      out.append(chunk.data(), std::min(chunk.size(), end - out.size()));
      if (out.size() == end) break;
    }
    stream.body_.RemovePrefix(bytes);
    if (bytes > 0 && stream.body_.empty()) stream.OnWritten();
    return out.size() < Of(self).out_bytes_max_ ? 0 : NGHTTP2_ERR_PAUSE;
  }
};

void Stream::Consume(std::size_t bytes) {
  if (bytes > 0) nghttp2_session_consume_stream(session_.session_, id_, bytes);
}

void Stream::WidenWindow(std::size_t bytes) {
  const auto wanted =
      static_cast<std::int32_t>(std::min<std::size_t>(bytes, kConnectionWindowBytes));
  if (wanted > nghttp2_session_get_stream_effective_local_window_size(session_.session_, id_))
    nghttp2_session_set_local_window_size(session_.session_, NGHTTP2_FLAG_NONE, id_, wanted);
}

void Stream::Hold(std::size_t bytes) {
  session_.held_bytes_ += bytes - std::exchange(held_bytes_, bytes);
}

void Stream::Respond(const Fields& headers, bool has_body) {
  const auto list = ToNghttp2(headers);
  const nghttp2_data_provider body{.source = {.ptr = this},
                                   .read_callback = Session::Callbacks::MeasureBody};
  nghttp2_submit_response(session_.session_, id_, list.data(), list.size(),
                          has_body ? &body : nullptr);
}

void Stream::Write(absl::Cord bytes) {
  body_.Append(std::move(bytes));
  // Streams are sent in order by default, so a long response would delay all later ones.
  if (body_.size() > kFrameBytes && !std::exchange(takes_turns_, true)) {
    const nghttp2_extpri incremental{.urgency = NGHTTP2_EXTPRI_DEFAULT_URGENCY, .inc = 1};
    nghttp2_session_change_extpri_stream_priority(session_.session_, id_, &incremental, 1);
  }
  ResumeBody();
}

void Stream::End() {
  ending_ = true;
  ResumeBody();
}

void Stream::ResumeBody() {
  if (std::exchange(deferred_, false)) nghttp2_session_resume_data(session_.session_, id_);
}

void Stream::Reset(ResetCode code) {
  nghttp2_submit_rst_stream(session_.session_, NGHTTP2_FLAG_NONE, id_,
                            static_cast<std::uint32_t>(code));
}

Session::Session(OpenStream open) : open_(std::move(open)) {
  nghttp2_session_callbacks* callbacks = nullptr;
  nghttp2_option* options = nullptr;
  CHECK(nghttp2_session_callbacks_new(&callbacks) == 0 && nghttp2_option_new(&options) == 0);
  nghttp2_session_callbacks_set_on_begin_headers_callback(callbacks, Callbacks::OnBeginHeaders);
  nghttp2_session_callbacks_set_on_header_callback(callbacks, Callbacks::OnHeader);
  nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, Callbacks::OnData);
  nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, Callbacks::OnFrame);
  nghttp2_session_callbacks_set_on_frame_send_callback(callbacks, Callbacks::OnFrameSent);
  nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, Callbacks::OnStreamClosed);
  nghttp2_session_callbacks_set_send_data_callback(callbacks, Callbacks::SendBody);
  nghttp2_option_set_no_auto_window_update(options, 1);
  nghttp2_option_set_no_closed_streams(options, 1);
  // Some of etcd's clients send an authority that is no host name, such as `#initially=[a;b]`.
  nghttp2_option_set_no_http_messaging(options, 1);
  // A client may cancel thousands of calls at once. Canceled calls count against the server's
  // limits until they have ended, so rapid resets gain nothing.
  nghttp2_option_set_stream_reset_rate_limit(options, kNoRateLimit, kNoRateLimit);
#if NGHTTP2_VERSION_NUM >= 0x014300
  nghttp2_option_set_glitch_rate_limit(options, kNoRateLimit, kNoRateLimit);
#endif
  CHECK_EQ(nghttp2_session_server_new2(&session_, callbacks, this, options), 0);
  nghttp2_option_del(options);
  nghttp2_session_callbacks_del(callbacks);
  const auto settings = std::to_array<nghttp2_settings_entry>(
      {{NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, kStreamWindowBytes},
       {NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, kHeaderBytesMax},
       {NGHTTP2_SETTINGS_NO_RFC7540_PRIORITIES, 1}});
  nghttp2_submit_settings(session_, NGHTTP2_FLAG_NONE, settings.data(), settings.size());
  nghttp2_session_set_local_window_size(session_, NGHTTP2_FLAG_NONE, 0, kConnectionWindowBytes);
}

Session::~Session() {
  streams_.clear();
  nghttp2_session_del(session_);
}

void Session::Open(std::int32_t id) {
  const std::string_view text = header_text_;
  Fields request;
  for (std::size_t i = 0, begin = 0; i < header_ends_.size(); begin = header_ends_[i + 1], i += 2) {
    const std::size_t middle = header_ends_[i];
    request.push_back(
        {text.substr(begin, middle - begin), text.substr(middle, header_ends_[i + 1] - middle)});
  }
  if (auto stream = open_({this, id}, request)) streams_[id] = std::move(stream);
}

bool Session::Receive(std::string_view bytes) {
  return idle_resets_.Feed(bytes, [this](std::string_view kept) {
    const auto* const octets = reinterpret_cast<const std::uint8_t*>(kept.data());
    return nghttp2_session_mem_recv(session_, octets, kept.size()) >= 0;
  });
}

bool Session::Send(std::string& out, std::size_t bytes_max) {
  out_ = &out;
  out_bytes_max_ = bytes_max;
  while (out.size() < bytes_max) {
    const std::uint8_t* data = nullptr;
    const ssize_t count = nghttp2_session_mem_send(session_, &data);
    if (count <= 0) return count == 0;
    out += TextOfOctets(data, static_cast<std::size_t>(count));
  }
  return true;
}

Stream* Session::Find(std::int32_t id) const {
  const auto found = streams_.find(id);
  return found == streams_.end() ? nullptr : found->second.get();
}

void Session::Tick(MonoTime now) {
  for (const auto& [id, stream] : streams_) stream->OnTick(now);
}

// The last GOAWAY follows the response to a ping: RFC 9113, section 6.8.
void Session::GoAway() {
  going_away_ = true;
  nghttp2_submit_shutdown_notice(session_);
}

bool Session::Shed() {
  const std::size_t wanted = held_bytes_ - held_bytes_ / 8;
  std::vector<Stream*> holders;
  for (const auto& [id, stream] : streams_) {
    if (stream->held_bytes_ > 0) holders.push_back(stream.get());
  }
  std::ranges::sort(holders, std::greater(), &Stream::id_);
  for (Stream* const stream : holders) {
    stream->Shed();
    if (held_bytes_ <= wanted) return true;
  }
  return false;
}

bool Session::IsBacklogged() const {
  return nghttp2_session_get_outbound_queue_size(session_) > kQueuedFramesMax;
}

bool Session::IsOver() const {
  return nghttp2_session_want_read(session_) == 0 && nghttp2_session_want_write(session_) == 0;
}

}  // namespace flotilla::http2
