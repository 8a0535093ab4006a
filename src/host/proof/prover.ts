/**
 * Sends proof packets until they return, and reports which have returned.
 *
 * For each requested proof it keeps a nonce, the nodes whose packets have returned, and the last send error. The
 * validation of a state limits the number of proofs.
 */
import { randomBytes } from "node:crypto";
import { familyOf, type IpAddress } from "../../core/flow/address.ts";
import type { GatewayState, LinkId, ProofRequest } from "../../core/node/state.ts";
import type { NodeFault, ProofReport } from "../../core/node/status.ts";
import { buildTcpPacket, parseTcpPacket, tcpFlags } from "../dataplane/packets/packet.ts";
import { probeSourceFor } from "../dataplane/packets/probe-source.ts";
import {
  checkProofRequest,
  decodeProof,
  encodeProof,
  judgeReply,
  proofNonceBytes,
  proofPort,
} from "../dataplane/packets/proof.ts";
import type { RawSendOutcome } from "../kernel/sockets/raw-socket.ts";

export interface ProverParts {
  /** Name of this node. */
  readonly sender: string;
  /** Default: {@link proofPort}. */
  readonly sourcePort?: number;
  send(packet: Uint8Array, destination: IpAddress, link: LinkId): RawSendOutcome;
  /** Monotonic. */
  nowMs(): number;
}

/** Largest number of senders accepted for one proof, because any sender that knows its id could invent names. */
const sendersMax = 64;
/** Time between repetitions of a proof. */
const repeatMs = 2_000;
/** Repetitions show only that the target forwards. They must still pass if an MTU is lowered during a drain. */
const repeatedBytesMax = 1_280;

interface Proving {
  readonly request: ProofRequest;
  readonly nonce: Uint8Array;
  readonly packet: Uint8Array;
  /** Keyed by the node that sent the packet. */
  readonly reports: Map<string, ProofReport>;
  sentMs: number;
  /** Error of the last send; undefined if it succeeded. */
  errno: string | undefined;
}

export class Prover {
  readonly #parts: ProverParts;
  #proving: ReadonlyMap<string, Proving> = new Map();

  constructor(parts: ProverParts) {
    this.#parts = parts;
  }

  /** Takes over the complete list of requested proofs. Those that were already requested keep their progress. */
  want(state: Pick<GatewayState, "proofs" | "probeSource">): void {
    const possible = state.proofs.flatMap((wanted) => {
      const request = wanted.repeat ? { ...wanted, mtu: Math.min(wanted.mtu, repeatedBytesMax) } : wanted;
      const source = probeSourceFor(request.targetPrivate, state.probeSource);
      if (source === undefined || checkProofRequest(request) !== undefined) return [];
      return [[request.id, this.#held(request) ?? this.#begin(request, source)] as const];
    });
    this.#proving = new Map(possible);
    this.send();
  }

  /**
   * Sends one packet for each proof that has not returned to this node yet or that is to be repeated now. Returns
   * whether the faults have changed.
   */
  send(): boolean {
    let changed = false;
    for (const proving of this.#proving.values()) {
      const nowMs = this.#parts.nowMs();
      const isDue = proving.request.repeat === true && nowMs - proving.sentMs >= repeatMs;
      if (proving.reports.has(this.#parts.sender) && !isDue) continue;
      proving.sentMs = nowMs;
      const outcome = this.#parts.send(proving.packet, proving.request.targetPrivate, proving.request.link);
      const errno = outcome.ok ? undefined : outcome.errno;
      changed ||= errno !== proving.errno;
      proving.errno = errno;
    }
    return changed;
  }

  /**
   * Takes a packet that returned from the fabric, starting with its IP header. Returns whether it proves anything new.
   */
  receive(bytes: Uint8Array): boolean {
    const packet = parseTcpPacket(bytes);
    const proof = packet === undefined ? undefined : decodeProof(packet.payload);
    if (packet === undefined || proof === undefined) return false;
    const proving = this.#proving.get(proof.id);
    if (proving === undefined) return false;
    const { request, nonce, reports } = proving;
    const expected = { gateway: this.#parts.sender, requests: [request], nonces: new Map([[request.id, nonce]]) };
    const report = judgeReply(proof, packet, expected);
    if (report === undefined || reports.has(report.sender)) return false;
    if (reports.size >= sendersMax && report.sender !== this.#parts.sender) return false;
    reports.set(report.sender, report);
    return true;
  }

  reports(): readonly ProofReport[] {
    return [...this.#proving.values()].flatMap((proving) => [...proving.reports.values()]);
  }

  faults(): readonly NodeFault[] {
    return [...this.#proving.values()].flatMap(({ request, errno }) =>
      errno === undefined ? [] : [{ ...sendFault(request, errno), link: request.link }],
    );
  }

  #held(request: ProofRequest): Proving | undefined {
    const held = this.#proving.get(request.id);
    const same =
      held?.request.link === request.link &&
      held.request.mtu === request.mtu &&
      held.request.answerPrivate === request.answerPrivate &&
      held.request.targetPrivate === request.targetPrivate;
    return same ? held : undefined;
  }

  #begin(request: ProofRequest, source: IpAddress): Proving {
    const nonce = Uint8Array.from(randomBytes(proofNonceBytes));
    const { id, link, mtu } = request;
    const packet = buildTcpPacket({
      source,
      destination: request.targetPrivate,
      sourcePort: this.#parts.sourcePort ?? proofPort,
      destinationPort: link,
      sequence: 1,
      acknowledgement: 1,
      flags: tcpFlags.psh | tcpFlags.ack,
      payload: encodeProof({ kind: "request", id, sender: this.#parts.sender, link, mtu, nonce }, familyOf(source)),
    });
    return { request, nonce, packet, reports: new Map(), sentMs: 0, errno: undefined };
  }
}

function sendFault(request: ProofRequest, errno: string): NodeFault {
  const what = `path test ${request.id} of ${request.mtu} bytes to ${request.targetPrivate} can't be sent`;
  if (errno === "EMSGSIZE")
    return {
      code: "MTU_TOO_SMALL",
      message: `${what}: the MTU of the gateway's fabric interface is too small; raise it to at least ${request.mtu}`,
    };
  return { code: "CHANNEL_UNPROVEN", message: `${what}: ${errno}; check the gateway's route to that address` };
}
