/**
 * The gRPC reflection service, based on the proto files. It describes one file for each package. Clients such as grpcurl
 * ask for it as version v1 or v1alpha, whose messages are the same.
 */
import { join } from "node:path";
import { BinaryReader, BinaryWriter } from "@bufbuild/protobuf/wire";
import { type Server, type ServerDuplexStream, status } from "@grpc/grpc-js";
import { loadSync } from "@grpc/proto-loader";
import { installationDirectory } from "../../../runtime/installation.ts";
import {
  type ServerReflectionRequest,
  type ServerReflectionResponse,
  ServerReflectionService,
} from "../../gen/grpc/reflection/v1/reflection.ts";

const protoRoot = join(installationDirectory, "proto");

const protoFiles = [
  "baton/v1/authority.proto",
  "baton/v1/cluster.proto",
  "baton/v1/control.proto",
  "baton/v1/evacuation.proto",
  "baton/v1/flow.proto",
  "baton/v1/inventory.proto",
  "baton/v1/node.proto",
  "baton/v1/remap.proto",
  "baton/v1/status.proto",
  "baton/v1/tracker.proto",
  "google/rpc/status.proto",
  "grpc/health/v1/health.proto",
];

interface PackageFile {
  readonly name: string;
  readonly package: string;
  /** A serialized google.protobuf.FileDescriptorProto. */
  readonly descriptor: Buffer;
}

interface Description {
  readonly services: readonly string[];
  /** Full names of services and types. */
  readonly symbols: ReadonlySet<string>;
  readonly files: readonly PackageFile[];
}

type Answer = NonNullable<ServerReflectionResponse["messageResponse"]>;
type Call = ServerDuplexStream<ServerReflectionRequest, ServerReflectionResponse>;

/** Reading the files takes longer than everything else that a server does when it starts. */
let known: Description | undefined;

/** Adds reflection for all of baton's services; the server itself may serve only some of them. */
export function addReflection(server: Server): void {
  known ??= describe();
  const description = known;
  const serverReflectionInfo = (call: Call): void => {
    call.on("data", (request: ServerReflectionRequest) => {
      const messageResponse = answer(description, request.messageRequest);
      call.write({ validHost: request.host, originalRequest: request, messageResponse });
    });
    call.on("end", () => call.end());
  };
  const { serverReflectionInfo: method } = ServerReflectionService;
  for (const version of ["v1", "v1alpha"]) {
    const path = `/grpc.reflection.${version}.ServerReflection/ServerReflectionInfo`;
    server.addService({ serverReflectionInfo: { ...method, path } }, { serverReflectionInfo });
  }
}

function describe(): Description {
  const definitions = Object.entries(loadSync(protoFiles, { includeDirs: [protoRoot], keepCase: true }));
  const descriptors = definitions.flatMap(([, definition]) =>
    "fileDescriptorProtos" in definition ? (definition.fileDescriptorProtos as Buffer[]) : [],
  );
  return {
    services: definitions.filter(([, definition]) => !("fileDescriptorProtos" in definition)).map(([name]) => name),
    symbols: new Set(definitions.map(([name]) => name)),
    // Every type refers to the descriptors of all packages.
    files: [...new Set(descriptors)].map((file) => readHead(Buffer.from(withoutReserved(file, "file")))),
  };
}

function answer({ services, symbols, files }: Description, request: ServerReflectionRequest["messageRequest"]): Answer {
  switch (request?.$case) {
    case "listServices":
      return { $case: "listServicesResponse", value: { service: services.map((name) => ({ name })) } };
    case "fileByFilename":
      return fileAnswer(
        files.find(({ name }) => name === request.value),
        request.value,
      );
    case "fileContainingSymbol":
      return fileAnswer(fileOf(request.value, symbols, files), request.value);
    case "fileContainingExtension":
    case "allExtensionNumbersOfType":
      return failure(status.NOT_FOUND, "baton's messages have no extensions");
    default:
      return failure(status.INVALID_ARGUMENT, "the request asks for nothing");
  }
}

/** The symbol may also be a method, a field or a value of an enum, whose parent is a known symbol. */
function fileOf(symbol: string, symbols: ReadonlySet<string>, files: readonly PackageFile[]): PackageFile | undefined {
  const parent = symbol.slice(0, Math.max(0, symbol.lastIndexOf(".")));
  if (!symbols.has(symbol) && !symbols.has(parent)) return undefined;
  return files.find((file) => symbol.startsWith(`${file.package}.`));
}

function fileAnswer(file: PackageFile | undefined, wanted: string): Answer {
  if (file === undefined) return failure(status.NOT_FOUND, `${wanted}: unknown`);
  return { $case: "fileDescriptorResponse", value: { fileDescriptorProto: [file.descriptor] } };
}

function failure(errorCode: status, errorMessage: string): Answer {
  return { $case: "errorResponse", value: { errorCode, errorMessage } };
}

/** Numbers of the fields that hold messages, and of the field `reserved_range`, in descriptor.proto. */
const descriptorFields = { file: { messages: 4, reserved: undefined }, message: { messages: 3, reserved: 9 } } as const;

/** The proto loader writes the end of a reserved range one too low, so that Go's library refuses the whole file. */
function withoutReserved(descriptor: Uint8Array, kind: keyof typeof descriptorFields): Uint8Array {
  const { messages, reserved } = descriptorFields[kind];
  const reader = new BinaryReader(descriptor);
  const writer = new BinaryWriter();
  while (reader.pos < reader.len) {
    const [field, wireType] = reader.tag();
    if (field === messages) writer.tag(field, wireType).bytes(withoutReserved(reader.bytes(), "message"));
    else if (field === reserved) reader.skip(wireType, field);
    else writer.tag(field, wireType).raw(reader.skip(wireType, field));
  }
  return writer.finish();
}

/** Reads the fields `name` (1) and `package` (2). */
function readHead(descriptor: Buffer): PackageFile {
  const reader = new BinaryReader(descriptor);
  const head = { name: "", package: "" };
  while (reader.pos < reader.len) {
    const [field, wireType] = reader.tag();
    if (field === 1) head.name = reader.string();
    else if (field === 2) head.package = reader.string();
    else reader.skip(wireType, field);
  }
  return { ...head, descriptor };
}
