/** Tells what `baton agent --cleanup` puts at risk. The removal of the package runs that command. */
import { counted } from "../../src/core/api/units.ts";
import type { IpAddress } from "../../src/core/flow/address.ts";
import { HandoverFile } from "../../src/floating/handover/record.ts";
import { FloatingKernelReader } from "../../src/floating/kernel-reader.ts";
import type { FloatingAddress } from "../../src/host/dataplane/floating/layout.ts";

interface Settings {
  readonly stateDirectory: string;
  readonly floating?: readonly FloatingAddress[] | undefined;
}

/** An address of a cluster. */
type Mapped = Readonly<Record<"address" | "private", IpAddress>>;

/** A failure does not stop the cleanup. */
export function warnBeforeCleanup(settings: Settings, mapped: readonly Mapped[] = []): void {
  const warn = (text: string): boolean => process.stderr.write(`baton: warning: ${text}\n`);
  try {
    for (const text of findRisks(settings, mapped)) warn(text);
  } catch (error) {
    warn(`could not count this host's connections: ${error instanceof Error ? error.message : error}`);
  }
}

function* findRisks(settings: Settings, mapped: readonly Mapped[]): Generator<string> {
  const { floating = [] } = settings;
  if (new HandoverFile(settings).read()?.mover === "keepalived")
    yield "this host is drained. Without baton, keepalived may give it the addresses again";
  using kernelReader = new FloatingKernelReader();
  const all = kernelReader.count([...floating, ...mapped.map((each) => ({ address: each.private, peers: [] }))]);
  const openAt = (address: IpAddress): string | undefined => {
    const own = all.get(address);
    return own !== undefined && own.total > 0 ? counted(own.total, "connection") : undefined;
  };
  for (const { address, peers } of floating) {
    const open = openAt(address);
    if (!kernelReader.holds(address) && open) yield `this host still drains ${address}, so the removal breaks ${open}`;
    const draining = peers.find((peer) => kernelReader.ofPeer("survived", peer)?.has(address));
    if (kernelReader.holds(address) && draining)
      yield `${draining} still drains ${address}, so the removal breaks its connections`;
  }
  for (const each of mapped) {
    const open = openAt(each.private);
    if (open)
      yield `this host serves ${each.address} and has ${open} at ${each.private}. Without baton, connections may break, and the address may be unreachable until it is remapped`;
  }
}
