"""A WSGI application that sleeps, and then locks a row in PostgreSQL, for the times in the request's query."""

import os
import threading
import time
from urllib.parse import parse_qsl

import psycopg2

local = threading.local()


def lock_row(seconds):
    """Holds the lock of the row that all servers of this fleet share."""
    if not hasattr(local, "connection"):
        local.connection = psycopg2.connect(os.environ["DATABASE"])
        local.connection.autocommit = True
    with local.connection.cursor() as cursor:
        # Both statements form one transaction, so the lock lasts until the sleep ends.
        query = "SELECT 1 FROM accounts WHERE id = %s FOR UPDATE; SELECT pg_sleep(%s)"
        cursor.execute(query, (int(os.environ["ROW"]), seconds))


def app(environment, start_response):
    query = dict(parse_qsl(environment["QUERY_STRING"]))
    time.sleep(float(query["sleep_ms"]) * float(os.environ["SLOW"]) / 1e3)
    if float(query["lock_ms"]) > 0:
        lock_row(float(query["lock_ms"]) / 1e3)
    start_response("200 OK", [("Content-Length", "2")])
    return [b"ok"]
