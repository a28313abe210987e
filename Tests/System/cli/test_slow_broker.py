"""Commands against a broker that responds, but slowly."""
import json
import time

from command_line import run_martlet
from proxies import KafkaProxy

DESCRIBE_CONFIGS = 32


def test_a_request_for_any_broker_outlasts_the_failover_timeout(make_broker):
    proxy = KafkaProxy()
    proxy.target = make_broker(f"advertised.listeners=PLAINTEXT://{proxy.address}").port

    def delay(request, response):
        if request.key == DESCRIBE_CONFIGS:
            time.sleep(0.6)
        return response

    proxy.on_response = delay
    assert json.loads(run_martlet("amqp", "export", "-b", proxy.address).stdout)["queues"] == []
    proxy.close()
