/** The policy for UDP flows, and its text form, as in `--udp follow`, `--udp move` or `--udp follow,move:123`. */

/**
 * What happens to the owner's UDP flows. A flow exists once the owner has answered, and ends when the owner has sent
 * nothing for `idleMs`.
 */
export interface UdpPolicy {
  readonly idleMs: number;
  /** `follow`: flows stay with their owner. `move`: all datagrams go to the holder at once. */
  readonly flows: "follow" | "move";
  /** Ports at the owner for which the other of the two applies. */
  readonly exceptPorts: readonly number[];
}

/** DNS moves at once, because each question stands alone. */
export const defaultUdpPolicy: UdpPolicy = { idleMs: 120_000, flows: "follow", exceptPorts: [53] };

/** By default, Linux forgets a silent flow after this time, unless both ends have sent in it for two seconds. */
export const kernelUdpTimeoutMs = 30_000;

/** By default, a client that sends at least this often keeps its server, even if it is quiet during the move. */
export const quietClientMs = 30_000;

/** Maximum number of ports in {@link UdpPolicy.exceptPorts}. */
export const udpPortsMax = 64;

type Choice = Pick<UdpPolicy, "flows" | "exceptPorts">;

/** Whether the flows at a port stay with their owner. */
export function staysWithOwner({ flows, exceptPorts }: Choice, port: number): boolean {
  return exceptPorts.includes(port) !== (flows === "follow");
}

export function udpText({ flows, exceptPorts }: Choice): string {
  const other = flows === "follow" ? "move" : "follow";
  return [flows, ...exceptPorts.map((port) => `${other}:${port}`)].join(",");
}

/**
 * Reads a choice. A word alone applies to all ports, and replaces the default for DNS too; a word with a port only to
 * that port. Undefined if the text is invalid.
 */
export function parseUdpChoice(text: string): Choice | undefined {
  const words = text.split(",").map((word) => /^(follow|move)(?::(\d{1,5}))?$/.exec(word.trim()));
  let flows = defaultUdpPolicy.flows;
  let except = new Set(defaultUdpPolicy.exceptPorts);
  for (const word of words) {
    if (word === null) return undefined;
    if (word[2] !== undefined) continue;
    flows = word[1] as UdpPolicy["flows"];
    except = new Set();
  }
  for (const word of words) {
    if (word?.[2] === undefined) continue;
    const port = Number(word[2]);
    if (port < 1 || port > 65_535) return undefined;
    if (word[1] === flows) except.delete(port);
    else except.add(port);
  }
  if (except.size > udpPortsMax) return undefined;
  return { flows, exceptPorts: [...except].sort((left, right) => left - right) };
}
