/** The rounds of one claim: how many each wait takes, and which sighting changes what. */
import { describe, expect, it } from "vitest";
import {
  Claim,
  type Question,
  type RoundFacts,
  type RoundResult,
  type Sighting,
} from "../../../../src/core/failover/claim.ts";
import { Claims } from "../../../../src/core/failover/claims.ts";
import { LinkWatch } from "../../../../src/core/failover/link-watch.ts";
import { ProbePlan } from "../../../../src/core/failover/probe-plan.ts";
import type { ClaimOrder } from "../../../../src/core/node/claim.ts";
import type { AgentAddress, AgentState } from "../../../../src/core/node/state.ts";
import { address, entryWith, otherAddress, privateOf } from "../remap/facts.ts";

const place = { address, hostAddress: privateOf("b") };
const order: ClaimOrder = { ...place, generation: 5n, checked: address, turn: 0, holderKernel: "k" };
const calm: RoundFacts = {
  sightings: [],
  link: "works",
  patience: { standby: 0, formerHolder: 0 },
  linkAddress: "m",
  isHealthy: true,
  isRevoked: false,
  departedClaimants: new Set([7]),
  ticks: 1,
};
const seen = (more: Partial<Sighting> = {}) => ({ sightings: [{ address, from: "a", holds: true, ...more }] });
const ranked = (generation: bigint, takeovers = 0, more: Partial<Sighting> = {}) =>
  seen({ rank: { generation, takeovers }, ...more });

type Asked = RoundResult & { readonly question?: Question };

/** The claim asks after each round in which it can. */
function round(claim: Claim, facts: Partial<RoundFacts> = {}): Asked {
  const result = claim.round({ ...calm, ...facts });
  if (!claim.canAsk) return result;
  claim.noteQuestion("own");
  return { ...result, question: claim.question };
}

/** Undefined if the condition does not hold within 300 rounds. */
function roundsUntil(
  claim: Claim,
  isDone: (result: Asked) => unknown,
  facts: Partial<RoundFacts> = {},
): number | undefined {
  for (let count = 1; count <= 300; count++) if (isDone(round(claim, facts))) return count;
  return undefined;
}

function standby(more: Partial<ClaimOrder> = {}, first = seen()): Claim {
  const claim = Object.assign(new Claim(place), { order: { ...order, ...more } });
  round(claim, first);
  return claim;
}

function holder(ticks = 8): Claim {
  const claim = Object.assign(new Claim(place), { order, ordered: 5n });
  claim.hold();
  round(claim, { ticks });
  return claim;
}

describe("a standby", () => {
  it.each([
    [0, 5, 6],
    [1, 8, 3],
  ])(
    "with turn %i announces after %i silent rounds, and resets clients %i rounds later (W10)",
    (turn, rounds, quiet) => {
      const claim = standby({ turn });
      expect(roundsUntil(claim, ({ announces }) => announces)).toBe(rounds);
      expect(claim.report).toStrictEqual({ address, holds: true, unanswered: 0, takenFrom: 5n, holderKernel: "k" });
      expect(roundsUntil(claim, () => !claim.isQuiet)).toBe(quiet);
    },
  );

  it("asks the holder alone, and everybody after a missing answer", () => {
    const claim = standby();
    expect([
      round(claim, seen()).question,
      round(claim).question,
      round(claim, { link: "down" }).question,
    ]).toStrictEqual([{ ...place, to: "a" }, place, undefined]);
    expect(claim.report).toStrictEqual({ address, holds: false, unanswered: 0, rival: "a", cutOff: true });
  });

  it.each<Partial<RoundFacts>>([{ link: "doubtful" }, { isHealthy: false }, { isRevoked: true }])(
    "takes nothing with %j",
    (facts) => {
      const claim = standby();
      expect(roundsUntil(claim, () => claim.holds, facts)).toBeUndefined();
      expect(claim.report.unanswered).toBe(facts.link ? 0 : 3);
    },
  );

  it("takes nothing if it has heard only questions, and never an answer", () => {
    const claim = standby({}, ranked(5n));
    expect(roundsUntil(claim, () => claim.holds)).toBeUndefined();
  });

  it.each([
    [4n, 5n, 1, "k"],
    [5n, 5n, 3, "k"],
    [6n, 6n, 3, undefined],
  ])("outranks a holder of generation %s that it has heard", (heard, generation, takeovers, kernel) => {
    const claim = standby({}, ranked(heard, 2));
    round(claim, seen());
    roundsUntil(claim, () => claim.holds);
    expect([claim.rank, claim.report.holderKernel]).toEqual([{ generation, takeovers }, kernel]);
  });

  it.each([
    [4n, 0, 7, true],
    [5n, 1, 7, true],
    [5n, 0, 7, false],
    [6n, 1, 7, false],
    [4n, 0, 8, false],
  ])("that hears the rank %s.%i from claimant %i takes over: %s", (generation, takeovers, claimant, takes) => {
    const claim = standby();
    expect(roundsUntil(claim, () => claim.holds, ranked(generation, takeovers, { claimant }))).toBe(
      takes ? 5 : undefined,
    );
  });

  it("believes the answers from a departed host's link-layer address again after 40 rounds", () => {
    const claim = standby({}, ranked(4n, 0, { claimant: 7 }));
    expect(roundsUntil(claim, () => claim.report.rival, seen())).toBe(40);
  });
});

describe("questions for another address of the same host", () => {
  function afterSilence(rounds: number): Claim {
    const claim = standby({ turn: 1 });
    for (let count = 0; count < rounds; count++) {
      claim.round(calm);
      claim.noteQuestion("host");
    }
    return claim;
  }

  it("count until the host is heard, and then only the claim's own question does", () => {
    const claim = afterSilence(4);
    expect(claim).toMatchObject({
      unanswered: 4,
      host: "a",
      missesHost: true,
      isMissing: true,
      unaskedTicks: 4,
      unheardTicks: 4,
    });
    claim.hearHost();
    claim.round(calm);
    expect(claim.report).toMatchObject({ unanswered: 1, rival: "a" });
    claim.round({ ...calm, ...seen() });
    expect(claim).toMatchObject({ missesHost: false, isMissing: false, unheardTicks: 0 });
  });

  it.each([
    [3, 3],
    [7, 6],
  ])("count less if the address may have moved: %i become %i", (rounds, unanswered) => {
    const claim = afterSilence(rounds);
    claim.forgetHost();
    claim.missHeartbeat();
    claim.round(calm);
    expect(claim).toMatchObject({ unanswered, host: undefined });
  });

  it("begin with a missed heartbeat, which hastens the takeover but not the resets", () => {
    const claim = standby();
    claim.missHeartbeat();
    expect([roundsUntil(claim, () => claim.holds), roundsUntil(claim, () => !claim.isQuiet)]).toEqual([4, 7]);
    expect([claim.isInherited, holder().isInherited]).toEqual([true, false]);
  });
});

describe("a holder", () => {
  it.each<[bigint, number, Partial<Sighting>, boolean, boolean]>([
    [6n, 0, {}, false, false],
    [4n, 9, { from: "z" }, true, true],
    [5n, 1, {}, false, false],
    [5n, 0, { from: "z" }, false, false],
    [5n, 0, {}, true, true],
    [6n, 0, { holds: false }, true, false],
    [5n, 3, { claimant: 7 }, true, true],
  ])(
    "of rank 5.0 that hears %s.%i with %j holds: %s, and announces: %s",
    (generation, takeovers, more, holds, announces) => {
      const claim = holder();
      const sightings = [
        ...ranked(1n, 0, { holds: false }).sightings,
        ...ranked(generation, takeovers, more).sightings,
      ];
      expect([round(claim, { sightings }).announces, claim.holds, claim.isContested, claim.isQuiet]).toEqual([
        announces,
        holds,
        holds,
        true,
      ]);
    },
  );

  it("ignores others for the overlap of a remap, and names its rank for a minute after giving way", () => {
    const claim = holder(0);
    expect(roundsUntil(claim, () => !claim.holds, ranked(6n))).toBe(8);
    expect(roundsUntil(claim, ({ question }) => !question?.claim, seen())).toBe(240);
  });

  it("reports a lasting rival, resets clients again in spite of it, and announces when it is gone", () => {
    const claim = holder();
    expect(round(claim, seen()).question).toStrictEqual({
      ...place,
      claim: { rank: { generation: 5n, takeovers: 0 }, holds: true },
    });
    expect(roundsUntil(claim, () => claim.report.rival, seen())).toBe(8);
    expect(roundsUntil(claim, () => !claim.isQuiet, seen())).toBe(32);
    expect(roundsUntil(claim, ({ announces }) => announces)).toBe(3);
  });

  it("gives up after four rounds without a carrier if it has standbys, and is mute for six after that", () => {
    const [claim, alone] = [holder(), Object.assign(holder(), { order: undefined })];
    expect([claim, alone].map((one) => roundsUntil(one, () => one.isMuted, { link: "down" }))).toEqual([4, undefined]);
    expect(roundsUntil(claim, () => !claim.isMuted, seen())).toBe(6);
    expect(roundsUntil(claim, () => claim.holds, { link: "doubtful" })).toBe(3);
    expect(claim.isQuiet).toBe(false);
  });
});

describe("the claims of a host", () => {
  const watch = { hosts: [], checks: [], heartbeat: true, claims: [order] };
  const stateOf = (...addresses: AgentAddress[]): AgentState => ({
    fabric: [],
    probeSource: otherAddress,
    links: [],
    barriers: [],
    addresses,
  });
  const taken = { ...place, wasAnswered: true, taken: { generation: 5n, takeovers: 1 } };
  function run(claims: Claims, facts: Partial<RoundFacts> = {}) {
    const questions: Question[] = [];
    const ask = (question: Question): boolean => questions.push(question) > 0;
    const segment = {
      ...calm,
      ...facts,
      seen: new Map(),
      watch: new LinkWatch(),
      plan: new ProbePlan({ probesPerSecond: 10, ask, announce: ask }),
    };
    return { questions, announced: claims.round({ segmentOf: () => segment, passesChecks: () => true, ticks: 1 }) };
  }

  it("keep a takeover over a restart of the agent, until a leader dismisses it", () => {
    const claims = new Claims(() => new Set([address]), watch, [taken]);
    const entry = entryWith({ generation: 6n, onHost: { hostAddress: place.hostAddress, announce: "lan" } });
    claims.cancel(address);
    claims.takeByHand(place, false);
    expect(claims.applyTo({ ...stateOf(), discards: [address] })).toStrictEqual(stateOf(entry));
    expect(claims.applyTo({ ...stateOf(), discards: [otherAddress] }).discards).toEqual([otherAddress]);
    expect(claims).toMatchObject({
      isBusy: true,
      saved: [taken],
      held: [{ address, rank: taken.taken }],
      claimed: [{ isTaken: true }],
    });
    expect(claims.reports()).toMatchObject([{ takenFrom: 5n }]);
    claims.watch({ ...watch, dismissed: [address] });
    expect([claims.held, claims.effect, claims.isBusy, claims.saved]).toEqual([
      [],
      "",
      true,
      [{ ...place, wasAnswered: true }],
    ]);
  });

  it("ask again after a reboot, and can be cancelled meanwhile", () => {
    const claims = new Claims(() => new Set(), undefined, [taken]);
    run(claims, { link: "down" });
    expect(claims.applyTo(stateOf()).addresses).toMatchObject([{ quiet: true, muted: true }]);
    expect(claims.troubles()).toEqual([expect.stringContaining("check the cable")]);
    claims.cancel(address);
    expect([claims.saved, claims.troubles(), run(claims).questions]).toEqual([[], [], []]);
  });

  it("announce an ordered address once, and then have nothing to report", () => {
    const claims = new Claims(() => new Set());
    claims.note(stateOf(entryWith({ onHost: { hostAddress: place.hostAddress, announce: "lan" } })), "leader");
    expect(claims.troubles()).toEqual([]);
    expect(Array.from({ length: 5 }, () => run(claims).announced.length)).toEqual([0, 0, 0, 1, 0]);
    claims.watch({ ...watch, claims: [], dismissed: [address] });
    expect([claims.isBusy, claims.reports(), claims.held, claims.troubles()]).toEqual([false, [], [], []]);
  });

  it("ask for an address about which the leader inquires", () => {
    expect(run(new Claims(() => new Set(), { ...watch, claims: [], inquiries: [place] })).questions).toEqual([place]);
  });
});
