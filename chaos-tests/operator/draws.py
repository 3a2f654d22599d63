"""Seeded choices that stay the same when other steps or other candidates are removed, so that a run can be reduced."""

import hashlib
import math
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import TypeVar

T = TypeVar("T")


class InapplicableError(Exception):
    """The cluster has nothing on which the step could act. The step has not changed anything."""


@dataclass(frozen=True)
class Draws:
    """Each choice hashes the seed with its label and the candidate."""

    seed: str

    def child(self, label: object) -> "Draws":
        return Draws(f"{self.seed}/{label}")

    def fraction(self, label: object) -> float:
        digest = hashlib.sha256(f"{self.seed}/{label}".encode()).digest()
        return (int.from_bytes(digest[:6]) + 1) / (2**48 + 1)

    def chance(self, label: str, probability: float) -> bool:
        return self.fraction(label) < probability

    def order(self, label: str, weights: Mapping[T, float]) -> list[T]:
        """A weighted shuffle."""
        return sorted(weights, key=lambda it: -math.log(self.fraction(f"{label}/{it}")) / weights[it])

    def pick(self, label: str, candidates: Iterable[T] | Mapping[T, float]) -> T:
        weights = candidates if isinstance(candidates, Mapping) else dict.fromkeys(candidates, 1.0)
        if not weights:
            raise InapplicableError(label)
        return self.order(label, weights)[0]
