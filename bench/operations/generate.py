"""The script of a seed. Consecutive seeds have the same cluster steps, so that they can share a cluster."""

from random import Random

from catalogue import (
    BASIC,
    CONFIGS,
    DISASTERS,
    MISHAPS,
    OPTIONAL,
    PREREQUISITES,
    QUIET,
    ROUTINE,
    SETTINGS,
    STANDALONE_DISASTERS,
    STEPS,
    WITHOUT_BUCKET,
    Choices,
    Kind,
)
from harness.script import Script, Step
from world import MIRROR, PLAIN, SOURCE

SEEDS_PER_CLUSTER = 25
STEPS_MIN = 140


def arguments(random: Random, choices: Choices) -> dict[str, str]:
    return {name: value for name, values in choices.items() if (value := random.choice(values)) is not None}


def draw(random: Random, kinds: dict[str, Kind]) -> Step:
    verb = random.choice(list(kinds))
    return Step(verb, random.choice(kinds[verb].targets), arguments(random, kinds[verb].arguments))


def cluster_plan(number: int) -> list[tuple[Step, bool]]:
    """Each cluster step, and whether the scripts leave their topics unchanged until the next one."""
    random = Random(f"cluster {number}")
    is_standalone = random.random() < 0.25
    # `segment.ms` and `local.retention.ms` of all topics.
    defaults: Choices = {"log.roll.ms": [None, "1000", "1000"], "log.local.retention.ms": [None, "1", "1"]}
    plan = [(Step("cluster", "standalone" if is_standalone else "", arguments(random, SETTINGS | defaults)), False)]
    for _ in range(random.randint(1, 2)):
        disaster = draw(random, {verb: kind for verb, kind in DISASTERS.items() if verb in STANDALONE_DISASTERS or not is_standalone})
        steps = [draw(random, ROUTINE), draw(random, ROUTINE), draw(random, MISHAPS)]
        steps += [Step("copy-disks")] * disaster.verb.startswith("roll-back")
        random.shuffle(steps)
        is_quiet = random.random() < 0.5
        plan += [*((step, is_quiet) for step in steps), (disaster, False)]
    return plan


def generate(seed: int) -> Script:
    random, plan = Random(seed), cluster_plan(seed // SEEDS_PER_CLUSTER)
    verbs = random.sample(list(OPTIONAL), -(-len(OPTIONAL) // 4))
    configs = random.sample(list(CONFIGS), -(-len(CONFIGS) // 3))
    for name, dependents in PREREQUISITES.items():
        chosen = configs if name in CONFIGS else verbs
        if name not in chosen and set(dependents) & set(verbs):
            chosen.append(name)
    aliases = [*PLAIN[:random.randint(1, 2)], *[SOURCE, MIRROR] * ("start-mirror" in verbs)]
    weights = dict.fromkeys(verbs, 1) | dict.fromkeys(BASIC, 2) | {"produce": 6, "alter": 4}

    def step(verb: str, alias: str = "") -> Step:
        drawn = draw(random, {verb: STEPS[verb]})
        targets = [each for each in STEPS[verb].targets if each in aliases] or [drawn.target]
        keys = random.sample(configs, {"create": len(configs) // 2, "alter": random.randint(1, 2)}.get(verb, 0))
        changes = {key: random.choice(CONFIGS[key] + ["default"] * (verb == "alter")) for key in keys}
        return Step(verb, alias or random.choice(targets), drawn.args | changes)

    script: Script = []
    shares = [1 if is_quiet or shared.verb == "stall-bucket" else 2 for shared, is_quiet in plan]
    for (shared, is_quiet), share in zip(plan, shares, strict=True):
        script.append(shared)
        if shared.verb == "cluster":
            script += [step("create", alias) for alias in aliases if alias != MIRROR]
        allowed = [verb for verb in weights if (verb in QUIET or not is_quiet)
                   and (verb in WITHOUT_BUCKET or shared.verb != "stall-bucket")]
        pauses = 0.0
        for verb in random.choices(allowed, [weights[verb] for verb in allowed], k=-(-STEPS_MIN * share // sum(shares))):
            drawn = step(verb)
            # The slowest script delays all others.
            if verb == "pause" and (pauses := pauses + float(drawn.target)) > 4:
                drawn = step("produce")
            # One command in twenty is run twice.
            script += [drawn] * (2 if STEPS[verb].commands and random.random() < 0.05 else 1)
    return script
