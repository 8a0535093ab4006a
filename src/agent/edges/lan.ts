/** The sockets and kernel tables with which segment-questions.ts asks a LAN. */
import { type AddressFamily, familyOf, type IpAddress } from "../../core/flow/address.ts";
import type { LanAddress } from "../../core/node/claim.ts";
import { type SegmentAnswer, segmentNeighboursMax } from "../../core/node/segment.ts";
import { segmentDevice } from "../../host/dataplane/agent/client-devices.ts";
import { questionFrame } from "../../host/dataplane/packets/neighbour-question.ts";
import type { NetworkDevice } from "../../host/kernel/devices/device.ts";
import { KernelError } from "../../host/kernel/kernel-error.ts";
import { mainRoutes } from "../../host/kernel/routing/egress-route.ts";
import { listNeighbours } from "../../host/kernel/routing/neighbour.ts";
import { openRouteSocket } from "../../host/kernel/routing/rtnetlink.ts";
import type { FrameSocket } from "../../host/kernel/sockets/frame-socket.ts";
import { NeighbourSocket } from "../../host/kernel/sockets/neighbour-socket.ts";
import { neighbourOf } from "../claims/segments.ts";

/** The device at which the clients of one address arrive. */
export interface LanPort {
  readonly device: string;
  has(address: IpAddress): boolean;
  /** False if the question has to wait. */
  ask(address: IpAddress): boolean;
  /** The machines that this host's kernel knows on the device. */
  surroundings(): { readonly router?: IpAddress | undefined; readonly neighbours: readonly IpAddress[] };
}

export interface Lan {
  /** Undefined if the host has no such device, or the device has no link-layer address. */
  portFor(place: LanAddress): LanPort | undefined;
  /** What other machines have said about their addresses since the last call, on the devices of the ports. */
  receive(): readonly (SegmentAnswer & { readonly device: string })[];
}

/** Calls `send` if the device with this index may send a probe now, and returns whether it may. */
type Spend = (device: number, send: () => void) => boolean;

export class KernelLan implements Lan, Disposable {
  readonly #frames: Pick<FrameSocket, "send">;
  readonly #devices: () => readonly NetworkDevice[];
  readonly #spend: Spend;
  /** By the device's index and the family. */
  readonly #sockets = new Map<string, { readonly device: string; readonly socket: NeighbourSocket }>();

  constructor(frames: Pick<FrameSocket, "send">, devices: () => readonly NetworkDevice[], spend: Spend) {
    this.#spend = spend;
    this.#frames = frames;
    this.#devices = devices;
  }

  portFor({ address, hostAddress: fallback }: LanAddress): LanPort | undefined {
    const device = segmentDevice(this.#devices(), address, fallback);
    const family = familyOf(address);
    if (device === undefined || device.linkAddress === "" || !this.#listenAt(device, family)) return undefined;
    const hostAddress = neighbourOf(address, device) ?? fallback;
    return {
      device: device.name,
      has: (asked) => device.addresses.some((own) => own.address === asked),
      // A question that can't be sent stays without an answer.
      ask: (asked) =>
        this.#spend(device.index, () =>
          this.#frames.send(questionFrame({ address: asked, hostAddress }, device.linkAddress), device.index),
        ),
      surroundings: () => surroundingsOf(device, family),
    };
  }

  receive(): ReturnType<Lan["receive"]> {
    if (this.#sockets.size === 0) return [];
    const own = new Set(this.#devices().map(({ linkAddress }) => linkAddress));
    return [...this.#sockets.values()].flatMap(({ device, socket }) =>
      socket
        .receive()
        .filter(({ holds, from }) => holds && !own.has(from))
        .map(({ address, from }) => ({ device, address, linkAddress: from })),
    );
  }

  /** Closes the sockets, and so ends all ports. The kernel takes some tens of milliseconds for each. */
  [Symbol.dispose](): void {
    for (const { socket } of this.#sockets.values()) socket[Symbol.dispose]();
    this.#sockets.clear();
  }

  /** False if the device has just been removed. */
  #listenAt({ index, name }: NetworkDevice, family: AddressFamily): boolean {
    const key = `${index} ${family}`;
    try {
      if (!this.#sockets.has(key)) this.#sockets.set(key, { device: name, socket: new NeighbourSocket(index, family) });
      return true;
    } catch (error) {
      if (error instanceof KernelError && error.errno === "ENODEV") return false;
      throw error;
    }
  }
}

function surroundingsOf({ index }: NetworkDevice, family: AddressFamily): ReturnType<LanPort["surroundings"]> {
  using routes = openRouteSocket();
  const neighbours = listNeighbours(routes)
    .filter(
      ({ device, address, linkAddress }) => device === index && familyOf(address) === family && isUnicast(linkAddress),
    )
    .map(({ address }) => address);
  let router: IpAddress | undefined;
  for (const { destination, hops } of mainRoutes(routes, family))
    if (destination === undefined) router ??= hops.find(({ device }) => device === index)?.gateway;
  return { router, neighbours: neighbours.slice(0, segmentNeighboursMax) };
}

/** The kernel also lists multicast groups, and neighbours that have never answered. */
function isUnicast(linkAddress: string): boolean {
  return linkAddress !== "" && Number.parseInt(linkAddress.slice(0, 2), 16) % 2 === 0;
}
