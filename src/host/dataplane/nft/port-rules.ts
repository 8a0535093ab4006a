/** Rules for ports with a mapping of their own: at the gateway, and at instances where only a part of an address moves. */
import { type AddressFamily, familyOf, type IpAddress } from "../../../core/flow/address.ts";
import type { Protocol } from "../../../core/flow/flow.ts";
import { type Port, partsOfPort } from "../../../core/flow/port.ts";
import type { Accept, AgentAddress } from "../../../core/node/state.ts";
import type { Chain, RuleScope } from "../agent/rule-scope.ts";
import type { FamilyWords } from "./rule-family.ts";

export interface PortTranslation {
  readonly address: IpAddress;
  readonly protocol: Protocol;
  readonly number: number;
  readonly private: IpAddress;
}

export function portTranslations(family: AddressFamily, accepts: readonly Accept[]): PortTranslation[] {
  return accepts.flatMap(({ address, private: own, ports }) =>
    ports === undefined || familyOf(address) !== family
      ? []
      : ports.map((port) => ({ address, private: own, ...partsOfPort(port) })),
  );
}

/**
 * Gateway: translates packets for the ports. Only the first fragment of a packet has the port. A rule that mentions `ct`
 * makes the kernel reassemble fragments before this hook; the condition itself holds for every packet here.
 */
export function portsToPrivate(words: FamilyWords, translations: readonly PortTranslation[], ending: string): string[] {
  const { daddr } = words;
  if (translations.length === 0) return [];
  const entries = translations.map((each) => `${each.address} . ${each.protocol} . ${each.number} : ${each.private}`);
  return [`ct state != new ${daddr} set ${daddr} . meta l4proto . th dport map { ${entries.join(", ")} } ${ending}`];
}

/** Instance: applies `verdict` to incoming packets for the part of the address that stays. `match` may be empty. */
export function forStayingPorts({ moving }: AgentAddress, match: string, verdict: string): string[] {
  if (moving === undefined) return [];
  const operator = moving.kind === "only" ? "!= " : "";
  return [
    `${match} meta l4proto { tcp, udp } meta l4proto . th dport ${operator}${portSet(moving.ports)} ${verdict}`.trim(),
  ];
}

/**
 * Instance: a chain that accepts outgoing packets of the part that stays, and returns for the others. A container may reply
 * from another port than the client has asked, so connection tracking names the port if it knows the connection.
 */
export function stayingEgress(scope: RuleScope, { private: own, moving }: AgentAddress): Chain[] {
  if (moving === undefined) return [];
  const [listed, other] = moving.kind === "only" ? ["return", "accept"] : ["accept", "return"];
  const asked = (["tcp", "udp"] as const).flatMap((protocol) => {
    const numbers = moving.ports.map(partsOfPort).flatMap((port) => (port.protocol === protocol ? [port.number] : []));
    const match = `meta l4proto ${protocol} ct direction reply ct original proto-dst { ${numbers.join(", ")} }`;
    return numbers.length === 0 ? [] : [`${match} ${listed}`];
  });
  const rules = [
    ...asked,
    `ct direction reply ${other}`,
    `meta l4proto . th sport ${portSet(moving.ports)} ${listed}`,
    other,
  ];
  return [{ name: scope.chain("staying", own), rules }];
}

export function portSet(ports: readonly Port[]): string {
  return `{ ${ports.map((port) => port.replace("/", " . ")).join(", ")} }`;
}
