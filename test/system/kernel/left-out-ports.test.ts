import { join } from "node:path";
import { expect, it } from "vitest";
import { Namespace } from "./namespace.ts";

it.each([2, 200])(
  "200 floating addresses with %i lists of ports leave out only their own other ports (Z41)",
  (lists) => {
    using namespace = new Namespace("left-out");
    const script = join(import.meta.dirname, "left-out-ports.script.ts");
    const belowAtAndAbove = [200, 0, 200];
    expect(JSON.parse(namespace.exec(process.execPath, script, "200", `${lists}`))).toEqual([
      belowAtAndAbove,
      belowAtAndAbove,
    ]);
  },
);
