/** The gRPC reflection service. Clients such as grpcurl ask for it as version v1 or v1alpha, whose messages are the same. */
import { type Server, type ServerDuplexStream, status } from "@grpc/grpc-js";
import {
  type ServerReflectionRequest,
  type ServerReflectionResponse,
  ServerReflectionService,
} from "../../gen/grpc/reflection/v1/reflection.ts";

type Descriptors = typeof import("./descriptors.ts");
type Answer = NonNullable<ServerReflectionResponse["messageResponse"]>;
type Call = ServerDuplexStream<ServerReflectionRequest, ServerReflectionResponse>;

/** Adds reflection for all of baton's services; the server itself may serve only some of them. */
export function addReflection(server: Server): void {
  const { serverReflectionInfo: method } = ServerReflectionService;
  for (const version of ["v1", "v1alpha"]) {
    const path = `/grpc.reflection.${version}.ServerReflection/ServerReflectionInfo`;
    server.addService({ serverReflectionInfo: { ...method, path } }, { serverReflectionInfo });
  }
}

/** Most servers are never asked, and start sooner without the descriptors. */
function serverReflectionInfo(call: Call): void {
  import("./descriptors.ts").then(
    (descriptors) => {
      call.on("data", (request: ServerReflectionRequest) => {
        const messageResponse = answer(descriptors, request.messageRequest);
        if (!call.write({ validHost: request.host, originalRequest: request, messageResponse })) call.pause();
      });
      call.on("drain", () => call.resume());
      call.on("end", () => call.end());
    },
    (error: unknown) => call.emit("error", { code: status.INTERNAL, details: `can't read the descriptors: ${error}` }),
  );
}

function answer(descriptors: Descriptors, request: ServerReflectionRequest["messageRequest"]): Answer {
  switch (request?.$case) {
    case "listServices":
      return { $case: "listServicesResponse", value: { service: descriptors.serviceNames.map((name) => ({ name })) } };
    case "fileByFilename":
      return fileAnswer(descriptors.filesByName(request.value), request.value);
    case "fileContainingSymbol":
      return fileAnswer(descriptors.filesBySymbol(request.value), request.value);
    case "fileContainingExtension":
    case "allExtensionNumbersOfType":
      return failure(status.NOT_FOUND, "baton's messages have no extensions");
    default:
      return failure(status.INVALID_ARGUMENT, "the request asks for nothing");
  }
}

function fileAnswer(fileDescriptorProto: Buffer[], wanted: string): Answer {
  if (fileDescriptorProto.length === 0) return failure(status.NOT_FOUND, `${wanted}: unknown`);
  return { $case: "fileDescriptorResponse", value: { fileDescriptorProto } };
}

function failure(errorCode: status, errorMessage: string): Answer {
  return { $case: "errorResponse", value: { errorCode, errorMessage } };
}
