"""Reads and writes a TOML file that has one table for each scenario."""

import dataclasses
import json
import sys
import tomllib
import types
import typing
from pathlib import Path

from .scenario import Scenario

HEADER = (
    "# Scenarios and their real runs. scenario.py describes the keys. `record` rewrites this file without comments.\n"
)


def parse_value(kind, value, key: str):
    """Converts a TOML value to the type `kind`. Raises a ValueError that names `key` if the value does not fit."""
    origin, arguments = typing.get_origin(kind), typing.get_args(kind)
    if origin in (types.UnionType, typing.Union):
        return parse_value(arguments[0], value, key)  # The other alternative is always None.
    if origin is typing.Literal:
        if value not in arguments:
            raise ValueError(f"`{key}` must be one of {arguments}")
        return value
    if origin is list:
        return [parse_value(arguments[0], item, key) for item in parse_value(list, value, key)]
    if dataclasses.is_dataclass(kind):
        return parse_record(kind, parse_value(dict, value, key), key)
    if not isinstance(value, (int, float) if kind is float else kind):
        raise ValueError(f"`{key}` must have the type {kind.__name__}")
    return value


def parse_record(kind, table: dict, key: str):
    field_types, fields = typing.get_type_hints(kind), {}
    for name, value in table.items():
        if name not in field_types:
            raise ValueError(f"unknown key `{key}.{name}`. Use one of: {', '.join(field_types)}")
        fields[name] = parse_value(field_types[name], value, f"{key}.{name}")
    try:
        return kind(**fields)
    except TypeError as error:
        raise ValueError(f"`{key}`: {error}") from error


def read_scenarios(path: Path) -> dict[str, Scenario]:
    try:
        tables = tomllib.loads(path.read_text())
        return {name: parse_value(Scenario, table, name) for name, table in tables.items()}
    except (OSError, ValueError) as error:
        sys.exit(f"error: {path}: {error}")


def format_fields(record) -> list[str]:
    """Returns `key = value` for each field that differs from its default."""
    entries = []
    for field in dataclasses.fields(record):
        value = getattr(record, field.name)
        if value != field.default:
            entries.append(f"{field.name} = {format_value(value)}")
    return entries


def format_value(value) -> str:
    if dataclasses.is_dataclass(value):
        entries = ", ".join(format_fields(value))
        return f"{{ {entries} }}" if entries else "{}"
    if isinstance(value, list):
        return "[" + ", ".join(format_value(item) for item in value) + "]"
    return json.dumps(value)


def write_scenarios(path: Path, scenarios: dict[str, Scenario]):
    """Replaces the file in one step, so that an interruption loses no run."""
    lines = [HEADER]
    for name, scenario in scenarios.items():
        lines += [f"[{json.dumps(name)}]", *format_fields(scenario), ""]

    partial = path.with_suffix(".partial")
    partial.write_text("\n".join(lines))
    partial.replace(path)
