/** Tests of the end of the thread that lists connections. */
import { describe, expect, it } from "vitest";
import { KernelListing } from "../../../src/kernel/conntrack/listing.ts";
import { ip } from "../../support/fake-cluster.ts";

const visitor = { connections: () => undefined, sockets: () => undefined };

describe("the listing thread", () => {
  it("reports an unexpected end, after which no listing is possible", async () => {
    const failed = Promise.withResolvers<Error>();
    using listing = new KernelListing(failed.resolve);
    // An invalid order throws in the thread, as a bug would.
    const walk = listing.walk(null as unknown as ReturnType<typeof ip>, visitor);
    await expect(walk).rejects.toThrow();
    expect(await failed.promise).toBeInstanceOf(Error);
  });

  it("does not report its end after it was disposed of", async () => {
    let failures = 0;
    const listing = new KernelListing(() => failures++);
    listing[Symbol.dispose]();
    await expect(listing.walk(ip("10.77.0.11"), visitor)).rejects.toThrow("listing was closed");
    expect(failures).toBe(0);
  });
});
