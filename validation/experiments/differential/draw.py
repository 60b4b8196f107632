"""Draws an ordinary scenario. The probabilities are our assumption of what people configure, and of what fails."""

import random

from .scenario import Clients, Envoy, Fault, Fleet, Haproxy, HealthCheck, Nginx, OutlierDetection, RetryPolicy, Scenario

BALANCE_WEIGHTS = {"round_robin": 52, "least": 34, "random": 7, "hash": 7}
# These faults send signals, so two of them never share a server.
PROCESS_FAULT_WEIGHTS = {"kill": 5, "terminate": 2, "pause": 3, "hang": 4, "flap": 2, "rolling": 3, "dead_host": 2}
FAULT_WEIGHTS = PROCESS_FAULT_WEIGHTS | {"partition": 3, "loss": 1, "slow": 4, "errors": 4, "spike": 3}
# Before its fault, a fleet is neither idle nor overloaded.
MIN_UTILIZATION, MAX_UTILIZATION = 0.2, 0.75


class Dice(random.Random):
    def chance(self, probability: float) -> bool:
        return self.random() < probability

    def pick(self, *values):
        return self.choice(values)

    def maybe(self, probability: float, *values):
        """Returns one of the values with this probability, and otherwise None."""
        return self.choice(values) if self.chance(probability) else None

    def pick_weighted(self, weights: dict):
        return self.choices(list(weights), list(weights.values()))[0]


def draw_fleet_and_rate(dice: Dice) -> tuple[Fleet, int]:
    while True:
        fleet = Fleet(
            servers=dice.randint(3, 8),
            workers=dice.pick(2, 4, 4, 8),
            service_s=dice.pick(0.05, 0.1, 0.15, 0.2),
            tail=dice.maybe(0.7, 2, 3, 5),
            heavy=dice.maybe(0.2, 1, 2) or 0,
            backups=dice.maybe(0.15, 1, 1, 2) or 0,
        )
        rate = 10 * dice.randint(2, 8)
        if MIN_UTILIZATION <= rate * fleet.service_s / (fleet.servers * fleet.workers) <= MAX_UTILIZATION:
            return fleet, rate


def draw_clients(dice: Dice, fleet: Fleet, rate: int) -> Clients:
    clients = Clients(
        think_s=dice.maybe(0.2, 0.2, 0.5, 1),
        get_share=dice.pick(0.8, 0.8, 1),
        keepalive=dice.chance(0.5),
        timeout_s=dice.maybe(0.8, 2, 3, 5, 10, 30),
    )
    if clients.think_s:
        clients.users = round(rate * (clients.think_s + fleet.service_s))
    else:
        clients.rate = rate

    if dice.chance(0.25):
        clients.retries = dice.pick(1, 2, 3)
        clients.backoff_s = dice.pick(0, 0, 0.1, 0.5)
    return clients


def draw_haproxy(dice: Dice, workers: int) -> Haproxy:
    retry_on = ["all-retryable-errors", "conn-failure empty-response response-timeout", "conn-failure 503"]
    proxy = Haproxy(
        balance=dice.pick_weighted(BALANCE_WEIGHTS),
        timeout_connect_s=dice.pick(1, 3, 5, 5, 10),
        timeout_server_s=dice.pick(3, 5, 10, 30, 50, 60),
        retries=dice.maybe(0.6, 1, 2, 3, 3),
        retry_on=dice.maybe(0.3, *retry_on),
        redispatch=dice.maybe(0.6, -1),
        abortonclose=dice.chance(0.2),
        reuse=dice.maybe(0.4, "option http-server-close", "http-reuse always"),
    )
    if dice.chance(0.3):
        proxy.maxconn = dice.pick(workers, 2 * workers, 4 * workers, 100)
        proxy.timeout_queue_s = dice.maybe(0.5, 2, 5, 30)

    if dice.chance(0.9):
        proxy.check = HealthCheck(
            kind="http" if dice.chance(0.6) else "tcp",
            interval_s=dice.maybe(0.6, 1, 2, 3, 5),
            timeout_s=dice.maybe(0.25, 1, 2, 5, 10),
            fall=dice.maybe(0.5, 2, 3, 5),
            rise=dice.maybe(0.5, 1, 2, 3),
        )
        proxy.fastinter_s = dice.maybe(0.1, 0.5, 1)
        proxy.slowstart_s = dice.maybe(0.15, 10, 30)
        proxy.error_limit = dice.maybe(0.12, 3, 5, 10)
    return proxy


def draw_nginx(dice: Dice, workers: int) -> Nginx:
    gateway = "error timeout http_502 http_503 http_504"
    next_upstream = [gateway, gateway, f"{gateway} http_500", f"{gateway} http_500 non_idempotent", "error", "off"]
    return Nginx(
        balance=dice.pick_weighted(BALANCE_WEIGHTS),
        worker_processes=dice.pick(1, 1, 1, 2, 4),
        zone=dice.chance(0.4),
        keepalive=dice.maybe(0.5, 16, 32),
        max_conns=dice.maybe(0.15, 2 * workers, 4 * workers, 100),
        max_fails=dice.maybe(0.55, 0, 2, 3, 3, 5),
        fail_timeout_s=dice.maybe(0.5, 5, 10, 15, 30),
        connect_timeout_s=dice.maybe(0.6, 1, 2, 5, 10),
        read_timeout_s=dice.maybe(0.6, 3, 5, 10, 30),
        next_upstream=dice.maybe(0.5, *next_upstream),
        next_upstream_tries=dice.maybe(0.35, 2, 3),
        next_upstream_timeout_s=dice.maybe(0.12, 5, 10),
        ignore_client_abort=dice.chance(0.2),
    )


def draw_envoy(dice: Dice) -> Envoy:
    proxy = Envoy(
        balance=dice.pick_weighted(BALANCE_WEIGHTS),
        threads=dice.pick(1, 1, 1, 2),
        connect_timeout_s=dice.maybe(0.8, 0.25, 1, 2, 5),
        route_timeout_s=dice.maybe(0.6, 3, 5, 10, 30),
        max_requests=dice.maybe(0.1, 50, 100),
        max_connections=dice.maybe(0.1, 50, 100),
        panic_percent=dice.maybe(0.2, 0),
    )
    if proxy.balance in ("round_robin", "least"):  # The other policies have no slow start.
        proxy.slow_start_s = dice.maybe(0.1, 10, 30)

    if dice.chance(0.55):
        proxy.check = HealthCheck(
            kind="http" if dice.chance(0.75) else "tcp",
            interval_s=dice.pick(1, 2, 5),
            timeout_s=dice.pick(1, 2, 5),
            fall=dice.pick(2, 3, 3),
            rise=dice.pick(1, 2, 2),
        )

    if dice.chance(0.7):
        retry_on = ["5xx", "5xx", "connect-failure,reset", "gateway-error,connect-failure,reset", "connect-failure"]
        proxy.retry_policy = RetryPolicy(
            retry_on=dice.pick(*retry_on),
            num_retries=dice.maybe(0.8, 1, 2, 3),
            per_try_timeout_s=dice.maybe(0.4, 1, 2),
            previous_hosts=dice.maybe(0.4, 3),
        )

    if dice.chance(0.55):
        proxy.outlier_detection = OutlierDetection(
            consecutive_5xx=dice.pick(3, 5, 5),
            interval_s=dice.maybe(0.5, 1, 5, 10),
            base_ejection_time_s=dice.maybe(0.6, 10, 15, 30),
            max_ejection_percent=dice.maybe(0.75, 50, 50, 100),
        )
    return proxy


def draw_fault(dice: Dice, servers: int) -> Fault:
    fault = Fault(
        kind=dice.pick_weighted(FAULT_WEIGHTS),
        count=dice.pick(1, 1, 1, 1, 2, 2, (servers + 1) // 2, servers),
        at_s=dice.randint(8, 16),
        for_s=dice.maybe(0.7, 2, 5, 8, 10, 15, 20),
    )
    if fault.kind not in PROCESS_FAULT_WEIGHTS:
        fault.first = dice.randint(0, servers - fault.count)

    match fault.kind:
        case "rolling":
            fault = Fault(kind="rolling", count=servers, at_s=8, every_s=dice.pick(4, 5), down_s=dice.pick(2, 3))
            fault.graceful = dice.chance(0.7)
        case "spike":
            fault = Fault(kind="spike", at_s=fault.at_s, for_s=dice.pick(5, 10, 15), factor=dice.pick(2, 2, 3, 4))
        case "flap":
            fault.every_s = dice.pick(4, 6, 10)
            fault.for_s = dice.pick(None, 20)
        case "slow":
            fault.factor = dice.pick(2, 3, 5, 10)
        case "loss":
            fault.share = dice.pick(0.02, 0.05, 0.1)
        case "errors":
            fault.status = dice.pick(500, 503)
            fault.share = dice.pick(1, 1, 0.5, 0.2)
            fault.fails_checks = dice.chance(0.5)
    return fault


def draw_faults(dice: Dice, fleet: Fleet, clients: Clients) -> list[Fault]:
    count = 2 if dice.chance(0.3) else 1
    faults, first_free = {}, 0
    while len(faults) < count:
        fault = draw_fault(dice, fleet.servers)
        if fault.kind in faults or (fault.kind == "spike" and clients.users):
            continue
        if fault.kind in PROCESS_FAULT_WEIGHTS:
            if first_free + fault.count > fleet.servers:
                continue
            fault.first = first_free
            first_free += fault.count
        faults[fault.kind] = fault
    return list(faults.values())


def draw_scenario(seed: int) -> Scenario:
    """Consecutive seeds cycle through the three proxies."""
    dice = Dice(f"scenario {seed}")
    fleet, rate = draw_fleet_and_rate(dice)
    clients = draw_clients(dice, fleet, rate)
    faults = draw_faults(dice, fleet, clients)
    is_rolling = any(fault.kind == "rolling" for fault in faults)

    scenario = Scenario(
        duration_s=60 if is_rolling else dice.pick(45, 50, 60),
        fleet=fleet,
        clients=clients,
        faults=faults,
        haproxy=draw_haproxy(dice, fleet.workers) if seed % 3 == 0 else None,
        nginx=draw_nginx(dice, fleet.workers) if seed % 3 == 1 else None,
        envoy=draw_envoy(dice) if seed % 3 == 2 else None,
    )
    if scenario.nginx and scenario.nginx.balance in ("random", "hash"):
        fleet.backups = 0  # NGINX refuses this combination.
    return scenario
