"""Validates role names by the rules of Mesos, and says how to do without what Mesos refuses."""

NO_VOLUMES = "keep the data in sandboxes with -volume-size=0 -sandbox-disk-limit=4GB"
"""The sandbox that `init` chooses beside a volume is too small for data."""
NO_ROLE = f"{NO_VOLUMES} -mesos-role='*'"


def role_error(role: str) -> str | None:
    """Return why `role` is not a valid role name, or None if it is valid."""
    if role == "*":
        return None
    if not role:
        return "Role names cannot be the empty string"
    if role.startswith("/"):
        return f"Role '{role}' cannot start with a slash"
    if role.endswith("/"):
        return f"Role '{role}' cannot end with a slash"
    if "//" in role:
        return f"Role '{role}' cannot contain two adjacent slashes"
    for part in role.split("/"):
        if part in (".", "..", "*"):
            return f"Role '{role}' cannot include '{part}' as a component"
        if part.startswith("-"):
            return f"Role component '{part}' is invalid because it starts with a dash"
        if any(character in part for character in "\b\t\n\v\f\r "):
            return f"Role component '{part}' is invalid because it contains backspace or whitespace"
    return None
