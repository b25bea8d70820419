"""Reads the request log, and works out which machines' records should have survived."""

import re
from dataclasses import dataclass
from urllib.parse import urlencode

from machines import Fleet, Machine

PAGE_SIZE = 1_000
# A leaving node logs such a line, with the name of the peer that took its records.
HANDOVER_LINE = re.compile(r"INFO.*passed the logs to ")


@dataclass(frozen=True)
class RequestLog:
    request_ids: set[str]
    # These are the nodes that could not be searched, with the reasons.
    unanswered: set[str]


def read_request_log(machine: Machine) -> RequestLog:
    log = RequestLog(request_ids=set(), unanswered=set())
    query = {"limit": str(PAGE_SIZE)}
    while True:
        page = machine.get(f"/v1/requests?{urlencode(query)}")
        log.request_ids.update(request["request_id"] for request in page["requests"])
        log.unanswered.update(f"{node['name']}: {node['why']}" for node in page["unanswered"])
        if page["next"] is None:
            return log
        query["before"] = page["next"]


def last_holders(fleet: Fleet) -> dict[Machine, Machine]:
    """Follows each machine's records from peer to peer.

    They end on a machine that is running, that was killed, or that left without naming a peer.
    """
    holders = {machine: machine for machine in fleet.machines}
    terminated = [machine for machine in fleet.machines if machine.terminated_at is not None]
    for leaver in sorted(terminated, key=lambda machine: machine.terminated_at or 0.0):
        peer = find_receiving_peer(leaver, fleet)
        if peer is None:
            continue
        for origin, holder in holders.items():
            if holder is leaver:
                holders[origin] = peer
    return holders


def find_receiving_peer(leaver: Machine, fleet: Fleet) -> Machine | None:
    for line in reversed(leaver.log_lines()):
        if not HANDOVER_LINE.search(line):
            continue
        words = re.findall(r"[\w-]+", line)
        for peer in fleet.machines:
            if peer is not leaver and peer.name in words:
                return peer
    return None
