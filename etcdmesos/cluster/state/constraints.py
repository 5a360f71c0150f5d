"""Placement constraints limit the agents on which members may run, as in Marathon.

The rules follow Marathon's documentation ("Constraints") and its `Constraints.scala`.  The short
form `field:OPERATOR:value,…` follows the "Marathon-style" constraints of DC/OS commons.
`placement/selection.py` selects agents within these rules.
"""

import enum
import json
import re
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Protocol

import attrs
from attrs import frozen

from etcdmesos.mesos.json_text import replace_surrogates


class Operator(enum.Enum):
    """An operator is the condition that a constraint puts on a field's value."""

    UNIQUE = "UNIQUE"
    """No two members have the same value."""
    CLUSTER = "CLUSTER"
    """All members have the given value or, if none is given, that of the first member."""
    GROUP_BY = "GROUP_BY"
    """Members are spread evenly, over at least the given number of values."""
    LIKE = "LIKE"
    """The whole value matches the regular expression."""
    UNLIKE = "UNLIKE"
    """The value does not match, or the agent has none."""
    MAX_PER = "MAX_PER"
    """No more members than the given number have the same value."""


class Agent(Protocol):
    """Constraints read these properties of an agent from an offer, a place or a member."""

    @property
    def hostname(self) -> str: ...
    @property
    def region(self) -> str: ...
    @property
    def zone(self) -> str: ...
    @property
    def attributes(self) -> Mapping[str, str]: ...


_PROPERTIES: Mapping[str, Callable[[Agent], str]] = {
    "hostname": lambda agent: agent.hostname,
    "@hostname": lambda agent: agent.hostname,
    "@region": lambda agent: agent.region,
    "@zone": lambda agent: agent.zone,
}
_OPERATORS_WITH_NUMBER = (Operator.GROUP_BY, Operator.MAX_PER)
_OPERATORS_WITH_PATTERN = (Operator.LIKE, Operator.UNLIKE)


@frozen
class Constraint:
    """A constraint restricts `field`: hostname, @hostname, @region, @zone or an attribute.

    The constructor raises ValueError for a constraint that Marathon would reject.
    """

    field: str
    operator: Operator
    value: str = ""
    number: int = attrs.field(init=False, repr=False, eq=False)
    """UNIQUE and MAX_PER let this many members share a value (1 or more).

    GROUP_BY requires at least this many values (0 or more).
    """
    pattern: re.Pattern[str] | None = attrs.field(init=False, repr=False, eq=False)

    @number.default
    def _number(self) -> int:
        """Return the most members per value (UNIQUE, MAX_PER), or the fewest values (GROUP_BY).

        Validation happens here because attrs computes defaults before it runs validators.
        """
        _validate(self)
        if self.operator in _OPERATORS_WITH_NUMBER and self.value:
            return int(self.value)
        return 1 if self.operator is Operator.UNIQUE else 0  # 0 means that no number applies

    @pattern.default
    def _pattern(self) -> re.Pattern[str] | None:
        """Compile the regular expression of LIKE or UNLIKE; return None for other operators."""
        if self.operator not in _OPERATORS_WITH_PATTERN:
            return None
        try:
            return re.compile(self.value)
        except (re.error, OverflowError, RecursionError) as error:
            reason = " ".join(str(error).split())
            raise ValueError(f"{self}: is not a regular expression: {reason}") from None

    def __str__(self) -> str:
        text = f"{self.field}:{self.operator.value}" + (f":{self.value}" if self.value else "")
        return " ".join(text.split())

    def value_of(self, agent: Agent) -> str | None:
        """Return the field's value on `agent`, or None if the agent has no such value."""
        read = _PROPERTIES.get(self.field)
        if read is None:
            return agent.attributes.get(self.field)
        return read(agent) or None

    @property
    def rejection_is_final(self) -> bool:
        """Return whether a rejected agent stays rejected when more members are added."""
        return self.operator is not Operator.GROUP_BY

    def admits(self, value: str | None, placed: Sequence[str | None]) -> bool:
        """Return whether another member may run on an agent whose field has `value`.

        `placed` has the field's values for the current members, in the order of their placement.
        """
        if value is None:
            return self.operator is Operator.UNLIKE
        return _ADMITS[self.operator](self, value, placed)


def _validate(constraint: Constraint) -> None:
    """Raise ValueError if the constraint's field is invalid, or its operator rejects its value."""
    name = constraint.field
    operator = constraint.operator
    value = constraint.value
    if not name:
        raise ValueError(f"{constraint}: the field is missing")
    if name.startswith("@") and name not in _PROPERTIES:
        raise ValueError(
            f"{constraint}: {name} is unknown; agents have @hostname, @region and @zone"
        )
    if operator is Operator.UNIQUE and value:
        raise ValueError(f"{constraint}: UNIQUE takes no value")
    if operator in _OPERATORS_WITH_PATTERN and not value:
        raise ValueError(f"{constraint}: {operator.value} needs a regular expression")
    is_positive_number = value.isascii() and value.isdecimal() and int(value) > 0
    if operator is Operator.MAX_PER and not is_positive_number:
        raise ValueError(f"{constraint}: MAX_PER needs a whole number of 1 or more")
    if operator is Operator.GROUP_BY and value and not is_positive_number:
        raise ValueError(f"{constraint}: GROUP_BY takes a whole number of 1 or more, or nothing")


def _admits_max_per(constraint: Constraint, value: str, placed: Sequence[str | None]) -> bool:
    """Return whether fewer members than the limit of UNIQUE or MAX_PER already have `value`."""
    return placed.count(value) < constraint.number


def _admits_cluster(constraint: Constraint, value: str, placed: Sequence[str | None]) -> bool:
    """Return whether `value` is the one that CLUSTER requires, by default the first member's."""
    if constraint.value:
        return value == constraint.value
    return not placed or placed[0] == value


def _admits_group_by(constraint: Constraint, value: str, placed: Sequence[str | None]) -> bool:
    """Return whether another member with `value` keeps the members evenly spread (GROUP_BY).

    A new value is always admitted.  A used one is admitted only if enough different values are in
    use, and none of them has fewer members.
    """
    if value not in placed:
        return True
    groups = Counter(placed)
    return len(groups) >= constraint.number and groups[value] == min(groups.values())


def _admits_pattern(constraint: Constraint, value: str, _placed: Sequence[str | None]) -> bool:
    """Return whether `value` matches the pattern of LIKE, or does not match that of UNLIKE."""
    assert constraint.pattern is not None
    matched = constraint.pattern.fullmatch(value) is not None
    return matched is (constraint.operator is Operator.LIKE)


_ADMITS: Mapping[Operator, Callable[[Constraint, str, Sequence[str | None]], bool]] = {
    Operator.UNIQUE: _admits_max_per,
    Operator.MAX_PER: _admits_max_per,
    Operator.CLUSTER: _admits_cluster,
    Operator.GROUP_BY: _admits_group_by,
    Operator.LIKE: _admits_pattern,
    Operator.UNLIKE: _admits_pattern,
}


def first_violated(
    constraints: Iterable[Constraint],
    agent: Agent,
    placed: Sequence[Agent],
    *,
    more_to_come: bool = False,
) -> Constraint | None:
    """Return the first constraint that forbids a member on `agent` beside `placed`, or None.

    With `more_to_come`, a constraint counts only if further members cannot satisfy it.
    """
    for constraint in constraints:
        if more_to_come and not constraint.rejection_is_final:
            # Later members can even out the spread, so check the agent as if it were the first.
            placed_values: Sequence[str | None] = ()
        else:
            placed_values = [constraint.value_of(member) for member in placed]
        if not constraint.admits(constraint.value_of(agent), placed_values):
            return constraint
    return None


def is_region_aware(constraints: Sequence[Constraint]) -> bool:
    """Return whether the framework asks for agents outside the master's region."""
    return any(constraint.field == "@region" for constraint in constraints)


def describe_exclusions(by_agent: Mapping[str, str]) -> str:
    """Describe how many agents each constraint excludes, given the constraint for each agent."""
    counts = sorted(Counter(by_agent.values()).items())
    parts: list[str] = []
    for constraint, count in counts:
        if parts:
            parts.append(f"{count} by {constraint}")
        else:
            noun = "agent" if count == 1 else "agents"
            parts.append(f"{count} {noun} excluded by {constraint}")
    return ", ".join(parts)


def parse(text: str) -> tuple[Constraint, ...]:
    """Parse `text` as constraints, or raise ValueError with a one-line message.

    One form is Marathon's JSON, `[["hostname", "UNIQUE"], ["@zone", "GROUP_BY", "3"]]`, where a
    single constraint needs no outer brackets.  The short form is
    `hostname:UNIQUE,@zone:GROUP_BY:3`, where a backslash escapes a comma or a colon.
    """
    text = text.strip()
    if not text:
        return ()
    rows = _json_rows(text) if text.startswith("[") else _short_rows(text)
    # Escape invalid UTF-8 as in agents' attributes, so that equal bytes match.
    return tuple(_parse_row(row) for row in replace_surrogates(rows))


def to_text(texts: Iterable[str]) -> str:
    """Join the constraints in `texts` into one value: in the short form, if that is exact."""
    rules = tuple(rule for text in texts for rule in parse(text))
    short = ",".join(str(rule).replace(",", r"\,") for rule in rules)
    with suppress(ValueError):
        if parse(short) == rules:
            return short
    rows = [(rule.field, rule.operator.value, rule.value) for rule in rules]
    return json.dumps(rows, separators=(",", ":")).replace(" ", r"\u0020")


def _json_rows(text: str) -> list[list[str]]:
    """Parse constraints in Marathon's JSON form into rows of field, operator and optional value."""
    try:
        rows = json.loads(text)
    except (ValueError, RecursionError) as error:
        raise ValueError(f"is not JSON: {error}") from None
    if rows and all(isinstance(part, str) for part in rows):
        rows = [rows]  # A single constraint needs no outer brackets.
    for row in rows:
        if not isinstance(row, list) or not all(type(part) in (str, int) for part in row):
            raise ValueError(f"{json.dumps(row)}: must be a list such as {_EXAMPLE}")
    return [[str(part) for part in row] for row in rows]


_EXAMPLE = '["@zone", "GROUP_BY", "3"]'


def _short_rows(text: str) -> list[list[str]]:
    """Parse constraints in the short form into rows of field, operator and optional value."""
    return [_split(row, ":", max_splits=2) for row in _split(text, ",")]


def _split(text: str, separator: str, max_splits: int = -1) -> list[str]:
    """Split `text` at each unescaped `separator`, at most `max_splits` times."""
    parts = [""]
    begin = 0
    for match in re.finditer(rf"\\?{separator}", text):
        parts[-1] += text[begin : match.start()]
        begin = match.end()
        escaped = match[0] != separator
        limit_reached = len(parts) - 1 == max_splits
        if not escaped and not limit_reached:
            parts.append("")
        else:
            parts[-1] += separator
    parts[-1] += text[begin:]
    return [part.strip() for part in parts]


def _parse_row(row: Sequence[str]) -> Constraint:
    """Build a constraint from a field, an operator and an optional value, or raise ValueError."""
    text = " ".join(":".join(row).split())
    if not 2 <= len(row) <= 3:
        raise ValueError(
            f"'{text}': must be FIELD:OPERATOR or FIELD:OPERATOR:VALUE, where a comma in a value "
            r"is written \,"
        )
    field, operator_name, *optional_value = row
    try:
        operator = Operator(operator_name)
    except ValueError:
        known = ", ".join(operator.value for operator in Operator)
        raise ValueError(f"'{text}': {operator_name!r} must be one of {known}") from None
    return Constraint(field, operator, *optional_value)
