import { existsSync } from "node:fs";
import { expect, it } from "vitest";
import { logCommand } from "../../../src/core/api/log-command.ts";

it.each(["agent", "gateway", "tracker", "coordinator", "nats"] as const)("the log of %s is that of a unit", (name) => {
  const unit = logCommand(name).replace("journalctl -u ", "");
  expect(existsSync(new URL(`../../../packaging/systemd/${unit}.service`, import.meta.url))).toBe(true);
});

it("one command shows several logs, or all of baton's", () => {
  expect(logCommand("agent", "keepalived")).toBe("journalctl -u baton-agent -u keepalived");
  expect(logCommand()).toBe("journalctl -u 'baton-*'");
});
