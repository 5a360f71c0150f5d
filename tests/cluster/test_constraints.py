"""Constraints mean what Marathon's documentation and its `Constraints.scala` say they mean."""

import json

import pytest
from attrs import evolve
from hypothesis import given
from hypothesis import strategies as st

from etcdmesos.cluster.state.constraints import Constraint, Operator, first_violated, parse
from etcdmesos.mesos.offers import Offer
from tests.cluster import make


def agent(hostname: str = "h", region: str = "", zone: str = "", **attributes: str) -> Offer:
    offer = make.offer("a-1", "a")
    return evolve(offer, hostname=hostname, region=region, zone=zone, attributes=attributes)


def admits(text: str, candidate: Offer, *placed: Offer) -> bool:
    """Return whether the constraints in `text` allow the agent, given the `placed` members."""
    return first_violated(parse(text), candidate, placed) is None


@pytest.mark.parametrize("field", ["hostname", "@hostname", "@region", "@zone", "rack"])
@pytest.mark.parametrize(
    ("rule", "placed", "allowed"),
    [
        ("UNIQUE", "", "abc"),
        ("UNIQUE", "a", "bc"),
        ("CLUSTER", "", "abc"),
        ("CLUSTER", "b", "b"),
        ("CLUSTER:b", "", "b"),
        ("CLUSTER:b", "b", "b"),
        ("MAX_PER:2", "ab", "abc"),
        ("MAX_PER:2", "aab", "bc"),
        ("LIKE:[ab]", "aa", "ab"),
        ("LIKE:b|c", "", "bc"),
        ("UNLIKE:[ab]", "cc", "c"),
        # A new group is always allowed, and the smallest one once there are enough groups.
        ("GROUP_BY", "", "abc"),
        ("GROUP_BY", "a", "abc"),
        ("GROUP_BY", "aab", "bc"),
        ("GROUP_BY", "aabb", "abc"),
        ("GROUP_BY:3", "a", "bc"),
        ("GROUP_BY:3", "ab", "c"),
        ("GROUP_BY:3", "abc", "abc"),
        ("GROUP_BY:3", "aabc", "bc"),
        ("GROUP_BY:2", "ab", "abc"),
    ],
)
def test_each_constraint_operator_admits_the_expected_agents_for_every_field(
    field: str, rule: str, placed: str, allowed: str
) -> None:
    """Each letter is a value of the field, such as the zone a, b or c.

    `placed` has the values of the existing members, and `allowed` those that the next one may have.
    """
    names = {"hostname": "hostname", "@hostname": "hostname", "rack": "rack"}
    name = names.get(field, field.removeprefix("@"))
    occupied = [agent(**{name: value}) for value in placed]
    admitted = [v for v in "abc" if admits(f"{field}:{rule}", agent(**{name: v}), *occupied)]
    assert "".join(admitted) == allowed


@pytest.mark.parametrize(
    "rule",
    ["UNIQUE", "CLUSTER", "CLUSTER:x", "GROUP_BY", "GROUP_BY:2", "LIKE:.*", "MAX_PER:9"],
)
@pytest.mark.parametrize("field", ["@zone", "@region", "rack"])
def test_only_the_unlike_operator_admits_an_agent_that_lacks_the_constrained_field(
    field: str, rule: str
) -> None:
    assert not admits(f"{field}:{rule}", agent())
    assert admits(f"{field}:UNLIKE:.*", agent())


def test_an_expression_must_match_the_whole_value() -> None:
    """Java's String.matches, which Marathon uses, anchors the expression at both ends."""
    assert admits("hostname:LIKE:node", agent("node"))
    assert not admits("hostname:LIKE:node", agent("node-1"))
    assert not admits("hostname:LIKE:node", agent("a-node"))
    assert not admits("hostname:LIKE:node", agent("node\n"))
    assert admits("hostname:UNLIKE:node", agent("node-1"))


def test_group_by_counts_members_that_lack_the_attribute_as_a_separate_group() -> None:
    """Zone a and "no zone" are two equal groups, enough for GROUP_BY:2 but not for GROUP_BY:3.

    Members without a zone were recorded by an older version, or placed under other constraints.
    """
    placed = [agent(zone="a"), agent()]
    assert admits("@zone:GROUP_BY:2", agent(zone="a"), *placed)
    assert not admits("@zone:GROUP_BY:3", agent(zone="a"), *placed)


def test_all_constraints_must_be_met() -> None:
    """The first one that is not met is named."""
    constraints = parse("hostname:LIKE:h,@zone:UNIQUE,rack:LIKE:r1")
    candidate = agent("h", zone="z", rack="r2")
    assert str(first_violated(constraints, candidate, [])) == "rack:LIKE:r1"
    assert str(first_violated(constraints, candidate, [agent(zone="z")])) == "@zone:UNIQUE"
    assert first_violated(constraints, agent("h", zone="z", rack="r1"), []) is None


def test_group_by_tolerates_an_imbalance_while_more_members_remain_to_be_placed() -> None:
    """GROUP_BY may refuse a zone only for now, because later members can restore the balance.

    UNIQUE refuses it permanently, and so does GROUP_BY for an agent without a zone.
    """
    placed = [agent(zone="a")]
    candidate = agent(zone="a")
    for text in ("@zone:GROUP_BY:2", "@zone:UNIQUE"):
        assert first_violated(parse(text), candidate, placed) is not None
    assert first_violated(parse("@zone:GROUP_BY:2"), candidate, placed, more_to_come=True) is None
    assert first_violated(parse("@zone:UNIQUE"), candidate, placed, more_to_come=True) is not None
    assert first_violated(parse("@zone:GROUP_BY"), agent(), [], more_to_come=True) is not None


@pytest.mark.parametrize(
    ("kind", "value", "text"),
    [
        ({"type": "TEXT"}, {"text": {"value": "r 1"}}, "r 1"),
        ({"type": "SCALAR"}, {"scalar": {"value": 2.0}}, "2"),
        ({"type": "SCALAR"}, {"scalar": {"value": 0.8001}}, "0.8"),
        ({"type": "SCALAR"}, {"scalar": {"value": 1234567.5}}, "1234567.5"),
        ({"type": "SCALAR"}, {"scalar": {"value": 100.0}}, "100"),
        (
            {"type": "RANGES"},
            {"ranges": {"range": [{"begin": 9, "end": 10}, {"begin": 1, "end": 2}]}},
            "[1-2,9-10]",
        ),
        ({"type": "RANGES"}, {"ranges": {}}, "[]"),
        ({"type": "SET"}, {"set": {"item": ["b", "a"]}}, "{a,b}"),
    ],
)
def test_attributes_are_compared_as_mesos_writes_them(
    kind: dict[str, str], value: dict[str, object], text: str
) -> None:
    """Numbers have at most three decimals, ranges and sets are sorted, and the first name wins."""
    offer = Offer.from_json(
        {
            "id": {"value": "o"},
            "agent_id": {"value": "a"},
            "hostname": "h",
            "attributes": [
                {"name": "x", **kind, **value},
                {"name": "x", "type": "TEXT", "text": {"value": "second"}},
            ],
        }
    )
    assert offer.attributes == {"x": text}


@pytest.mark.parametrize(
    ("text", "rows"),
    [
        ("", []),
        ("  ", []),
        ("[]", []),
        ("hostname:UNIQUE", ["hostname:UNIQUE"]),
        ("hostname:UNIQUE:", ["hostname:UNIQUE"]),
        ("hostname:LIKE:node-.*,@zone:GROUP_BY:3", ["hostname:LIKE:node-.*", "@zone:GROUP_BY:3"]),
        (" a : CLUSTER : b , c : UNIQUE ", ["a:CLUSTER:b", "c:UNIQUE"]),
        ("a:CLUSTER:b:c", ["a:CLUSTER:b:c"]),
        (r"a:CLUSTER:b\:c", ["a:CLUSTER:b:c"]),
        (r"a:LIKE:b{1\,2},c:UNIQUE", ["a:LIKE:b{1,2}", "c:UNIQUE"]),
        (r"a:LIKE:b\d+\.c", [r"a:LIKE:b\d+\.c"]),
        (r"a\:b:UNIQUE", ["a:b:UNIQUE"]),
        ('["hostname", "UNIQUE"]', ["hostname:UNIQUE"]),
        ('[["a", "LIKE", "b{1,2}"], ["c","GROUP_BY",3]]', ["a:LIKE:b{1,2}", "c:GROUP_BY:3"]),
    ],
)
def test_valid_constraints_are_parsed_in_both_syntaxes(text: str, rows: list[str]) -> None:
    """Values may contain commas and colons."""
    assert [str(constraint) for constraint in parse(text)] == rows


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("hostname", "'hostname': must be FIELD:OPERATOR"),
        ("a:UNIQUE,", "'': must be FIELD:OPERATOR"),
        ("a:LIKE:b{1,2}", r"a comma in a value is written \,"),
        (":UNIQUE", ":UNIQUE: the field is missing"),
        ("a:IS:b", "'a:IS:b': 'IS' must be one of UNIQUE, CLUSTER, GROUP_BY, LIKE"),
        ("a:unique", "'unique' must be one of UNIQUE, "),
        (
            "@host:UNIQUE",
            "@host:UNIQUE: @host is unknown; agents have @hostname, @region and @zone",
        ),
        ("a:UNIQUE:1", "a:UNIQUE:1: UNIQUE takes no value"),
        ("a:LIKE", "a:LIKE: LIKE needs a regular expression"),
        ("a:UNLIKE:", "a:UNLIKE: UNLIKE needs a regular expression"),
        ("a:LIKE:(", "a:LIKE:(: is not a regular expression: missing )"),
        ("a:LIKE:a\n(", "is not a regular expression"),
        ("a:LIKE:a{99999999999999999999}", "is not a regular expression"),
        ("a:MAX_PER", "a:MAX_PER: MAX_PER needs a whole number of 1 or more"),
        ("a:MAX_PER:0", "MAX_PER needs a whole number"),
        ("a:MAX_PER:-1", "MAX_PER needs a whole number"),
        ("a:MAX_PER:x", "MAX_PER needs a whole number"),
        ("a:MAX_PER:²", "MAX_PER needs a whole number"),
        ("a:GROUP_BY:x", "GROUP_BY takes a whole number of 1 or more, or nothing"),
        ("a:GROUP_BY:0", "GROUP_BY takes a whole number"),
        ('[["a", "UNIQUE"]', "is not JSON"),
        ('["a", ["UNIQUE"]]', '"a": must be a list such as'),
        ("[1]", "1: must be a list such as"),
        ("[[null]]", "[null]: must be a list such as"),
        ('[["a", "GROUP_BY", true]]', "must be a list such as"),
        ("[[]]", "'': must be FIELD:OPERATOR"),
        ('[["a", "LIKE", "b", "c"]]', "'a:LIKE:b:c': must be FIELD:OPERATOR"),
    ],
)
def test_an_invalid_constraint_is_refused_with_a_one_line_explanation(
    text: str, message: str
) -> None:
    with pytest.raises(ValueError) as caught:
        parse(text)
    assert message in str(caught.value)
    assert "\n" not in str(caught.value)


@given(st.text(max_size=40) | st.text("[]\"',:\\\naLIKEUNQ1", max_size=30))
def test_parsing_any_text_raises_at_most_a_one_line_value_error(text: str) -> None:
    message = ""
    try:
        parse(text)
    except ValueError as error:
        message = str(error)
    assert "\n" not in message


texts = st.text(st.characters(exclude_categories=["Cs", "Z", "Cc"]), min_size=1, max_size=8)
values = {
    Operator.UNIQUE: st.just(""),
    Operator.CLUSTER: st.just("") | texts,
    Operator.GROUP_BY: st.just("") | st.integers(1, 9).map(str),
    Operator.MAX_PER: st.integers(1, 9).map(str),
    Operator.LIKE: st.sampled_from(["a,b:c", r"\d{1,2}", "(a|b).*"]),
    Operator.UNLIKE: st.sampled_from(["a,b:c", r"\d{1,2}", "(a|b).*"]),
}


@given(
    st.lists(
        st.sampled_from(Operator).flatmap(
            lambda operator: st.tuples(
                texts.filter(lambda t: not t.startswith("@")), st.just(operator), values[operator]
            )
        ),
        min_size=1,
        max_size=3,
    )
)
def test_the_json_and_short_syntaxes_parse_to_the_same_constraints(
    rows: list[tuple[str, Operator, str]],
) -> None:
    """The short syntax is not checked for text that has a backslash, or looks like JSON."""
    expected = tuple(Constraint(*row) for row in rows)
    json_rows = [[field, operator.value, value] for field, operator, value in rows]
    assert parse(json.dumps(json_rows)) == expected
    short = ",".join(
        ":".join(part.replace(",", "\\,").replace(":", "\\:") for part in row) for row in json_rows
    )
    if "\\" not in "".join(part for row in json_rows for part in row) and not short.startswith("["):
        assert parse(short) == expected
