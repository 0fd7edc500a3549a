"""Shortens a sequence while its verdict stays the same.

A play takes long but mostly waits. So each pass tries all single cuts at once, and then combinations of those that worked.
"""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

from .comparison import Comparison
from .documented import documented
from .steps import Step
from .trial import Trial

PASSES_MAX = 4

# The place of a step, and one of its options, or None for the whole step.
Cut = tuple[int, str | None]


def shrink(trial: Trial, found: Comparison) -> Comparison:
    """Returns the shortest sequence that a slower replay confirms, which may be the given one."""
    history = [found]
    for cuts_of in (_step_cuts, _option_cuts):
        for _ in range(PASSES_MAX):
            shorter, is_done = _shorten(trial, history[-1], cuts_of)
            if shorter != history[-1]:
                history.append(shorter)
            if is_done:
                break
    for shorter in reversed(history[1:]):
        if (replay := trial.compare(shorter.steps, slowness=2)) and replay.confirms(shorter):
            return replay
    return found


def _shorten(trial: Trial, found: Comparison, cuts_of: Callable[[list[Step]], list[Cut]]) -> tuple[Comparison, bool]:
    """Also returns whether all cuts that worked alone have worked together."""
    def attempt(cuts: list[Cut]) -> Comparison | None:
        result = trial.compare(_without(found.steps, cuts))
        return result if result and result.verdict == found.verdict and not documented(result) else None

    # Later steps come first, because no earlier step depends on them.
    cuts = cuts_of(found.steps)[::-1]
    with ThreadPoolExecutor(len(cuts) + 1) as pool:
        singles = list(pool.map(attempt, ([cut] for cut in cuts)))
        good = [cut for cut, result in zip(cuts, singles, strict=True) if result]
        combined = list(pool.map(attempt, (good[:count] for count in range(len(good), 1, -1))))
    return next(filter(None, combined + singles), found), all(combined[:1])


def _step_cuts(steps: list[Step]) -> list[Cut]:
    return [(place, None) for place in range(len(steps))]


def _option_cuts(steps: list[Step]) -> list[Cut]:
    return [*_step_cuts(steps), *((place, key) for place, step in enumerate(steps) for key in step.options)]


def _without(steps: list[Step], cuts: list[Cut]) -> list[Step]:
    return [
        replace(step, options={key: value for key, value in step.options.items() if (place, key) not in cuts})
        for place, step in enumerate(steps) if (place, None) not in cuts
    ]
