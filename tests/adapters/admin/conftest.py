import pytest

from tests.support.browser import browser


@pytest.fixture(scope="module")
def window(tmp_path_factory):
    with browser(tmp_path_factory.mktemp("profile")) as browser_window:
        yield browser_window
