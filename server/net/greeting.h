// Reads the first bytes that a client sends, with or without TLS. The functions are pure.
#pragma once

#include <cstddef>
#include <string_view>

namespace flotilla {

// No HTTP request starts with the record type of a TLS handshake.
inline bool BeginsWithTls(std::string_view greeting) { return greeting.starts_with('\x16'); }

// How many bytes the functions below need, as far as the first ones tell. `first` is not empty.
std::size_t GreetingBytes(std::string_view first);
bool BeginsWithHttp2(std::string_view greeting);
// These two take a TLS handshake. The name is empty if it has none.
std::string_view ServerNameOf(std::string_view greeting);
bool OffersTls13(std::string_view greeting);

}  // namespace flotilla
