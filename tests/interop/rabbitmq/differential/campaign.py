"""Judges many sequences at once, and prints the results."""

from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor, as_completed

from harness import Failure

from .comparison import Comparison, Verdict
from .documented import documented
from .shrinking import shrink
from .steps import Step
from .trial import Trial

INCONCLUSIVE = "inconclusive"


def run_campaign(trial: Trial, pool: ThreadPoolExecutor, sequences: dict[str, list[Step]], shrinks_max: int) -> None:
    """Fails if Highwater has lost a message, or if most sequences were inconclusive."""
    names: defaultdict[str, list[str]] = defaultdict(list)
    differences: dict[str, Comparison] = {}
    judging = {pool.submit(trial.judge, steps): name for name, steps in sequences.items()}
    for done in as_completed(judging):
        name = judging[done]
        if error := done.exception():
            error.add_note(f"while playing {name}")
        found = done.result()
        names[_label(found)].append(name)
        print(f"{name}: {_label(found)}")
        if found and found.verdict != Verdict.SAME and not documented(found):
            differences[name] = found
            print(found)

    worst = sorted(differences, key=lambda name: (list(Verdict).index(differences[name].verdict), len(differences[name].steps)))
    shrinking = {pool.submit(shrink, trial, differences[name]): name for name in worst[:shrinks_max]}
    for shrunk in as_completed(shrinking):
        print(f"{shrinking[shrunk]}, shrunk: {_label(shrunk.result())}\n{shrunk.result()}")

    print()
    for label, group in sorted(names.items()):
        print(f"{len(group):4} {label}" + ("" if label == Verdict.SAME else f": {' '.join(group)}"))
    if names[Verdict.LOST]:
        raise Failure("Highwater has lost confirmed messages that RabbitMQ keeps: replay one sequence with --seed")
    if len(names[INCONCLUSIVE]) * 2 > len(sequences):
        raise Failure("most sequences were inconclusive: lower --jobs")


def _label(found: Comparison | None) -> str:
    if not found:
        return INCONCLUSIVE
    return f"documented ({reason})" if (reason := documented(found)) else found.verdict
