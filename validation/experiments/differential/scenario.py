"""A scenario in the terms of the real programs, with its real runs. `None` is a directive that is absent."""

import dataclasses
import math
from typing import Literal, NamedTuple

# The requests of the first seconds are not measured.
WARMUP_S = 2
# The time that measured requests get to end. It exceeds the longest timeout of a proxy.
DRAIN_S = 65
# The number of different URLs, which a hash maps to servers.
URLS = 1000
PROXY_IP, PROXY_PORT, SERVER_PORT = "127.0.1.1", 80, 8000

Balance = Literal["round_robin", "least", "random", "hash"]
record = dataclasses.dataclass(kw_only=True, slots=True)


class Host(NamedTuple):
    ip: str
    weight: int
    is_backup: bool


@record
class Fleet:
    servers: int
    workers: int
    service_s: float
    # The p99 of a log-normal service time, as a multiple of its mean. The default is an exponential time.
    tail: float | None = None
    # The number of servers that have weight 2.
    heavy: int = 0
    # The number of additional servers that are backups.
    backups: int = 0

    def list_hosts(self) -> list[Host]:
        hosts = []
        for index in range(self.servers + self.backups):
            weight = 2 if index < self.heavy else 1
            hosts.append(Host(f"127.0.2.{index + 1}", weight, index >= self.servers))
        return hosts


@record
class Clients:
    """Either Poisson arrivals at `rate` per second, or `users` who wait for each response and then think."""

    rate: float | None = None
    users: int | None = None
    think_s: float | None = None
    # The other requests are POST requests.
    get_share: float = 1
    keepalive: bool = True
    timeout_s: float | None = None
    retries: int = 0
    # The longest wait before the first retry. It doubles with each retry, and has full jitter.
    backoff_s: float = 0


@record
class HealthCheck:
    kind: Literal["tcp", "http"]
    interval_s: float | None = None
    timeout_s: float | None = None
    fall: int | None = None
    rise: int | None = None


@record
class Haproxy:
    balance: Balance = "round_robin"
    timeout_connect_s: float
    timeout_server_s: float
    timeout_queue_s: float | None = None
    maxconn: int | None = None
    retries: int | None = None
    retry_on: str | None = None
    # The argument of `option redispatch`. HAProxy's default is -1.
    redispatch: Literal[-1, 1] | None = None
    abortonclose: bool = False
    reuse: Literal["option http-server-close", "http-reuse always"] | None = None
    check: HealthCheck | None = None
    fastinter_s: float | None = None
    slowstart_s: float | None = None
    # The limit of `observe layer7`.
    error_limit: int | None = None


@record
class Nginx:
    balance: Balance = "round_robin"
    worker_processes: int = 1
    zone: bool = False
    keepalive: int | None = None
    max_conns: int | None = None
    max_fails: int | None = None
    fail_timeout_s: int | None = None
    connect_timeout_s: int | None = None
    read_timeout_s: int | None = None
    next_upstream: str | None = None
    next_upstream_tries: int | None = None
    next_upstream_timeout_s: int | None = None
    ignore_client_abort: bool = False


@record
class RetryPolicy:
    retry_on: str
    num_retries: int | None = None
    per_try_timeout_s: float | None = None
    # Adds the predicate `previous_hosts`, with this `host_selection_retry_max_attempts`.
    previous_hosts: int | None = None


@record
class OutlierDetection:
    consecutive_5xx: int
    interval_s: float | None = None
    base_ejection_time_s: float | None = None
    max_ejection_percent: int | None = None


@record
class Envoy:
    balance: Balance = "round_robin"
    threads: int = 1
    connect_timeout_s: float | None = None
    # 0 disables the timeout.
    route_timeout_s: float | None = None
    max_requests: int | None = None
    max_connections: int | None = None
    # Lifts all circuit breakers, as Istio does.
    unlimited: bool = False
    panic_percent: int | None = None
    slow_start_s: float | None = None
    check: HealthCheck | None = None
    retry_policy: RetryPolicy | None = None
    outlier_detection: OutlierDetection | None = None


@record
class Fault:
    """A fault of `count` servers, starting with server `first`. README.md describes each kind."""

    kind: Literal[
        "kill", "terminate", "pause", "hang", "flap", "rolling", "dead_host", "partition", "loss", "slow", "errors", "spike"
    ]  # fmt: skip
    first: int = 0
    count: int = 1
    at_s: float
    for_s: float | None = None
    factor: float | None = None
    share: float | None = None
    status: Literal[500, 503] | None = None
    fails_checks: bool = False
    every_s: float | None = None
    down_s: float | None = None
    graceful: bool = True

    @property
    def servers(self) -> range:
        return range(self.first, self.first + self.count)

    @property
    def end_s(self) -> float:
        return math.inf if self.for_s is None else self.at_s + self.for_s

    def is_active(self, time_s: float) -> bool:
        return self.at_s <= time_s < self.end_s


@record
class Run:
    """The result of one real or simulated run."""

    requests: int
    errors: int
    # As in lbsim, the latency covers successes and timeouts.
    p99_ms: float
    # The end of the outage, if it was measured.
    end_s: float | None = None


@record
class Scenario:
    """One experiment. Exactly one of `haproxy`, `nginx` and `envoy` is set."""

    about: str | None = None
    # Why lbsim is known to disagree.
    otherwise: str | None = None
    # Why lbsim is known to meet the SLO, although the real fleet misses it.
    unsafe: str | None = None
    # Whether `replay --quick` includes the scenario.
    always: bool = False
    duration_s: float
    # Makes the kernel repeat a SYN after 1, 3 and 7 s, as Linux did before 6.5.
    exponential_syn: bool = False
    fleet: Fleet
    clients: Clients
    haproxy: Haproxy | None = None
    nginx: Nginx | None = None
    envoy: Envoy | None = None
    faults: list[Fault]
    runs: list[Run] = dataclasses.field(default_factory=list)

    def __post_init__(self):
        if [self.haproxy, self.nginx, self.envoy].count(None) != 2:
            raise TypeError("set exactly one of `haproxy`, `nginx` and `envoy`")

    @property
    def program(self) -> str:
        if self.haproxy:
            return "haproxy"
        return "nginx" if self.nginx else "envoy"
