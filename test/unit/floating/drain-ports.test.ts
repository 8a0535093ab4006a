/** The ports that a drain finds, and how the agents agree on them. */
import { pino } from "pino";
import { describe, expect, it } from "vitest";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import type { PortRange } from "../../../src/core/flow/port-range.ts";
import { packQuestion, tagOf } from "../../../src/floating/planned/question-bits.ts";
import {
  type AppliedChange,
  basisOf,
  type Choice,
  findChanges,
  mayKeep,
  withChanges,
  withoutDeclined,
} from "../../../src/floating/ports/changes.ts";
import { DrainPorts } from "../../../src/floating/ports/drain-ports.ts";
import {
  answerToOffer,
  type Offer,
  offersIn,
  questionsOfOffer,
  readReplies,
} from "../../../src/floating/ports/offers.ts";
import { keptPorts, type PortUse } from "../../../src/floating/ports/port-list.ts";
import type { Proposal } from "../../../src/floating/ports/proposals.ts";
import type { FloatingAddress } from "../../../src/host/dataplane/floating/layout.ts";

const [address, peer, third] = ["10.0.1.100", "10.0.1.12", "10.0.1.13"] as [IpAddress, IpAddress, IpAddress];
const taken = new Set([tagOf(address)]);
const safe = (port: PortRange): PortUse => ({ port, program: "nginx", isSafe: true, reason: "" });
const unsafe = (port: PortRange): PortUse => ({ port, program: "mosquitto", isSafe: false, reason: "" });
const choiceOf = (lists: Partial<FloatingAddress>, proposal: Proposal | undefined): Choice => ({
  entry: { address, peers: [peer], ...lists },
  proposal,
});
const usual = choiceOf({ ports: ["tcp/80"] }, ["tcp/80"]);
const offerOf = (port: PortRange, isBinding = true): Offer => ({ address, port, keeps: true, isBinding });

function keptInDrain(choice: Choice, uses: readonly PortUse[]): string {
  const changes = findChanges(choice, uses).map((change) => ({ ...change, basis: basisOf(choice.entry) }));
  return keptPorts(withChanges(choice.entry, changes)).join();
}

describe("a drain's ports (Z29)", () => {
  it.each<[string, Choice, string, boolean]>([
    ["baton has chosen the list", usual, "tcp/80,tcp/443", true],
    ["no server ran at the set-up", choiceOf({ except: ["1-65535"] }, []), "tcp/80,tcp/443", true],
    [
      "a port was included",
      choiceOf({ ports: ["tcp/80", "1883"] }, ["tcp/80"]),
      "tcp/80,tcp/443,tcp/1883,udp/1883",
      true,
    ],
    ["the operator has given the list", choiceOf({ ports: ["tcp/80"] }, "fixed"), "tcp/80", false],
    ["the operator has replaced the list", choiceOf({ ports: ["80"] }, ["tcp/80"]), "tcp/80,udp/80", false],
    ["no proposal is known", choiceOf({ ports: ["tcp/80"] }, undefined), "tcp/80", false],
    ["the port is an exception", choiceOf({ ports: ["tcp/80"], except: ["443"] }, ["tcp/80"]), "tcp/80", false],
    ["the operator has removed the port", choiceOf({ ports: ["tcp/80"] }, ["tcp/80", "tcp/443"]), "tcp/80", false],
  ])("with a new proxy and a new broker, if %s", (_, choice, kept, isOpen) => {
    expect(keptInDrain(choice, [safe("tcp/80"), safe("tcp/443"), unsafe("tcp/1883")])).toBe(kept);
    expect(mayKeep(choice, "tcp/443", [])).toBe(isOpen);
    expect(withoutDeclined(choice, [safe("tcp/443")])).toHaveLength(Number(isOpen));
  });

  it("lack a chosen port that a broker has taken over, but not one whose program is hidden or stopped", () => {
    expect(keptInDrain(usual, [unsafe("tcp/80")])).toBe("");
    expect(keptInDrain(usual, [{ ...unsafe("tcp/80"), isUnidentified: true }])).toBe("tcp/80");
    expect(keptInDrain(usual, [])).toBe("tcp/80");
  });

  it("have no range in which a broker listens", () => {
    const outgoing = { ...safe("tcp/32768-60999"), isOutgoing: true };
    expect(keptInDrain(usual, [outgoing])).toBe("tcp/80,tcp/32768-60999");
    expect(keptInDrain(usual, [outgoing, unsafe("tcp/50051")])).toBe("tcp/80");
  });
});

describe("an offer", () => {
  it.each([offerOf("tcp/443"), offerOf("udp/65535", false), offerOf("tcp/32768-60999")])(
    "of $port reaches a peer",
    (offer) => {
      const listener = packQuestion({ tag: tagOf(address), protocol: "tcp", port: 22 });
      expect(offersIn([listener, ...questionsOfOffer(offer, taken)], [address], 60_999 - 32_768)).toEqual([offer]);
    },
  );

  it("reaches the peer for each of 256 addresses, although tags have only 15 bits", () => {
    for (let network = 0; network < 8; network++) {
      const shared = Array.from({ length: 256 }, (_, host) => `10.0.${network}.${host}` as IpAddress);
      const tags = new Set(shared.map(tagOf));
      const offers = shared.map((each) => ({ ...offerOf("tcp/443"), address: each }));
      const taken = offersIn(
        offers.flatMap((offer) => questionsOfOffer(offer, tags)),
        shared,
        28_231,
      );
      const binding = taken.filter(({ isBinding, port }) => isBinding && port === "tcp/443");
      expect(new Set(binding.map((offer) => offer.address))).toEqual(new Set(shared));
    }
  });

  it("needs the consent of each healthy peer", () => {
    const offer = offerOf("tcp/443");
    const kernel = { numbersOfPeer: (_: string, of: IpAddress) => (of === peer ? [answerToOffer(offer, true)] : []) };
    const trouble = { found: "", next: "" };
    expect(readReplies(kernel, offer, [{ address: peer }, { address: third }])).toMatchObject({
      isAgreed: false,
      silent: [third],
    });
    expect(readReplies(kernel, offer, [{ address: peer }, { address: third, trouble }]).isAgreed).toBe(true);
  });
});

describe("a peer's agent (Z29)", () => {
  class Host {
    nowMs = 0;
    saved: readonly AppliedChange[] = [];
    configured = [usual.entry];
    #applied: readonly AppliedChange[] = [];

    get kept(): string {
      return this.configured.flatMap((entry) => keptPorts(withChanges(entry, this.#applied))).join();
    }

    setChanges(changes: readonly AppliedChange[]): void {
      this.#applied = changes;
    }

    start(): DrainPorts {
      const write = (changes: readonly AppliedChange[]): void => {
        this.saved = changes;
      };
      return new DrainPorts({
        list: this,
        file: { read: () => this.saved, write },
        facts: {
          proposals: () => new Map([[address, ["tcp/80"]]]),
          uses: () => () => [safe("tcp/443"), unsafe("tcp/1883")],
          outgoingSpan: () => 1,
          agreed: () => [],
        },
        clock: { monotonicMs: () => this.nowMs },
        log: pino({ level: "silent" }),
      });
    }
  }

  it.each([
    [offerOf("tcp/443"), true, "tcp/80,tcp/443"],
    [offerOf("tcp/443", false), true, "tcp/80"],
    [offerOf("tcp/1883"), false, "tcp/80"],
  ])("answers %j with %s, and keeps %s", (offer, accepts, kept) => {
    const host = new Host();
    const ports = host.start();
    expect(ports.answer(questionsOfOffer(offer, taken), [address])).toEqual([
      { address, value: answerToOffer(offer, accepts) },
    ]);
    ports.apply(() => false);
    expect(host.kept).toBe(kept);
  });

  it.each(["the drain has ended", "the operator gives a list"])("keeps a port across a restart, until %s", (end) => {
    const host = new Host();
    const first = host.start();
    first.answer(questionsOfOffer(offerOf("tcp/443"), taken), [address]);
    first.apply(() => false);
    const second = host.start();
    host.nowMs += 3_600_000;
    second.apply(() => true);
    expect(host.kept).toBe("tcp/80,tcp/443");
    if (end === "the operator gives a list") host.configured = [{ ...usual.entry, ports: ["80"] }];
    second.apply(() => end !== "the drain has ended");
    expect(host.saved).toEqual([]);
    expect(host.kept).not.toContain("443");
  });
});
