import { spawnSync } from "node:child_process";
import { expect, it } from "vitest";

it("a service continues if its log is on a full disk (B8)", () => {
  const program = `
    const { createLog } = await import("${new URL("../../../src/runtime/log.ts", import.meta.url)}");
    const log = createLog({ service: "agent", name: "vm-a" });
    for (const line of ["first", "second"]) log.info(line);
    setImmediate(() => console.error("continues"));`;
  const script = '"$0" --input-type=module -e "$1" >/dev/full';
  const ended = spawnSync("sh", ["-c", script, process.execPath, program], { encoding: "utf8" });
  expect(ended).toMatchObject({ status: 0, stderr: "continues\n" });
});
