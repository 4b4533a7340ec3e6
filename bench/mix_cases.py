"""The kinds of requests and the settings of `./capstan bench mixes`, and the mixes that are generated from them."""
import dataclasses
import itertools
import random


@dataclasses.dataclass(frozen=True)
class Kind:
    # For capstan-bench, which splits it at spaces, so the scripts have none. KEY and VALUE are filled in per mix.
    request: str
    weak: bool = False
    reads_only: bool = False
    plain: str = ""  # the same request without its ID or message; this kind alone is compared with that one


INCR_SCRIPT = "redis.call('incr',KEYS[1])"
KINDS = {
    "strong-set": Kind("SET KEY VALUE"),
    "strong-get": Kind("GET KEY", reads_only=True),
    "strong-incr": Kind("INCR KEY"),
    "strong-id": Kind("CONSISTENCY STRONG ID <caller> <serial> INCR KEY", plain="strong-incr"),
    "local-incr": Kind("CONSISTENCY LOCAL INCR KEY", weak=True),
    "local-get": Kind("CONSISTENCY LOCAL GET KEY", weak=True, reads_only=True),
    "eventual-set": Kind("CONSISTENCY EVENTUAL SET KEY VALUE", weak=True),
    "eventual-get": Kind("CONSISTENCY EVENTUAL GET KEY", weak=True, reads_only=True),
    "publish": Kind("PUBLISH news <value>"),
    "multi": Kind("MULTI; SET KEY VALUE; SET KEY VALUE; EXEC"),
    "script": Kind(f"EVAL return({INCR_SCRIPT}) 1 KEY"),
    "script-publish": Kind(f"EVAL return(redis.call('publish','news',{INCR_SCRIPT})) 1 KEY", plain="script"),
    "time": Kind("TIME"),
    "scan": Kind("SCAN 0 COUNT 10"),
    "dbsize": Kind("DBSIZE"),
    "push": Kind("LPUSH {jobs}waiting <value>"),
}
SETTINGS = {
    "random": "the kinds are drawn at random, instead of taking turns",
    "zipfian": "all kinds share the same Zipfian keys",
    "tracking": "the connection has CLIENT TRACKING ON",
    "notifications": "keyspace notifications are on",
    "subscriber": "a client of another node receives the messages and notifications",
    "worker": "another client waits in BLMOVE for the elements of the kind push",
}
RARE = 20  # one request in so many
SAMPLES = 12


@dataclasses.dataclass(frozen=True)
class Mix:
    """Its name is KIND[:WEIGHT]+KIND[:WEIGHT]...@SETTING@SETTING..., such as strong-set:19+push@worker."""

    weights: tuple[tuple[str, int], ...]
    settings: tuple[str, ...] = ()

    @staticmethod
    def parse(name: str) -> "Mix":
        kinds, *settings = name.split("@")
        weights = tuple((kind, int(weight or 1)) for kind, _, weight in (k.partition(":") for k in kinds.split("+")))
        if any(kind not in KINDS or weight < 1 for kind, weight in weights) or set(settings) - set(SETTINGS):
            raise ValueError(name)
        return Mix(weights, tuple(setting for setting in SETTINGS if setting in settings))

    @property
    def name(self) -> str:
        kinds = "+".join(kind if weight == 1 else f"{kind}:{weight}" for kind, weight in self.weights)
        return "@".join([kinds, *self.settings])

    @property
    def weak(self) -> bool:
        return any(KINDS[kind].weak for kind, _ in self.weights)

    @property
    def is_alone(self) -> bool:
        return len(self.weights) == 1 and self.settings in ((), ("zipfian",))

    def references(self) -> list["Mix"]:
        """Its kinds alone, on the same keys but without the other settings, so that a setting's cost shows."""
        keys = ("zipfian",) if "zipfian" in self.settings else ()
        if not self.is_alone:
            return [Mix(((kind, 1),), keys) for kind, _ in self.weights]
        plain = KINDS[self.weights[0][0]].plain
        return [Mix(((plain, 1),), keys)] if plain else []

    def request(self, kind: str) -> str:
        if "zipfian" in self.settings:
            key, value = "shared:<key>", "1"  # a value that INCR accepts
        else:
            key, value = "<key>" if KINDS[kind].reads_only else f"{kind}:<key>", "<value>"
        return KINDS[kind].request.replace(" KEY", " " + key).replace("VALUE", value)

    def arguments(self) -> list[object]:
        """For capstan-bench."""
        words: list[object] = [] if "random" in self.settings else ["--rotate"]
        for kind, weight in self.weights:
            words += ["--request", self.request(kind), "--weight", weight]
        if "zipfian" in self.settings:
            words += ["--zipfian"]
        if "tracking" in self.settings:
            words += ["--setup", "HELLO 3; CLIENT TRACKING ON"]
        return words


def generate(seed: int) -> dict[str, list[Mix]]:
    """The mixes, by group."""
    draw = random.Random(seed)
    # In a mix, strong-incr is like strong-set, and so is push without a worker.
    kinds = [kind for kind in KINDS if kind not in ("strong-incr", "push")]
    keyed = [kind for kind in kinds if " KEY" in KINDS[kind].request]

    def sample(among: list[str], most: int) -> str:
        return "+".join(draw.sample(among, draw.randint(3, most)))

    def with_and_without_weak(among: list[str], most: int, count: int) -> list[str]:
        strong = [kind for kind in among if not KINDS[kind].weak]
        return [sample(among if number % 2 else strong, most) + "@random" for number in range(count)]

    usual = ["strong-set", "strong-set+strong-get", "strong-set+local-incr", "strong-set+publish"]
    names = {
        "alone": list(KINDS),
        "pairs": ["+".join(pair) for pair in itertools.combinations(kinds, 2)],
        "rare": [f"{common}:{RARE - 1}+{rare}" for common in ("strong-set", "strong-get")
                 for rare in kinds if rare != common],
        "samples": with_and_without_weak(kinds, 6, SAMPLES),
        "zipfian": [f"{mix}@zipfian" for mix in (*(f"strong-set+{kind}" for kind in keyed if kind != "strong-set"),
                                                 *with_and_without_weak(keyed, 4, SAMPLES // 3))],
        "settings": [*(f"{mix}@{setting}" for setting in ("tracking", "notifications", "notifications@subscriber")
                       for mix in usual),
                     "strong-get@tracking", "strong-set+strong-get@zipfian@tracking",
                     "strong-set+publish@subscriber", "script-publish@subscriber",
                     "strong-set+push@worker", f"strong-set:{RARE - 1}+push@worker"],
    }
    return {group: [Mix.parse(name) for name in members] for group, members in names.items()}
