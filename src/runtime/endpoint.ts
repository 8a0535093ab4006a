/** Endpoints of gRPC servers: "host:port", "[v6]:port" or "unix:PATH". */
import { ports } from "../core/api/ports.ts";

export type Endpoint =
  | { readonly kind: "tcp"; readonly host: string; readonly port: number; readonly text: string }
  | { readonly kind: "unix"; readonly path: string; readonly text: string };

/** Longest path of a Unix socket in bytes: the size of sun_path without its final zero. */
const socketPathBytesMax = 107;
const tcpForm = /^(?:\[([0-9a-fA-F:.]+)\]|([^:\s[\]/]+)):(\d{1,5})$/;

export function parseEndpoint(text: string): Endpoint | undefined {
  if (text.startsWith("unix:")) {
    const path = text.slice("unix:".length);
    if (path === "" || Buffer.byteLength(path) > socketPathBytesMax) return undefined;
    return { kind: "unix", path, text };
  }
  const match = tcpForm.exec(text);
  const host = match?.[1] ?? match?.[2];
  const port = Number(match?.[3]);
  if (host === undefined || port > 65_535) return undefined;
  return { kind: "tcp", host, port, text };
}

export function formatEndpoint(host: string, port: number): string {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}

/** Removes the brackets that an IPv6 address may have. */
export function bareHost(host: string): string {
  return host.replace(/^\[(.*)\]$/, "$1");
}

export function isLoopback(host: string): boolean {
  return /^(?:127\.|::1$|localhost$)/.test(host);
}

/** A NATS server for messages: as a configuration names it, without the login in its URL. */
export function withoutLogin(server: string): string {
  return server.replace(/^([a-z]+:\/\/)?[^/@]*@/, "$1");
}

/** Where the NATS server is that a configuration names. The text may have a scheme and credentials, and may lack the port. */
export function natsAddress(server: string): { readonly host: string; readonly port: number } {
  const bare = withoutLogin(server).replace(/^[a-z]+:\/\/|\/$/g, "");
  const parsed = parseEndpoint(bare);
  return parsed?.kind === "tcp" ? { host: parsed.host, port: parsed.port } : { host: bareHost(bare), port: ports.nats };
}

/** The same as host:port. */
export function natsEndpoint(server: string): string {
  const { host, port } = natsAddress(server);
  return formatEndpoint(host, port);
}

/** Endpoints that are fixed, or a function that returns the current ones. */
export type EndpointList = readonly string[] | (() => readonly string[]);

export function currentEndpoints(list: EndpointList): readonly string[] {
  return typeof list === "function" ? list() : list;
}

export const endpointForms = `host:port or unix:PATH with a path of at most ${socketPathBytesMax} bytes`;
