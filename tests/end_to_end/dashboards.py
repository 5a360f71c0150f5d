"""A condition on the dashboard's page, for tests that drive a browser."""

ELEMENT_SHOWS = "document.getElementById('{}').innerText.includes(arguments[0])"
"""JavaScript that tests whether the element with this ID shows the text in its first argument."""
