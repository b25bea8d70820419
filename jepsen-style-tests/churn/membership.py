"""The members and voters of the cluster and of its regional groups, compared with the running machines."""

from dataclasses import dataclass

from machines import AdminError, Fleet, Machine

# The cluster and each regional group should have this many voters.
VOTERS = 3


@dataclass(frozen=True)
class Group:
    """The cluster's Raft group, or a regional one."""

    name: str
    is_open: bool
    voters: list[str]


@dataclass(frozen=True)
class Membership:
    """One node's view. Nodes are given by name."""

    members: list[str]
    leader: str | None
    groups: list[Group]

    def votes_of(self, machine: Machine) -> list[str]:
        """The names of the groups in which the machine votes."""
        return [group.name for group in self.groups if machine.name in group.voters]

    def describe_role(self, machine: Machine) -> str:
        votes = self.votes_of(machine)
        if not votes:
            return "learner"
        role = f"voter of {' and '.join(votes)}"
        return f"leader, {role}" if machine.name == self.leader else role

    def voter_problems(self, fleet: Fleet) -> list[str]:
        """Is empty if every group is open and has all its voters on running machines."""
        running = {machine.name for machine in fleet.running()}
        problems = []
        if self.leader not in running:
            problems.append(f"the leader is {self.leader}")
        for group in self.groups:
            if not group.is_open:
                problems.append(f"{group.name} is not open")
            if len(group.voters) != VOTERS or not running.issuperset(group.voters):
                problems.append(f"{group.name} has the voters {group.voters}")
        return problems

    def member_problems(self, fleet: Fleet) -> list[str]:
        """Is empty if the members are exactly the running machines."""
        running = sorted(machine.name for machine in fleet.running())
        if self.members == running:
            return []
        return [f"the members are {self.members}, but {running} are running"]


def read_membership(machine: Machine) -> Membership:
    nodes = machine.get("/v1/nodes")
    names = {node["id"]: node["name"] for node in nodes}
    voters = [node["name"] for node in nodes if node["role"] == "voter"]
    groups = [Group(name="the cluster", is_open=True, voters=voters)]

    regions = machine.get("/v1/regions")
    # A small cluster in one region has no regional group.
    if len(regions) > 1:
        for region in regions:
            voters = [names.get(voter, f"node {voter}") for voter in region["quota_voters"] or []]
            groups.append(Group(name=f"region {region['name']}", is_open=region["quota"] == "open", voters=voters))

    leader = next((node["name"] for node in nodes if node["leader"]), None)
    return Membership(members=sorted(names.values()), leader=leader, groups=groups)


def read_current_membership(fleet: Fleet) -> Membership:
    """Returns the leader's view, which does not lag, or the oldest node's during an election."""
    running = fleet.running()
    view = read_membership(running[0])
    for machine in running[1:]:
        if machine.name == view.leader:
            return read_membership(machine)
    return view


def membership_problems(fleet: Fleet) -> list[str]:
    """Is empty if every running node sees the right members and voters."""
    fleet.require_no_crash()
    for machine in fleet.running():
        try:
            view = read_membership(machine)
        except AdminError as error:
            return [str(error)]
        problems = view.member_problems(fleet) + view.voter_problems(fleet)
        if problems:
            return [f"on {machine.name}, {problem}" for problem in problems]
    return []
