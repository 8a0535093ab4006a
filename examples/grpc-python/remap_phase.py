"""Finds the leading coordinator, and prints the phase of a remap. README.md says how to run it."""

import os
import sys
import time
from pathlib import Path

import grpc
from baton.v1 import refusal_pb2, remap_pb2, remap_pb2_grpc

# By default, gRPC connects through a proxy that the environment names, such as https_proxy.
DIRECT = [("grpc.enable_http_proxy", 0)]
# After these, another coordinator may answer. Repeat only calls that change nothing, or that have an idempotency_key.
TRY_NEXT = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED)


def open_channel(endpoint):
    keys = os.environ.get("BATON_KEYS")
    if not keys:
        return grpc.insecure_channel(endpoint, DIRECT)
    ca, key, cert = (Path(keys, name).read_bytes() for name in ("ca.pem", "key.pem", "cert.pem"))
    return grpc.secure_channel(endpoint, grpc.ssl_channel_credentials(ca, key, cert), DIRECT)


def error_info(error):
    """The ErrorInfo of a failed call; None if the coordinator sent none."""
    for key, value in error.trailing_metadata() or ():
        if key == "grpc-status-details-bin":
            return refusal_pb2.Refusal.FromString(value).details[0].info
    return None


def call(endpoints, method, request):
    give_up_at = time.monotonic() + 45
    tried, leader = 0, None
    while True:
        if leader is None:
            endpoint = endpoints[tried % len(endpoints)]
            tried += 1
        else:
            endpoint = leader
        with open_channel(endpoint) as channel:
            try:
                return getattr(remap_pb2_grpc.RemapServiceStub(channel), method)(request, timeout=5)
            except grpc.RpcError as error:
                if error.code() not in TRY_NEXT or time.monotonic() > give_up_at:
                    raise
                info = error_info(error)
                leader = info.metadata.get("leader") if info else None
        if leader is None and tried % len(endpoints) == 0:
            time.sleep(0.25)


def main():
    endpoints = os.environ.get("BATON_ENDPOINT")
    if not endpoints or len(sys.argv) != 2:
        sys.exit("set BATON_ENDPOINT, and name the id of a remap")
    try:
        remap = call(endpoints.split(","), "GetRemap", remap_pb2.GetRemapRequest(id=sys.argv[1]))
    except grpc.RpcError as error:
        info = error_info(error)
        sys.exit(f"{info.reason if info else error.code().name}: {error.details()}")
    print(remap_pb2.RemapPhase.Name(remap.phase))


if __name__ == "__main__":
    main()
