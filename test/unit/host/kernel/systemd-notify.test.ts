import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, describe, expect, it, vi } from "vitest";
import { addressFamily, KernelSocket, messageFlag, socketType } from "../../../../src/host/kernel/libc.ts";
import { notifyReady } from "../../../../src/host/kernel/systemd-notify.ts";

const directory = mkdtempSync(join(tmpdir(), "baton-notify-"));
afterAll(() => rmSync(directory, { recursive: true }));

describe("the message that a service has started", () => {
  it.each([
    ["a path", join(directory, "socket"), join(directory, "socket")],
    ["an abstract name", `@${directory}`, `\0${directory}`],
  ])("reaches a socket with %s, once", (_kind, name, bound) => {
    using socket = new KernelSocket("test socket", addressFamily.unix, socketType.datagram, 0);
    socket.bind(Buffer.from(`\x01\0${bound}`));
    const [log, env, buffer] = [{ warn: vi.fn() }, { NOTIFY_SOCKET: name }, Buffer.alloc(100)];
    notifyReady(log, env);
    notifyReady(log, env);
    expect(buffer.toString("utf8", 0, Number(socket.receive(buffer, messageFlag.dontWait)))).toBe("READY=1");
    expect(socket.receive(buffer, messageFlag.dontWait)).toBe("empty");
    expect(log.warn).not.toHaveBeenCalled();
  });

  it("causes only a warning if the socket is missing", () => {
    const log = { warn: vi.fn() };
    notifyReady(log, { NOTIFY_SOCKET: join(directory, "missing") });
    expect(log.warn).toHaveBeenCalledWith(expect.objectContaining({ errno: "ENOENT" }), expect.any(String));
  });
});
