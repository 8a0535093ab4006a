/** The proxy of these tests, as docs/operations/keep-alive.md configures it, and the server behind it. */
import { join } from "node:path";
import { blockWith } from "../../walkthrough/quotes.ts";
import { ports } from "./protocol.ts";

export const page = "docs/operations/keep-alive.md";

export const haproxyConfiguration = `global
  maxconn 200
  nbthread 1
defaults
  mode http
  timeout connect 20s
  timeout client 10m
  timeout server 10m
  ${blockWith(page, "option idle-close-on-response")}
listen web
  bind :${ports.http1}
  bind :${ports.http2} proto h2
  server one 127.0.0.1:${ports.backend}
`;

export const backendCommand = (name: string): string[] => [
  process.execPath,
  join(import.meta.dirname, "backend.script.ts"),
  name,
];
