#!/usr/bin/env python3
"""Makes gRPC's client usable as an HTTP proxy, so that its load balancing can be measured.

Requests are forwarded to gRPC servers, each of which starts and stops with one emulated server.
The argument is a file whose lines are the listen address, the service config, and the address of
each emulated server.
"""

import asyncio
import sys
from pathlib import Path

import grpc

HEADER_END = b"\r\n\r\n"


async def mirror_server(emulated, address):
    """Runs a gRPC server at `address` whenever the emulated server is up."""

    async def serve(head, context):
        try:
            reader, writer = await asyncio.open_connection(*emulated.split(":"))
            writer.write(head)
            response = await reader.readuntil(HEADER_END)
        except (OSError, EOFError):
            await context.abort(grpc.StatusCode.UNAVAILABLE)
        writer.close()
        return response

    handler = grpc.method_handlers_generic_handler("Fleet", {"Serve": grpc.unary_unary_rpc_method_handler(serve)})
    while True:
        try:
            reader, _writer = await asyncio.open_connection(*emulated.split(":"))
        except OSError:
            await asyncio.sleep(0.02)
            continue
        server = grpc.aio.server(handlers=[handler])
        server.add_insecure_port(address)
        await server.start()
        await reader.read()
        await server.stop(0)


async def main(listen_address, config, *emulated):
    host, port = listen_address.split(":")
    addresses = [f"127.78.0.{number + 1}:{port}" for number in range(len(emulated))]
    servers = asyncio.gather(*map(mirror_server, emulated, addresses))
    await asyncio.sleep(0.5)
    channel = grpc.aio.insecure_channel("ipv4:" + ",".join(addresses), options=[("grpc.service_config", config)])
    call = channel.unary_unary("/Fleet/Serve")

    async def forward(reader, writer):
        try:
            while True:
                writer.write(await call(await reader.readuntil(HEADER_END)))
        except (OSError, EOFError, grpc.aio.AioRpcError):
            writer.close()

    await asyncio.start_server(forward, host, port)
    await servers


if sys.argv[1] == "--version":
    print("grpcio", grpc.__version__)
else:
    asyncio.run(main(*Path(sys.argv[1]).read_text().splitlines()))
