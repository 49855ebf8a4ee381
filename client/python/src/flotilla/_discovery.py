"""Lists shards and connects to their leaders in the background, so that no request waits for it."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

from . import errors
from ._proto import Fields, Message
from ._routes import Routes
from ._transport import Op

if TYPE_CHECKING:
    from ._core import Core


def _list_shards(core: Core, keyspace: str) -> Op[list[Message]]:
    shards: list[Message] = []
    fields: Fields = {"keyspace": keyspace}
    while True:
        page = yield from core.unary("Directory", "ListShards", fields, core.deadline(None))
        shards += page.shards
        fields["page_token"] = page.next_page_token
        if not page.next_page_token:
            return shards


def _connect_to(core: Core, wanted: set[int]) -> Op[None]:
    def missing() -> set[int]:
        return {node for node in wanted if not core.endpoints.reaches(node)}

    if not missing():
        return
    listed = yield from core.unary("Cluster", "ListNodes", {}, core.deadline(None))
    advertised = {node.node_id: node.address for node in listed.nodes if node.node_id in missing()}
    # The application's endpoints may work where the nodes' own addresses do not.
    for address in dict.fromkeys([*core.addresses, *advertised.values()]):
        if missing():
            yield from core.introduce(address)


def discover(core: Core, routes: Routes) -> Op[None]:
    try:
        for keyspace in routes.take_outdated():
            with contextlib.suppress(errors.FlotillaError):
                routes.set_shards(keyspace, (yield from _list_shards(core, keyspace)))
        with contextlib.suppress(errors.FlotillaError):
            yield from _connect_to(core, routes.take_wanted())
    finally:
        routes.discovered()
