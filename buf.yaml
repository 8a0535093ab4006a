version: v2
modules:
  - path: proto
lint:
  use:
    - STANDARD
  except:
    # One response type may serve several calls: Get, Abort and Cut all answer with the remap.
    - RPC_RESPONSE_STANDARD_NAME
    - RPC_REQUEST_RESPONSE_UNIQUE
    - RPC_REQUEST_STANDARD_NAME
  ignore:
    # Wire formats that gRPC has fixed, with names that this project would not choose.
    - proto/google
    - proto/grpc
breaking:
  use:
    - FILE
