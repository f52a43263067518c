"""Which types of events a reader gets."""

from __future__ import annotations

from collections.abc import Mapping

#: The events between which a run's parts lie.
RUN_BOUNDS = ("run.started", "run.ended")


def shows(query: Mapping[str, str], type: str) -> bool:
    """Whether a request with these parameters returns the events of a type."""
    wanted, excluded = query.get("types", "*").split(","), query.get("exclude_types", "").split(",")
    return any(_matches(it, type) for it in wanted) and not any(_matches(it, type) for it in excluded)


def with_run_bounds(query: Mapping[str, str]) -> dict[str, str]:
    """Also shows where runs start and end. Otherwise a reader would miss the end, or join two answers."""
    wider = dict(query)
    if "types" in wider:
        wider["types"] += ",run.*"
    patterns = wider.pop("exclude_types", "").split(",")
    if excluded := ",".join(it for it in patterns if not any(_matches(it, type) for type in RUN_BOUNDS)):
        wider["exclude_types"] = excluded
    return wider


def _matches(pattern: str, type: str) -> bool:
    return type.startswith(pattern[:-1]) if pattern.endswith("*") else type == pattern
