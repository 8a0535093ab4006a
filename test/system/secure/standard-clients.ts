/** Clients that know nothing of baton, with their default checks: the programs of docs/reference/grpc.md, and OpenSSL. */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type CommandResult, runCommand, tryCommand } from "../../../services/lab/command.ts";
import { repositoryRoot } from "../../check/files.ts";
import { blockWith } from "../../walkthrough/quotes.ts";
import { type TypedCluster, waitMs } from "./typed-cluster.ts";

/** Another interpreter with grpcio and protobuf can be named here. */
const python = process.env["BATON_TEST_PYTHON"] ?? "/usr/bin/python3";
const page = "docs/reference/grpc.md";

/** Types the page's block that contains the text, without the installation of packages. */
async function generate(directory: string, text: string): Promise<void> {
  mkdirSync(directory, { recursive: true });
  const lines = blockWith(page, text).split("\n");
  const script = lines.filter((line) => !line.startsWith("apt-get")).join("\n");
  await runCommand("sh", ["-ec", `cd "$0"; ln -sfn "$1" proto\n${script}`, directory, join(repositoryRoot, "proto")]);
}

/** Returns the words that run the page's program. */
export async function pythonProgram(directory: string): Promise<readonly string[]> {
  await generate(directory, "--python_out");
  writeFileSync(join(directory, "remap_phase.py"), blockWith(page, "import grpc\n"));
  return [python, join(directory, "remap_phase.py")];
}

/** Builds the page's program with Debian's libraries, and returns the words that run it. */
export async function goProgram(directory: string): Promise<readonly string[]> {
  const module = join(directory, "src/example.com/app");
  await generate(module, "--go_out");
  writeFileSync(join(module, "main.go"), blockWith(page, "package main"));
  const env = ["GO111MODULE=off", "GOFLAGS=", "CGO_ENABLED=0", `GOPATH=${directory}:/usr/share/gocode`];
  const build = [
    `GOCACHE=${join(repositoryRoot, "node_modules/.cache/go-build")}`,
    "/usr/bin/go",
    "build",
    "-o",
    join(directory, "app"),
  ];
  const built = await tryCommand("env", [...env, ...build, "example.com/app"], { timeoutMs: 5 * waitMs });
  if (built.code !== 0) throw new Error(`the program of ${page} does not build: ${built.stderr}`);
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
    const all = { BATON_KEYS: this.keys, no_proxy: "*", no_grpc_proxy: "*", https_proxy: "", http_proxy: "", ...env };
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
