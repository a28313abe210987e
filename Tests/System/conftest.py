"""Test selection, and the broker fixtures that every system test can use."""
import gc
import pathlib

import pytest

# Failed assertions in support modules show their values, like those in tests.
pytest.register_assert_rewrite(*(path.stem for path in pathlib.Path(__file__).parent.glob("support/*.py")))

from harness import FULL, IS_PRODUCTION_BUILD, Broker, free_port, until  # noqa: E402
from management import Api, request  # noqa: E402

# Fixtures whose tools only `make test-release` installs.
RELEASE_FIXTURES = {"browser", "prometheus"}


@pytest.hookimpl(wrapper=True)
def pytest_collection():
    """Every worker imports every test. Garbage collection would take a quarter of that time."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.enable()


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items):
    """Orders the tests, and adds the implied markers before `-m` selects tests by them."""
    items.sort(key=lambda item: item.get_closest_marker("starts_first") is None)
    for item in items:
        is_long = item.get_closest_marker("long") is not None
        if is_long and not FULL:
            item.add_marker(pytest.mark.skip(reason="takes long: run `make check`"))
        needs_production_build = is_long or item.get_closest_marker("production_build") is not None
        if needs_production_build or RELEASE_FIXTURES & set(item.fixturenames):
            item.add_marker(pytest.mark.release)
        if needs_production_build and not IS_PRODUCTION_BUILD:
            item.add_marker(pytest.mark.skip(reason="needs the production build: run `make test-release`"))


@pytest.fixture
def make_broker_on():
    """Returns a factory that starts a broker on a given data directory. The brokers are killed when the test ends."""
    created = []

    def make(directory, *settings, environment=None):
        broker = Broker(directory, settings, environment)
        created.append(broker)
        return broker.start()

    yield make
    for broker in created:
        if broker.is_running():
            broker.kill()


@pytest.fixture
def make_broker(make_broker_on, tmp_path):
    """Returns a factory that starts each broker on a new data directory."""
    count = 0

    def make(*settings, **options):
        nonlocal count
        count += 1
        return make_broker_on(tmp_path / f"data{count}", *settings, **options)

    return make


@pytest.fixture
def broker(make_broker):
    return make_broker()


@pytest.fixture(scope="session")
def shared_broker(tmp_path_factory):
    """One broker per worker, with an AMQP listener and the management API, whose client is `api`.

    A test must use its own names, and must not restart the broker, change its settings, or rely on its log or metrics.
    """
    broker = Broker(tmp_path_factory.mktemp("shared") / "data")
    broker.amqp_port = free_port()
    broker.api = Api(free_port())
    broker.settings = [f"martlet.amqp.listeners=AMQP://127.0.0.1:{broker.amqp_port}", "martlet.threads=3",
                       f"martlet.management.listener=http://127.0.0.1:{broker.api.port}", "martlet.admin.listener="]
    try:
        broker.start()
        until(lambda: request(broker.api.port, "GET", "whoami")[0] == 200)
        yield broker
    finally:
        if broker.is_running():
            broker.kill()
