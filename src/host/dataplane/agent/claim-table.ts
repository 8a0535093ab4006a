/**
 * Lets a holder's kernel give way while its agent is stopped or hangs (SPEC W12).
 *
 * The rules read the rank in other hosts' questions (neighbour-question.ts). After a higher one, the kernel answers no further
 * question for the address. The address stays on its device, so the host's connections stay open.
 */
import type { HeldClaim } from "../../../core/failover/claims.ts";
import { type AddressFamily, type IpAddress, ipAddressToBytes } from "../../../core/flow/address.ts";
import { arpBytes, claimHeader, claimOffsets, solicitationBytes, takeoversMax } from "../packets/neighbour-question.ts";

export interface HeldOnDevice extends HeldClaim {
  readonly device: string;
}

export const claimTables = { 4: "arp baton_claims", 6: "ip6 baton_claims" } as const;
export const outrankedSet = "outranked";

/** Outlasts a restart of the successor's agent. If no successor is heard for this long, the host answers again. */
const outrankedSeconds = 60;

const hex = (bytes: Iterable<number>): string =>
  `0x${Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("")}`;

/** nft 1.0.6 has no name for the target of neighbour discovery. */
const target = "@th,64,128";
const familyWords = {
  4: {
    isQuestion: "arp operation request",
    isAnswer: "arp operation reply",
    asked: "arp daddr ip",
    answered: "arp saddr ip",
    keyType: "type ipv4_addr",
    classType: "classid",
    keyOf: (address: IpAddress): string => address,
    field: (offset: number, bytes: number): string => `@nh,${8 * (arpBytes + offset)},${8 * bytes}`,
  },
  6: {
    isQuestion: "icmpv6 type nd-neighbor-solicit ip6 hoplimit 255",
    isAnswer: "icmpv6 type nd-neighbor-advert ip6 hoplimit 255",
    asked: target,
    answered: target,
    keyType: `typeof ${target}`,
    classType: "meta priority",
    keyOf: (address: IpAddress): string => hex(ipAddressToBytes(address)),
    field: (offset: number, bytes: number): string => `@th,${8 * (solicitationBytes + offset)},${8 * bytes}`,
  },
} as const;

/** `held`: at least one, all of this family. */
export function renderClaimTable(
  family: AddressFamily,
  held: readonly HeldOnDevice[],
  departedClaimants: readonly number[],
): string {
  const { isQuestion, isAnswer, asked, answered, keyType, classType, keyOf, field } = familyWords[family];
  const keysOf = (claims: readonly HeldClaim[]): string =>
    `{ ${claims.map(({ address }) => keyOf(address)).join(", ")} }`;
  const generation = field(claimOffsets.generation, 8);
  const takeovers = field(claimOffsets.takeovers, 2);
  const ranks = [...Map.groupBy(held, ({ device, rank }) => `${device} ${rank.generation} ${rank.takeovers}`).values()];
  // The packet's class names the rank of the address, so that all ranks need one map. Nothing reads the class of a received packet.
  const classOf = (index: number): string => `ba71:${(index + 1).toString(16)}`;
  const classes = ranks.flatMap((same, index) => same.map(({ address }) => `${keyOf(address)} : ${classOf(index)}`));
  const comparisons = ranks.flatMap((same, index) =>
    same
      .slice(0, 1)
      .flatMap(({ device, rank }) =>
        [
          `${generation} > ${rank.generation}`,
          `${generation} ${rank.generation} ${takeovers} > ${Math.min(rank.takeovers, takeoversMax)}`,
        ].map((isHigher) => `meta priority ${classOf(index)} iifname "${device}" ${isHigher} jump give_way`),
      ),
  );
  const ofDeparted = `${field(claimOffsets.claimant, 4)} { ${departedClaimants.join(", ")} } return`;
  const holding = [...claimHeader, 1];
  const renew = `update @${outrankedSet} { ${asked} }`;
  // The kernel still answers the first higher claim. So the successor learns of this host, and announces the address again.
  const giveWay = [`${asked} @${outrankedSet} ${renew} drop`, `${renew} accept`];
  const input = [
    // No kernel asks for its own address. So an agent runs here, perhaps of a version that would never remove this table.
    `${isAnswer} meta pkttype host ${answered} @held delete @held { ${answered} }`,
    `${isQuestion} ${asked} @held jump question`,
  ];
  return `table ${claimTables[family]} {
  set held { ${keyType}; size 65535; flags dynamic,timeout; elements = ${keysOf(held)}; }
  set ${outrankedSet} { ${keyType}; size 65535; flags dynamic,timeout; timeout ${outrankedSeconds}s; }
  map ranks { ${keyType} : ${classType}; elements = { ${classes.join(", ")} }; }
  chain give_way { ${giveWay.join("; ")}; }
  chain claim { ${[...(departedClaimants.length > 0 ? [ofDeparted] : []), `meta priority set ${asked} map @ranks`, ...comparisons].join("; ")}; }
  chain question { ${field(0, holding.length)} ${hex(holding)} jump claim; ${asked} @${outrankedSet} drop; }
  chain input { type filter hook input priority -300; ${input.join("; ")}; }
}
`;
}
