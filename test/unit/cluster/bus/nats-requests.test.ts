import { ErrorCode, NatsError } from "nats";
import { expect, test } from "vitest";
import "../../../../src/cluster/bus/nats.ts";

test("with the bus loaded, the NATS client reuses only the error that cancels an answered request", () => {
  const { errorForCode } = NatsError;
  const cause = new Error("cause");
  expect(errorForCode(ErrorCode.Cancelled)).toBe(errorForCode(ErrorCode.Cancelled));
  expect(errorForCode(ErrorCode.Cancelled, cause).chainedError).toBe(cause);
  expect(errorForCode(ErrorCode.Timeout)).not.toBe(errorForCode(ErrorCode.Timeout));
  expect(errorForCode(ErrorCode.Timeout).code).toBe(ErrorCode.Timeout);
});
