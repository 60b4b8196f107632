"""Builds the parts of an Envoy configuration that several recorders need. Each part is a JSON object."""


def build_extension(name: str, kind: str, **fields) -> dict:
    """Returns a filter or another plugin. `kind` is its type below `envoy.extensions`, and `name` is only a label."""
    return {"name": name, "typed_config": {"@type": f"type.googleapis.com/envoy.extensions.{kind}", **fields}}


def build_address(ip: str, port: int) -> dict:
    return {"address": {"socket_address": {"address": ip, "port_value": port}}}


def build_endpoint(ip: str, port: int, **fields) -> dict:
    """Returns one server of a cluster."""
    return {"endpoint": build_address(ip, port), **fields}


def build_listener(ip: str, port: int, action: dict, **manager_fields) -> dict:
    """Returns an HTTP listener that routes every request by `action`. `manager_fields` must include `stat_prefix`."""
    route = {"match": {"prefix": "/"}, "route": action}
    manager = build_extension(
        "http",
        "filters.network.http_connection_manager.v3.HttpConnectionManager",
        **manager_fields,
        route_config={"virtual_hosts": [{"name": "all", "domains": ["*"], "routes": [route]}]},
        http_filters=[build_extension("router", "filters.http.router.v3.Router")],
    )
    return build_address(ip, port) | {"filter_chains": [{"filters": [manager]}]}
