import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { lanConfig } from "../../src/cluster/gossip/config.ts";
import type { Effect } from "../../src/cluster/gossip/effect.ts";
import { incarnationMax } from "../../src/cluster/gossip/member.ts";
import type { StreamMessage } from "../../src/cluster/gossip/message.ts";
import { encodeStreamMessage } from "../../src/cluster/gossip/stream-wire.ts";
import { Swim } from "../../src/cluster/gossip/swim.ts";
import { encodePacket } from "../../src/cluster/gossip/wire.ts";
import { profileOf, seeded } from "../unit/cluster/gossip/small-cluster.ts";
import { packetMessage, streamMessage } from "./gossip-messages.ts";

type Input =
  | { readonly kind: "packet"; readonly messages: Parameters<Swim["receive"]>[1] }
  | { readonly kind: "stream"; readonly message: StreamMessage }
  | { readonly kind: "answer"; readonly message: StreamMessage }
  | { readonly kind: "fail" }
  | { readonly kind: "load"; readonly load: number }
  | { readonly kind: "wait"; readonly ms: number };

const input: fc.Arbitrary<Input> = fc.oneof(
  fc.record({ kind: fc.constant("packet"), messages: fc.array(packetMessage, { maxLength: 6 }) }),
  fc.record({ kind: fc.constant("stream"), message: streamMessage }),
  fc.record({ kind: fc.constant("answer"), message: streamMessage }),
  fc.record({ kind: fc.constant("fail") }),
  fc.record({ kind: fc.constant("load"), load: fc.double({ min: -1, max: 2, noNaN: true }) }),
  fc.record({ kind: fc.constant("wait"), ms: fc.integer({ min: 0, max: 20_000 }) }),
);

/** Feeds one gossip machine, and checks that everything it sends can be encoded and fits into a packet. */
class Driver {
  readonly machine: Swim;
  nowMs = 0;
  #dials: number[] = [];

  constructor(seed: number) {
    this.machine = new Swim({ config: lanConfig, self: profileOf(0), random: seeded(seed), seeds: ["10.7.7.7:7"] });
    this.#check(this.machine.start(0));
  }

  feed(given: Input): void {
    switch (given.kind) {
      case "packet":
        this.#check(this.machine.receive("10.1.1.1:1", given.messages, this.nowMs));
        return;
      case "stream":
        this.#checkAnswer(this.machine.receiveStream("10.1.1.1:1", given.message, this.nowMs));
        return;
      case "answer":
        this.#checkAnswer(this.machine.dialAnswered(this.#dials.shift() ?? 1, given.message, this.nowMs));
        return;
      case "fail":
        this.#check(this.machine.dialFailed(this.#dials.shift() ?? 1, this.nowMs));
        return;
      case "load":
        this.#check(this.machine.setLoad(given.load, this.nowMs));
        return;
      case "wait":
        this.#wait(given.ms);
        return;
      default:
        given satisfies never;
    }
  }

  #wait(ms: number): void {
    const endMs = this.nowMs + ms;
    for (let steps = 0; this.machine.nextDueMs <= endMs && steps < 10_000; steps++) {
      this.nowMs = Math.max(this.nowMs, this.machine.nextDueMs);
      this.#check(this.machine.tick(this.nowMs));
    }
    expect(this.machine.nextDueMs).toBeGreaterThan(endMs);
    this.nowMs = endMs;
  }

  #checkAnswer({ reply, effects }: ReturnType<Swim["receiveStream"]>): void {
    if (reply !== undefined) encodeStreamMessage(reply);
    this.#check(effects);
  }

  #check(effects: readonly Effect[]): void {
    for (const effect of effects) {
      if (effect.kind === "send") {
        expect(encodePacket(effect.messages).length).toBe(effect.bytes);
        expect(effect.bytes).toBeLessThanOrEqual(lanConfig.packetBytes);
      } else if (effect.kind === "dial") {
        encodeStreamMessage(effect.message);
        this.#dials.push(effect.id);
      }
    }
  }
}

describe("the gossip machine after any input", () => {
  it("stays alive, keeps its timers ahead of the clock, and sends only what fits into a packet", async () => {
    await fc.assert(
      fc.property(fc.integer(), fc.array(input, { maxLength: 60 }), (seed, inputs) => {
        const driver = new Driver(seed);
        for (const given of inputs) driver.feed(given);
        const { self } = driver.machine;
        expect(self.state).toBe("alive");
        expect(self.profile).toEqual(profileOf(0));
        const members = driver.machine.members();
        expect(driver.machine.liveCount).toBe(
          members.filter(({ state }) => state === "alive" || state === "suspect").length,
        );
        for (const { incarnation } of members) expect(incarnation).toBeLessThanOrEqual(incarnationMax);
      }),
      { numRuns: 300 },
    );
  });

  it("never lowers the incarnation of a member at the same address", async () => {
    await fc.assert(
      fc.property(fc.integer(), fc.array(input, { maxLength: 60 }), (seed, inputs) => {
        const driver = new Driver(seed);
        let before = driver.machine.members();
        for (const given of inputs) {
          driver.feed(given);
          for (const { profile, incarnation } of before) {
            const now = driver.machine.member(profile.name);
            if (now?.profile.address === profile.address) expect(now.incarnation).toBeGreaterThanOrEqual(incarnation);
          }
          before = driver.machine.members();
        }
      }),
      { numRuns: 200 },
    );
  });
});
