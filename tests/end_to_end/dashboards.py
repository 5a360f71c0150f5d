"""A condition on the dashboard's page, for tests that drive a browser."""

SHOWN = "document.getElementById('{}').innerText.includes(arguments[0])"
