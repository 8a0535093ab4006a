import { join } from "node:path";
import { expect, it } from "vitest";
import { Namespace } from "./namespace.ts";

it.each([1, 200])(
  "with %i addresses, every client answers its keep-alive packet, at a bounded rate, and an ended connection gets no reset (X10)",
  (addresses) => {
    using namespace = new Namespace("keep-alives");
    const output = namespace.exec(
      process.execPath,
      join(import.meta.dirname, "keep-alives.script.ts"),
      "400",
      `${addresses}`,
    );
    expect(JSON.parse(output)).toEqual({
      pauses: [200, 400, 401, 401].map((probes) => ({ probes, ms: 100 })),
      answers: 400,
      resets: 0,
      tables: "table ip t\n",
    });
  },
);
