/** Prints what the rules for attempts have noted, and the past connections that the kernel's tables show. Argument: the address. */
import { familyOf, type IpAddress } from "../../../src/core/flow/address.ts";
import { AttemptReading } from "../../../src/host/connections/attempt-reading.ts";
import { listPastConnections } from "../../../src/host/connections/past-connections.ts";
import { openConntrack } from "../../../src/host/kernel/conntrack/conntrack.ts";

const address = process.argv[2] as IpAddress;
using netfilter = openConntrack();
const reading = new AttemptReading(netfilter, "inet attempts", familyOf(address));
const { answered, waiting, rejected, open, reachedAgoMs } = reading.notesOf(address);
const named = (items: readonly { port: string; sender: string }[]): string[] =>
  [...new Set(items.map(({ port, sender }) => `${port} ${sender}`))].sort();
const past = listPastConnections(["tcp/1", "tcp/5"]).get(address) ?? [];
process.stdout.write(
  JSON.stringify({
    answered: Object.fromEntries(answered),
    ...{
      waiting: named(waiting),
      rejected: named(rejected),
      open: named(open),
      served: named(reading.servedAt(address)),
    },
    reached: reachedAgoMs !== undefined,
    arrived: ["eth0", "docker0"].map((wanted) =>
      [...reading.arrivalsAt(address, (device) => device === wanted).keys()].sort(),
    ),
    ended: named(past.filter(({ ended }) => ended !== undefined && ended.agoMs >= 0 && ended.agoMs < 59_000)),
    connected: named(past.filter(({ ended }) => ended === undefined)),
  }),
);
