/** Finds out that another program has a port which a tunnel needs, and says so. */
import type { AddressFamily } from "../../../core/flow/address.ts";
import { KernelError } from "../kernel-error.ts";
import { addressFamily, KernelSocket, optionLevel, socketOption, socketType } from "../libc.ts";

export class PortTaken extends Error {
  override readonly name = "PortTaken";
  readonly expected = true;
  readonly port: number;

  constructor(protocol: "TCP" | "UDP", port: number) {
    const command = `ss --${protocol.toLowerCase()} -anp sport = :${port}`;
    super(`another program has ${protocol} port ${port}, which the tunnel needs: find it with  ${command}`);
    this.port = port;
  }
}

/** Runs a change of a device for which the kernel binds this UDP port. @throws PortTaken */
export function bindingUdpPort<T>(port: number, change: () => T): T {
  try {
    return change();
  } catch (error) {
    throw isInUse(error) ? new PortTaken("UDP", port) : error;
  }
}

/** Binds the port on all addresses for a moment, as a server would. @throws PortTaken */
export function requireTcpPort(port: number, family: AddressFamily): void {
  const domain = family === 4 ? addressFamily.inet : addressFamily.inet6;
  using socket = new KernelSocket("TCP socket", domain, socketType.stream, 0);
  socket.setOption(optionLevel.socket, socketOption.reuseAddress, 1);
  if (family === 6) socket.setOption(optionLevel.ipv6, socketOption.ipv6Only, 1);
  // struct sockaddr_in or sockaddr_in6
  const address = new Uint8Array(family === 4 ? 16 : 28);
  address.set([domain, 0, port >> 8, port & 0xff]);
  try {
    socket.bind(address);
  } catch (error) {
    throw isInUse(error) ? new PortTaken("TCP", port) : error;
  }
}

function isInUse(error: unknown): boolean {
  return error instanceof KernelError && error.errno === "EADDRINUSE";
}
