import { describe, expect, it } from "vitest";
import { errnoName, KernelError } from "../../../../src/host/kernel/kernel-error.ts";

describe("kernel errors", () => {
  it("have the usual name for their number", () => {
    expect([1, 2, 11, 95, 105, 110].map(errnoName)).toEqual([
      "EPERM",
      "ENOENT",
      "EAGAIN",
      "EOPNOTSUPP",
      "ENOBUFS",
      "ETIMEDOUT",
    ]);
    expect(errnoName(4_000)).toBe("E4000");
  });

  it("name the operation, the cause and the next step", () => {
    const error = new KernelError("create vxlan baton7", "EPERM");
    expect(error.message).toMatch(/^create vxlan baton7: EPERM; run as root, .*CAP_NET_ADMIN/);
  });

  it("contain the kernel's own text", () => {
    const error = new KernelError("add rule", "EINVAL", "Invalid prefix");
    expect(error).toMatchObject({ detail: "Invalid prefix", message: "add rule: EINVAL (Invalid prefix)" });
  });
});
