"""The benchmarks of a release, with their options. A whole run takes about an hour on two cores."""
from typing import NamedTuple

# The peers' programs, by the name that they print for --version. Options name a peer as {redis}.
PEERS = {"redis": "redis-server", "valkey": "valkey-server", "kvrocks": "kvrocks"}
CLOUD_MEMORY_MIB = 512

BOTH_PEERS = "--peer {redis} --peer {valkey}"
CLOUD = f"--memory-mib {CLOUD_MEMORY_MIB}"
BRIEFLY = "--seconds 0.1 --rounds 1 --keys 2000"
MIXES = {
    "strong-set": "SET alone",
    "strong-set+strong-get": "SET and GET",
    "strong-set+local-incr": "SET and LOCAL INCR",
    "strong-set+eventual-get": "SET and EVENTUAL GET",
}
CHOSEN_MIXES = " ".join(f"--only {mix}" for mix in MIXES if "+" in mix)  # each kind is also measured alone


class Part(NamedTuple):
    benchmark: str
    options: str
    size: str  # further options, for a release
    short_size: str  # and for --short
    minutes: float  # an estimate for two cores
    figures: str = ""  # the name under which the benchmark saves them, if not its own

    def arguments(self, is_short: bool, peers: dict[str, str]) -> list[str]:
        words = f"{self.options} {self.short_size if is_short else self.size}".split()
        return [word.format_map(peers) for word in words]

    def command(self, is_short: bool) -> str:
        return " ".join(["./capstan bench", self.benchmark, *self.arguments(is_short, PEERS)])


PARTS = {
    "one-node": Part("targets", f"--rows get,set,incr,hset,lpush,zadd,get-p1,set-p1 {BOTH_PEERS}",
                     "--seconds 2", BRIEFLY, 3.5),
    "three-nodes": Part("targets", f"--rows follower-get,follower-get-p1,strong,strong-p99,eventual {BOTH_PEERS}",
                        "--seconds 2", BRIEFLY, 2),
    "long-writes": Part("targets", f"--rows follower-set,local {BOTH_PEERS}", "--seconds 1 --rounds 2", BRIEFLY, 7),
    "levels": Part("workloads", "--parts ycsb", "--seconds 1", BRIEFLY, 1.5),
    "mixes": Part("mixes", f"{CHOSEN_MIXES} --no-target", "--seconds 0.5 --rounds 3", "--seconds 0.1", 1),
    "mixes-by-key": Part("mixes", f"{CHOSEN_MIXES} --no-target --order key",
                         "--seconds 0.5 --rounds 3", "--seconds 0.1", 1),
    "pipelines": Part("pipelines",
                      "--only shared --only pool --only applications --only near --only distant --peer {redis}",
                      "--seconds 3", "--seconds 0.1", 7),
    "transactions": Part("transactions", "", "--seconds 3", "--seconds 0.1", 0.5),
    "nodes": Part("nodes", "--only quota", "--seconds 15", "--seconds 0.2", 7),
    "workers": Part("workers", "", "--seconds 2", "--seconds 0.1 --keys 2000", 3),
    "regions": Part("regions", "", "", "--seconds 0.1", 1.5),
    "commands": Part("commands", BOTH_PEERS, "", "--only GET,HSET --sizes small", 9.5),
    "footprint": Part("footprint", BOTH_PEERS, "", "", 0.5),
    "failover": Part("failover", "", "--times 5 --restarts 1", "--times 1 --restarts 1", 1),
    "start": Part("memory", "--peer {redis}", "--keys 1000000", "--keys 2000", 0.5),
    "catchup": Part("catchup", "", "--keys 1000000", "--keys 2000 --writes 2000 --seconds 2", 1.5),
    "split": Part("split", "", "--keys 1000000", "--keys 100000", 1.5),
    "backup": Part("backup", "", "--keys 1000000", "--keys 300000", 1),
    "import": Part("migration", "--peer {redis}", "--keys 1000000", "--keys 2000", 0.5),
    "fits": Part("large", f"--size fits {CLOUD} --pin-cache --steps replace,writes",
                 "--keys 275000 --seconds 10", "--keys 20000 --seconds 0.2", 1.5, "large-fits"),
    # The backup precedes the replacement, because the new node, whose file is not aged, may become the leader.
    "exceeds": Part("large", f"--size exceeds {CLOUD} --steps steady,crash,backup,replace,gets,sets,restore",
                    "--keys 2300000 --hot-keys 150000 --seconds 15", "--keys 20000 --seconds 0.2", 11, "large-exceeds"),
    "ratios": Part("large", f"{CLOUD} --peer {{kvrocks}}",
                   "--ratios 0.25,1,4 --seconds 6", "--ratios 0.002,0.004 --seconds 0.2", 8.5, "large-ratios"),
    # Redis cannot hold the larger ratios, and takes minutes to fail.
    "ratio-of-redis": Part("large", f"{CLOUD} --only peers --peer {{redis}}",
                           "--ratios 0.25 --seconds 6", "--ratios 0.002 --seconds 0.2", 1, "large-ratios"),
}
