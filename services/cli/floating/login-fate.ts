/** What a wait for floating addresses does with the operator's own login. */
import type { SocketEnds } from "../../../src/core/flow/observe.ts";
import { entryOf } from "../../../src/floating/draining.ts";
import type { FloatingAddress } from "../../../src/host/dataplane/floating/layout.ts";
import { isFollowed } from "../../../src/host/dataplane/floating/ports.ts";
import type { LoginFate } from "../own-login.ts";
import { type DrainOptions, resetsConnections } from "./drain-options.ts";

export function fateOfLogin(
  { local, localPort }: SocketEnds,
  served: readonly FloatingAddress[],
  options: DrainOptions,
): LoginFate | undefined {
  const entry = entryOf(local, served);
  if (entry === undefined) return undefined;
  if (!isFollowed(entry, "tcp", localPort)) return "broken";
  return resetsConnections(options) ? "cut" : "awaited";
}
