/** Keeps source routes in this namespace, and sends from their addresses. */

import { execFileSync } from "node:child_process";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { openRouteSocket } from "../../../src/host/kernel/routing/rtnetlink.ts";
import { hasOnlyUsualRules } from "../../../src/host/kernel/routing/rule.ts";
import { keepSourceRoutes, sourceRouteSysctls } from "../../../src/host/kernel/routing/source-routes.ts";
import { writeSysctl } from "../../../src/host/kernel/sysctl.ts";
import { serveCalls } from "./actor.ts";

const socket = openRouteSocket();
for (const { path, value } of sourceRouteSysctls) writeSysctl(path, value);

const calls = {
  keep: (device: string, ...addresses: string[]): void => keepSourceRoutes(socket, device, addresses as IpAddress[]),
  /** Runs a shell command after each request to the kernel, and returns its distinct outputs. */
  keepWatched(command: string, device: string, ...addresses: string[]): string[] {
    using watched = openRouteSocket();
    const outputs = new Set<string>();
    const send = watched.request.bind(watched);
    watched.request = (...args) => {
      const outcome = send(...args);
      outputs.add(execFileSync("sh", ["-c", command], { encoding: "utf8" }));
      return outcome;
    };
    keepSourceRoutes(watched, device, addresses as IpAddress[]);
    return [...outputs];
  },
  hasOnlyUsualRules: (): boolean => hasOnlyUsualRules(socket, 4),
  async send(from: string, to: string): Promise<void> {
    await using udp = createSocket("udp4");
    await once(udp.bind(0, from), "listening");
    await new Promise<void>((resolve, reject) => udp.send("x", 9, to, (error) => (error ? reject(error) : resolve())));
  },
};
export type SourceRouteCalls = typeof calls;
serveCalls(calls);
