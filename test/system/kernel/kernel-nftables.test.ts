import { afterAll, beforeAll, describe, expect, it } from "vitest";
import type { NftablesListing, NftablesOutcome } from "../../../src/host/kernel/nftables/nftables.ts";
import { Namespace } from "./namespace.ts";

interface Observed {
  bad: NftablesOutcome;
  changedByBad: boolean;
  keys: number;
  lastKey: boolean;
  noSet: string;
  elements: number;
  terseElements: number;
  syntax: NftablesOutcome;
  absent: NftablesListing;
  zeroByte: NftablesOutcome;
  plain: NftablesOutcome;
}

describe("nftables through libnftables", () => {
  let namespace: Namespace;
  let observed: Observed;

  beforeAll(async () => {
    namespace = new Namespace("nft");
    observed = await namespace.script("nftables.script.ts");
  });
  afterAll(() => namespace[Symbol.dispose]());

  it("applies 10,000 elements in one transaction, and one more in another", () => {
    expect(observed.elements).toBe(10_001);
  });

  it("reads the keys of all elements over netlink, and reports a missing set", () => {
    expect(observed).toMatchObject({ keys: 10_001, lastKey: true, noSet: "ENOENT" });
  });

  it("changes nothing when one command of a transaction is refused, and names that command", () => {
    expect(observed.bad).toMatchObject({ ok: false, message: expect.stringMatching(/line 3.*\n.*absent/) });
    expect(observed.changedByBad).toBe(false);
  });

  it("returns the reason of a refusal instead of throwing it", () => {
    expect(observed.syntax).toMatchObject({ ok: false, message: expect.stringContaining("syntax error") });
    expect(observed.absent).toMatchObject({ ok: false, message: expect.stringContaining("No such file") });
    expect(observed.zeroByte).toMatchObject({ ok: false, message: expect.stringContaining("zero byte") });
  });

  it("runs each transaction once while signals arrive", async () => {
    using other = new Namespace("nftsig");
    expect(await other.script("signals.script.ts")).toEqual({ transactions: 500, accepted: 500, rules: 500 });
  });

  it("lists as JSON, on request without the elements", () => {
    expect(observed.terseElements).toBe(0);
  });

  it("prints as text again after a listing as JSON", () => {
    expect(observed.plain).toEqual({ ok: true, output: "table inet baton\n" });
  });
});

describe("the watch of a table (D15)", () => {
  let changed: Record<string, unknown>;

  beforeAll(async () => {
    using namespace = new Namespace("watch");
    changed = await namespace.script("table-watch.script.ts");
  });

  it("reports a removed rule, but neither a restored table nor a change of another table", () => {
    expect(changed).toMatchObject({ afterRemoval: true, afterRestoring: -1, afterOtherTable: false });
  });

  it("reports no change after a transaction through another watch of the same process", () => {
    expect(changed).toMatchObject({ afterOwnTransaction: false });
  });

  it("reports a rule that is removed again while the table is restored, each time after a pause", () => {
    expect(changed).toMatchObject({ afterSecondRemovals: [20, 20, 20, 20, 20] });
  });

  it("reports that rule also if this process has written another of its tables since", () => {
    expect(changed).toMatchObject({ afterPart: 20 });
  });
});
