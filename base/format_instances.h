// Declares the instance of fmt's formatting engine that base/format_instances.cc compiles.
//
// Before version 10, fmt leaves it to each source that logs or formats into a buffer, at a cost of
// seconds. The precompiled headers include this file, so no source needs to.
#pragma once

#include <fmt/format.h>

#if FMT_VERSION >= 90000 && FMT_VERSION < 100000
#define FLOTILLA_FORMAT_INSTANCE                                                            \
  template void fmt::detail::vformat_to<char>(fmt::detail::buffer<char>&, fmt::string_view, \
                                              fmt::format_args, fmt::detail::locale_ref)
extern FLOTILLA_FORMAT_INSTANCE;
#endif
