/** Clients that know nothing of baton, with their default checks: the examples in Python and Go, and OpenSSL. */
import { cpSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type CommandResult, runCommand, tryCommand } from "../../../services/lab/command.ts";
import { repositoryRoot } from "../../check/files.ts";
import { exampleCommands } from "../../walkthrough/quotes.ts";
import { type TypedCluster, waitMs } from "./typed-cluster.ts";

/** Another interpreter with grpcio and protobuf can be named here. */
const python = process.env["BATON_TEST_PYTHON"] ?? "/usr/bin/python3";

/** The variables of a host whose proxy is down. Only for programs in a lab's namespace, where nothing listens at that port. */
export const deadProxy: Readonly<Record<string, string>> = {
  ...Object.fromEntries(["grpc_proxy", "https_proxy", "HTTPS_PROXY"].map((name) => [name, "http://127.0.0.1:9"])),
  ...Object.fromEntries(["no_grpc_proxy", "no_proxy", "NO_PROXY"].map((name) => [name, ""])),
};

/** Copies the examples and the proto files into the directory, and generates the stubs of one example. */
async function generate(directory: string, folder: string): Promise<void> {
  for (const name of ["examples", "proto"])
    cpSync(join(repositoryRoot, name), join(directory, name), { recursive: true });
  await runCommand("sh", ["-ec", `cd "$0"\n${exampleCommands(folder, "protoc -I")}`, directory]);
}

/** Returns the words that run the example. */
export async function pythonProgram(directory: string): Promise<readonly string[]> {
  await generate(directory, "grpc-python");
  return [python, join(directory, "examples/grpc-python/remap_phase.py")];
}

/** Builds the example with Debian's libraries, and returns the words that run it. */
export async function goProgram(directory: string): Promise<readonly string[]> {
  const module = join(directory, "src/example.com/app");
  await generate(module, "grpc-go");
  cpSync(join(module, "examples/grpc-go/main.go"), join(module, "main.go"));
  const env = ["GO111MODULE=off", "GOFLAGS=", "CGO_ENABLED=0", `GOPATH=${directory}:/usr/share/gocode`];
  const build = [
    `GOCACHE=${join(repositoryRoot, "node_modules/.cache/go-build")}`,
    "/usr/bin/go",
    "build",
    "-o",
    join(directory, "app"),
  ];
  const built = await tryCommand("env", [...env, ...build, "example.com/app"], { timeoutMs: 5 * waitMs });
  if (built.code !== 0) throw new Error(`the example in Go does not build: ${built.stderr}`);
  return [join(directory, "app")];
}

/** Greets a NATS server as its clients do, with the checks that Python has by default from 3.13 on. */
const natsGreeting = `
import socket, ssl, sys
ca, address, name = sys.argv[1:]
context = ssl.create_default_context(cafile=ca)
context.verify_flags |= ssl.VERIFY_X509_STRICT | ssl.VERIFY_X509_PARTIAL_CHAIN
plain = socket.create_connection((address, 4222))
plain.recv(4096)
context.wrap_socket(plain, server_hostname=name)
`;

/** A person on a host of the cluster. */
export class Person {
  readonly identity: string;
  readonly keys: string;
  readonly #cluster: TypedCluster;
  readonly #host: string;

  /** `identity`: what `baton users add --json` has printed. */
  constructor(cluster: TypedCluster, host: string, identity: { readonly name: string }) {
    this.identity = join(cluster.directory, `${identity.name}.json`);
    this.keys = join(cluster.directory, `${identity.name}-keys`);
    this.#cluster = cluster;
    this.#host = host;
    writeFileSync(this.identity, JSON.stringify(identity), { mode: 0o600 });
  }

  baton(...args: readonly string[]): Promise<CommandResult> {
    return this.#cluster.run(this.#host, args, { env: { BATON_IDENTITY: this.identity } });
  }

  run(words: readonly string[], env: Readonly<Record<string, string>> = {}): Promise<CommandResult> {
    const all = { BATON_KEYS: this.keys, ...deadProxy, ...env };
    const [program, ...prefix] = this.#cluster.inside(this.#host, { env: all });
    return tryCommand(program, [...prefix, ...words], { timeoutMs: waitMs });
  }

  /** Whether Python accepts the NATS server at the address under the name. */
  async acceptsNats(address: string, name: string = address): Promise<boolean> {
    return (await this.run([python, "-c", natsGreeting, join(this.keys, "ca.pem"), address, name])).code === 0;
  }

  /** Whether OpenSSL's strict checks accept the gRPC server at the endpoint under the name or address. */
  async acceptsServer(endpoint: string, name: string = endpoint.replace(/:\d+$/, "")): Promise<boolean> {
    const check = [
      /^[\d.]+$/.test(name) ? "-verify_ip" : "-verify_hostname",
      name,
      "-x509_strict",
      "-verify_return_error",
    ];
    const client = ["openssl", "s_client", "-connect", endpoint, "-alpn", "h2", "-CAfile", join(this.keys, "ca.pem")];
    return (await this.run(["sh", "-c", '"$@" </dev/null', "sh", ...client, ...check])).code === 0;
  }
}
