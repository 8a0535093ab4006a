// Connects to a coordinator with the packages @grpc/grpc-js and @grpc/proto-loader, and baton's proto files.
import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import grpc from "@grpc/grpc-js";
import { loadSync } from "@grpc/proto-loader";

const files = ["owner", "refusal", "remap", "tracker"].map((name) => `baton/v1/${name}.proto`);
const includeDirs = [fileURLToPath(new URL("proto", import.meta.resolve("baton/package.json")))];
/** @type {any} The proto files are read at run time, so the compiler does not know their types. */
const types = loadSync(files, { includeDirs, enums: String, defaults: true, oneofs: true });
/** @type {any} */
const { baton } = grpc.loadPackageDefinition(types);

/** @type {(service: string, endpoint: string) => any} */
export function connect(service, endpoint) {
  const keys = endpoint.startsWith("unix:") ? undefined : process.env.BATON_KEYS;
  const credentials = keys
    ? grpc.credentials.createSsl(...["ca", "key", "cert"].map((name) => readFileSync(`${keys}/${name}.pem`)))
    : grpc.credentials.createInsecure();
  // By default, gRPC connects through a proxy that the environment names, such as https_proxy.
  return new baton.v1[service](endpoint, credentials, { "grpc.enable_http_proxy": 0 });
}

/** @type {(client: any, method: string, request: object) => Promise<any>} */
export function call(client, method, request) {
  return promisify(client[method]).call(client, request, { deadline: Date.now() + 5_000 });
}

/**
 * The ErrorInfo of a failed call; undefined if the coordinator sent none.
 * @param {grpc.ServiceError} error
 */
export function errorInfo(error) {
  const [trailer] = error.metadata?.get("grpc-status-details-bin") ?? [];
  return trailer && types["baton.v1.Refusal"].deserialize(trailer).details[0].info;
}
