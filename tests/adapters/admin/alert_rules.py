"""The Prometheus rules in docs/alerts.yaml."""

from pathlib import Path

import yaml

DOCS = Path(__file__).resolve().parents[3] / "docs"
ALL_RULES = yaml.safe_load((DOCS / "alerts.yaml").read_text())["groups"][0]["rules"]
ALERT_RULES = [rule for rule in ALL_RULES if "alert" in rule]
