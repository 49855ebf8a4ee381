// CLI11 without optimization, for the simulator and the benchmarks. Optimizing it takes seconds for
// each program, which parses its arguments only once.
#pragma once

// The pragma below must not reach the standard headers that CLI11 includes.
#include <algorithm>
#include <array>
#include <cmath>
#include <filesystem>
#include <fstream>
#include <functional>
#include <iomanip>
#include <iostream>
#include <iterator>
#include <locale>
#include <map>
#include <memory>
#include <numeric>
#include <set>
#include <sstream>
#include <string>
#include <tuple>
#include <vector>

#ifdef __clang__
#pragma clang optimize off
#include <CLI/CLI.hpp>
#pragma clang optimize on
#else
#pragma GCC push_options
#pragma GCC optimize("O0")
#include <CLI/CLI.hpp>
#pragma GCC pop_options
#endif
