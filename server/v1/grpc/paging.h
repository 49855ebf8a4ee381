// Pages for the listings that are built whole, because a request without `page_size` gets all rows.
#pragma once

#include <algorithm>
#include <cstdint>
#include <functional>
#include <string>

#include "base/coding.h"
#include "base/status.h"
#include "server/v1/codec/page_token.h"
#include "server/v1/grpc/response_budget.h"

namespace flotilla {

// The kinds of their page tokens. DirectoryService uses the lower numbers.
enum class WholeListing : std::uint8_t { kKeyspaces = 16, kGroups = 17, kVacuums = 18 };

// Moves rows from the front of `from` to `to` while they fit `budget`, and at most `count`.
template <class Rows>
void MoveRows(Rows& from, Rows& to, ResponseBudget& budget, std::size_t count = SIZE_MAX) {
  int moved = 0;
  for (; moved < from.size() && static_cast<std::size_t>(moved) < count; ++moved) {
    *to.Add() = from.Get(moved);
    if (!budget.KeepLast(to)) break;
  }
  from.DeleteSubrange(0, moved);
}

// Reduces `rows`, which belong to `response`, to the page that `request` asks for. Pages are in the
// order of the rows' ids, so a row that exists throughout is listed once.
template <class Request, class Response, class Rows, class IdOf>
Status KeepPage(WholeListing listing, const Request& request, Response& response, Rows& rows,
                IdOf id_of) {
  if (request.page_size() == 0 && request.page_token().empty()) return absl::OkStatus();
  const auto kind = static_cast<std::uint8_t>(listing);
  ASSIGN_OR_RETURN(const std::string resume, DecodePageToken(kind, request.page_token()));
  const std::uint64_t first = resume.size() == 8 ? LoadFixed64(resume.data()) : 0;
  Rows rest;
  rest.Swap(&rows);
  std::sort(rest.pointer_begin(), rest.pointer_end(), [&](const auto* a, const auto* b) {
    return std::invoke(id_of, *a) < std::invoke(id_of, *b);
  });
  rest.erase(rest.begin(), std::find_if(rest.begin(), rest.end(), [&](const auto& row) {
               return std::invoke(id_of, row) >= first;
             }));
  ResponseBudget budget;
  MoveRows(rest, rows, budget, PageSize(request.page_size()));
  if (rest.empty()) return absl::OkStatus();
  std::string next;
  AppendFixed64(next, std::invoke(id_of, rest.Get(0)));
  response.set_next_page_token(EncodePageToken(kind, next));
  return absl::OkStatus();
}

}  // namespace flotilla
