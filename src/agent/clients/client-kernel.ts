/** What the watch of clients asks the kernel of a cluster's agent. */
import type { AttemptNotes } from "../../core/clients/attempts.ts";
import type { PastConnections } from "../../core/clients/baseline.ts";
import { familyOf } from "../../core/flow/address.ts";
import type { Port } from "../../core/flow/port.ts";
import { type AgentAddress, hostAddressOf } from "../../core/node/state.ts";
import { AttemptReading } from "../../host/connections/attempt-reading.ts";
import { listPastConnections } from "../../host/connections/past-connections.ts";
import { segmentDevice } from "../../host/dataplane/agent/client-devices.ts";
import { tableName } from "../../host/dataplane/nft/names.ts";
import { listDevices, type NetworkDevice } from "../../host/kernel/devices/device.ts";
import { NetlinkSocket, netlinkFamily } from "../../host/kernel/netlink/netlink.ts";
import { openRouteSocket } from "../../host/kernel/routing/rtnetlink.ts";

/** The kernel at one moment. It lists each table at most once, however many addresses ask. */
export interface ClientReading {
  notesOf(address: AgentAddress): AttemptNotes;
  pastOf(address: AgentAddress): PastConnections[];
  /** For each port, the time since the address's network last delivered a new client. */
  arrivalsAt(address: AgentAddress): ReadonlyMap<Port, number>;
}

export class ClientKernel implements Disposable {
  readonly #resources = new DisposableStack();
  readonly #netfilter = this.#resources.use(new NetlinkSocket(netlinkFamily.netfilter));
  readonly #routes = this.#resources.use(openRouteSocket());

  /** `ports`: those whose past connections may be asked for. */
  read(ports: readonly Port[]): ClientReading {
    const readings = {
      4: new AttemptReading(this.#netfilter, tableName, 4),
      6: new AttemptReading(this.#netfilter, tableName, 6),
    };
    let past: ReturnType<typeof listPastConnections> | undefined;
    let devices: readonly NetworkDevice[] | undefined;
    return {
      notesOf: ({ private: own }) => readings[familyOf(own)].notesOf(own),
      pastOf: ({ private: own }) => {
        past ??= listPastConnections(ports);
        return [...readings[familyOf(own)].servedAt(own), ...(past.get(own) ?? [])];
      },
      arrivalsAt: (address) =>
        readings[familyOf(address.private)].arrivalsAt(address.private, (device) => {
          devices ??= listDevices(this.#routes);
          return segmentDevice(devices, address.private, hostAddressOf(address))?.name === device;
        }),
    };
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }
}
