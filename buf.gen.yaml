version: v2
clean: true
plugins:
  - local: protoc-gen-ts_proto
    out: src/cluster/gen
    strategy: all
    opt:
      - outputServices=grpc-js
      - esModuleInterop=true
      - importSuffix=.ts
      - forceLong=bigint
      - enumsAsLiterals=true
      - oneof=unions-value
      - env=node
      - useDate=false
      - removeEnumPrefix=true
      - unrecognizedEnum=false
      - exportCommonSymbols=false
      - outputJsonMethods=false
