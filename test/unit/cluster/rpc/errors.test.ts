import { Metadata, status } from "@grpc/grpc-js";
import { describe, expect, it } from "vitest";
import {
  causeOf,
  fromServiceError,
  isUnreachable,
  toServiceError,
  wasNeverSent,
} from "../../../../src/cluster/rpc/codec/errors.ts";
import { errorCodes } from "../../../../src/core/api/error.ts";

const plain = (code: status, details: string) =>
  Object.assign(new Error(`${code} X: ${details}`), { code, details, metadata: new Metadata() });

describe("an error on the wire", () => {
  it("keeps code, message and details", () => {
    for (const code of errorCodes) {
      const details = { leader: "unix:/run/c2.sock" };
      const received = fromServiceError(toServiceError({ code, message: "ask c2", details }));
      expect(received).toMatchObject({ code, message: "ask c2", details, stated: true });
    }
  });

  it("has the gRPC status that fits its code", () => {
    const statusOf = (code: (typeof errorCodes)[number]) => toServiceError({ code, message: "" }).code;
    expect(statusOf("NOT_LEADER")).toBe(status.UNAVAILABLE);
    expect(statusOf("UNKNOWN_ADDRESS")).toBe(status.NOT_FOUND);
    expect(statusOf("ADDRESS_EXISTS")).toBe(status.ALREADY_EXISTS);
    expect(statusOf("MTU_TOO_SMALL")).toBe(status.FAILED_PRECONDITION);
    expect(statusOf("INVALID_ARGUMENT")).toBe(status.INVALID_ARGUMENT);
  });

  it("is truncated if it would not fit into the trailers", () => {
    expect(toServiceError({ code: "INTERNAL", message: "x".repeat(10_000) }).details).toHaveLength(2_000);
  });

  it("without baton's details gets the closest code, which is not marked as stated", () => {
    expect(fromServiceError(plain(status.UNIMPLEMENTED, "no method"))).toMatchObject({
      code: "UNSUPPORTED",
      stated: false,
    });
    expect(fromServiceError(new TypeError("x is undefined"))).toMatchObject({ code: "INTERNAL", stated: false });
  });

  it("ignores damaged details", () => {
    const damaged = plain(status.UNAVAILABLE, "gone");
    damaged.metadata.set("grpc-status-details-bin", Buffer.from([0xff, 0xff, 0xff]));
    expect(fromServiceError(damaged)).toMatchObject({ code: "STORE_UNAVAILABLE", stated: false });
  });

  it("counts as unreachable only if the server did not answer", () => {
    expect(isUnreachable(fromServiceError(plain(status.UNAVAILABLE, "gone")))).toBe(true);
    expect(isUnreachable(fromServiceError(plain(status.DEADLINE_EXCEEDED, "late")))).toBe(true);
    expect(isUnreachable(fromServiceError(plain(status.CANCELLED, "the server ended")))).toBe(true);
    expect(isUnreachable(fromServiceError(toServiceError({ code: "STORE_UNAVAILABLE", message: "" })))).toBe(false);
    expect(isUnreachable(fromServiceError(plain(status.INTERNAL, "bug")))).toBe(false);
  });

  it("of an expired deadline names only the time", () => {
    const text = "Deadline exceeded after 6.002s,name resolution: 0.001s,Waiting for LB pick";
    expect(causeOf(fromServiceError(plain(status.DEADLINE_EXCEEDED, text)))).toBe("no answer within 6 s");
  });

  it("of a call that was never sent has the cause without the text of grpc-js", () => {
    const received = fromServiceError(
      plain(status.UNAVAILABLE, "No connection established. Last error: Error: connect ENOENT /x. Resolution note: "),
    );
    expect(wasNeverSent(received)).toBe(true);
    expect(causeOf(received)).toBe("connect ENOENT /x");
    const unresolved = plain(status.UNAVAILABLE, "Name resolution failed for target dns:c1.example:7400");
    expect(causeOf(fromServiceError(unresolved))).toBe("the host name c1.example can't be resolved");
    expect(wasNeverSent(fromServiceError(plain(status.UNAVAILABLE, "Connection dropped")))).toBe(false);
  });
});
