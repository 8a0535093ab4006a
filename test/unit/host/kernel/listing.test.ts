/** Tests of the end of a listing of connections. */
import { describe, expect, it } from "vitest";
import { KernelListing } from "../../../../src/host/kernel/conntrack/listing.ts";
import { ip } from "../../../support/fake-cluster.ts";

const visitor = { connections: () => undefined, sockets: () => undefined };

describe("a listing", () => {
  it("fails if its thread ends unexpectedly", async () => {
    using listing = new KernelListing(0);
    // An invalid order throws in the thread, as a bug would.
    await expect(listing.walk(null as unknown as ReturnType<typeof ip>, visitor)).rejects.toThrow();
  });

  it("is refused after it was disposed of", async () => {
    const listing = new KernelListing();
    listing[Symbol.dispose]();
    await expect(listing.walk(ip("10.77.0.11"), visitor)).rejects.toThrow("listing was closed");
  });
});
