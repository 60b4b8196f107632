#!/usr/bin/env python3
"""gRPC's client as a proxy: it passes requests on to gRPC servers, each of which lives and dies with an emulated server.

The argument is a file with a line each: where to listen, the service config, and the emulated servers.
"""

import asyncio
import sys
from pathlib import Path

import grpc

END = b"\r\n\r\n"


async def stand_for(emulated, address):
    async def serve(head, context):
        try:
            reader, writer = await asyncio.open_connection(*emulated.split(":"))
            writer.write(head)
            answer = await reader.readuntil(END)
        except (OSError, EOFError):
            await context.abort(grpc.StatusCode.UNAVAILABLE)
        writer.close()
        return answer

    handler = grpc.method_handlers_generic_handler("Fleet", {"Serve": grpc.unary_unary_rpc_method_handler(serve)})
    while True:
        try:
            reader, _kept = await asyncio.open_connection(*emulated.split(":"))
        except OSError:
            await asyncio.sleep(0.02)
            continue
        server = grpc.aio.server(handlers=[handler])
        server.add_insecure_port(address)
        await server.start()
        await reader.read()
        await server.stop(0)


async def main(own, config, *emulated):
    host, port = own.split(":")
    addresses = [f"127.78.0.{number + 1}:{port}" for number in range(len(emulated))]
    servers = asyncio.gather(*map(stand_for, emulated, addresses))
    await asyncio.sleep(0.5)
    channel = grpc.aio.insecure_channel("ipv4:" + ",".join(addresses), options=[("grpc.service_config", config)])
    call = channel.unary_unary("/Fleet/Serve")

    async def forward(reader, writer):
        try:
            while True:
                writer.write(await call(await reader.readuntil(END)))
        except (OSError, EOFError, grpc.aio.AioRpcError):
            writer.close()

    await asyncio.start_server(forward, host, port)
    await servers


if sys.argv[1] == "--version":
    print("grpcio", grpc.__version__)
else:
    asyncio.run(main(*Path(sys.argv[1]).read_text().splitlines()))
