import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { Namespace } from "./namespace.ts";

describe("the reader of kernel events", () => {
  let namespace: Namespace;
  let observed: { few: string[][]; seen: number; manyRoutes: number; failing: string[] };

  beforeAll(async () => {
    namespace = new Namespace("reader");
    observed = await namespace.script("event-reader.script.ts");
  });
  afterAll(() => namespace[Symbol.dispose]());

  it("passes on what each source decodes, in order, and nothing after it is closed", () => {
    expect(observed.few).toEqual(Array.from({ length: 6 }, () => ["new", "deleted"]));
  });

  it("reports lost events and continues, if the thread was blocked for too long", () => {
    expect(observed.seen).toBeLessThan(observed.manyRoutes);
  });

  it("ends with the error of a handler", () => {
    expect(observed.failing).toEqual(["deleted", "failed: a bug"]);
  });
});
