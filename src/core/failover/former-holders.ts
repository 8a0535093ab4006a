/**
 * The hosts that were silent when this host got a LAN address from them.
 *
 * With keepalived, a client of a dead holder reaches the new holder after three seconds, and begins again. So from then on this
 * host answers such clients itself. It still follows the former holder: if that comes back, the TCP connections continue whose
 * clients have sent nothing. UDP flows stay here.
 */
import { defaultUdpPolicy } from "../api/udp-policy.ts";
import type { IpAddress } from "../flow/address.ts";
import { questionsMin } from "../node/claim.ts";
import type { AgentAddress, AgentState, Link } from "../node/state.ts";
import { deadRounds } from "./claim.ts";

/** `unaffected`: the host answered when the address moved, or came back in time. */
type Fate = "unaffected" | "silent" | "dead" | "returned";

/** The echo requests since a host's last answer, and the time from the first to the last of them. */
interface Silence {
  readonly unanswered: number;
  readonly forMs: number;
}

/** For each watched host that has ever answered. */
export type Silences = ReadonlyMap<IpAddress, Silence>;

/** A busy agent sends fewer requests, so the time decides. A host falls silent up to one round before the first request. */
const deadMs = (deadRounds - 1) * 250;

interface Claimed {
  readonly address: IpAddress;
  readonly isTaken: boolean;
  /** No other machine answers for it. A holder that does is alive, even if its firewall drops echo requests. */
  readonly isFree: boolean;
  /** Another host is heard on the LAN. That can precede its first echo reply. */
  readonly isContested: boolean;
}

export interface LanFacts {
  readonly silences: Silences;
  /** The LAN addresses that this host holds, or for which it is a standby. */
  readonly claimed: readonly Claimed[];
}

export class FormerHolders {
  /** By address, and by the private address of the host. */
  #fates: ReadonlyMap<IpAddress, ReadonlyMap<IpAddress, Fate>> = new Map();

  /** The hosts whose return this host must notice, whatever the leader has it watch. */
  get awaited(): readonly IpAddress[] {
    const all = [...this.#fates.values()].flatMap((fates) => [...fates]);
    return [...new Set(all.flatMap(([host, fate]) => (fate === "silent" || fate === "dead" ? host : [])))];
  }

  /** The state for the kernel. Call it for each state, and in each round of echo requests. */
  applyTo(state: AgentState, facts: LanFacts): AgentState {
    this.#note(state, facts);
    if (this.#fates.size === 0) return state;
    const contested = new Set(facts.claimed.flatMap(({ address, isContested }) => (isContested ? address : [])));
    const addresses = state.addresses.map((entry) => (contested.has(entry.address) ? entry : this.#resetting(entry)));
    const links = state.links.map((link) => this.#changed(link, contested.has(link.localPrivate)));
    return { ...state, addresses, links };
  }

  #note({ links }: AgentState, { silences, claimed }: LanFacts): void {
    const followed = Map.groupBy(
      links.filter(({ ownerEnd }) => !ownerEnd),
      ({ localPrivate }) => localPrivate,
    );
    const next = claimed.flatMap(({ address, isTaken, isFree }) => {
      const before = this.#fates.get(address);
      // Until a leader adopts a takeover, no link names the former holder.
      const unnamed = isTaken ? (before ?? silences).keys() : [];
      const hosts = [...unnamed, ...(followed.get(address) ?? []).map(({ peerPrivate }) => peerPrivate)];
      const first = isFree ? "silent" : "unaffected";
      const fates = new Map(hosts.map((host) => [host, nextFate(before?.get(host) ?? first, silences.get(host))]));
      return fates.size === 0 ? [] : [[address, fates] as const];
    });
    this.#fates = new Map(next);
  }

  /** A claim counts rounds before it allows resets, and those take longer on a busy host. */
  #resetting(entry: AgentAddress): AgentAddress {
    const { quiet: _quiet, ...resetting } = entry;
    const fates = [...(this.#fates.get(entry.address)?.values() ?? [])];
    return entry.onHost?.announce && fates.length > 0 && fates.every((fate) => fate === "dead") ? resetting : entry;
  }

  #changed(link: Link, isContested: boolean): Link {
    const fate = link.ownerEnd ? undefined : this.#fates.get(link.localPrivate)?.get(link.peerPrivate);
    if (fate !== "dead" && fate !== "returned") return link;
    const udp = { ...(link.udp ?? defaultUdpPolicy), flows: "move", exceptPorts: [] } as const;
    return { ...link, udp, ...(fate === "dead" && !isContested && { ownerDead: true }) };
  }
}

function nextFate(fate: Fate, silence: Silence | undefined): Fate {
  if (fate === "unaffected" || fate === "returned") return fate;
  if (silence === undefined || silence.unanswered < questionsMin) return fate === "dead" ? "returned" : "unaffected";
  return silence.forMs < deadMs ? "silent" : "dead";
}
