"""Runs a sweep on a Dask cluster: lbsim sweep ... --via 'python -m lbsim.dask ADDRESS'"""

import argparse
import sys

from distributed import Client

from lbsim import Error, _cluster

if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("address", help="the address of the scheduler")
    with Client(parser.parse_args().address) as client:
        try:
            for runs in _cluster.execute(client, sys.stdin.buffer.readlines()):
                sys.stdout.buffer.write(runs)
                sys.stdout.buffer.flush()
        except Error as error:
            sys.exit(f"error: {error}")
