"""Fixtures that the suites share."""

from collections.abc import Iterator

import pytest
from servers import Servers, ZooKeeper, under_test


@pytest.fixture(scope="module")
def servers() -> Iterator[Servers]:
    with under_test() as started:
        yield started


@pytest.fixture(scope="module")
def oracle() -> Iterator[Servers]:
    with ZooKeeper(1, 2281) as started:
        yield started
