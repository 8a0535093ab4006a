import { describe, expect, it } from "vitest";
import { checkOptions, defaultOptions } from "../../../services/lab/options.ts";

describe("options of a lab", () => {
  it("have the documented defaults", () => {
    expect(checkOptions(defaultOptions)).toEqual({
      ok: true,
      options: {
        name: "baton",
        instances: 3,
        gateways: 1,
        trackers: 3,
        coordinators: 1,
        clients: 1,
        nats: 1,
        hosting: 0,
        mtu: 1500,
        clientMtu: 1500,
        secure: false,
        family: "ipv4",
        edge: "gateways",
      },
    });
  });

  it.each([
    [{ instances: 1 }, "--instances 1: expected a whole number from 2 to 9"],
    [{ trackers: Number.NaN }, "--trackers NaN: expected a whole number from 1 to 9"],
    [{ clientMtu: 600 }, "--client-mtu 600: expected a whole number from 1280 to 9000"],
  ])("are rejected if they are out of bounds: %o", (change, message) => {
    expect(checkOptions({ ...defaultOptions, ...change })).toEqual({ ok: false, message });
  });

  it.each(["", "Lab", "-lab", "lab-", "a/b", "a b", "..", "x".repeat(33)])("reject the name %o", (name) => {
    expect(checkOptions({ ...defaultOptions, name }).ok).toBe(false);
  });
});
