// Connects to a coordinator with the packages @grpc/grpc-js and @grpc/proto-loader, and baton's proto files.
import { readFileSync } from "node:fs";
import { checkServerIdentity } from "node:tls";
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
  const Service = baton.v1[service];
  // By default, gRPC connects through a proxy that the environment names, such as https_proxy.
  const direct = { "grpc.enable_http_proxy": 0 };
  const keys = process.env.BATON_KEYS;
  if (!keys || endpoint.startsWith("unix:")) return new Service(endpoint, grpc.credentials.createInsecure(), direct);

  // grpc-js would send an IP address as the server's name, which TLS does not allow.
  // So the channel sends a fixed name, and checks the certificate for the endpoint's host.
  const host = endpoint.replace(/:\d+$/, "").replace(/^\[|\]$/g, "");
  const [ca, key, cert] = ["ca", "key", "cert"].map((name) => readFileSync(`${keys}/${name}.pem`));
  const credentials = grpc.credentials.createSsl(ca, key, cert, {
    checkServerIdentity: (_, certificate) => checkServerIdentity(host, certificate),
  });
  return new Service(endpoint, credentials, { ...direct, "grpc.ssl_target_name_override": "baton" });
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
