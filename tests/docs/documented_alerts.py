"""The alerting rules in docs/alerts.yaml."""

import yaml

from tests.docs.manual_pages import ROOT

ALERTS = (ROOT / "docs" / "alerts.yaml").read_text()


def rules(text=ALERTS):
    return [rule for rule in yaml.safe_load(text)["groups"][0]["rules"] if "alert" in rule]
