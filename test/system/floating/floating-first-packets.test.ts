/** test/soak/floating/first-packets.test.ts has IPv6 and containers. */
import { it } from "vitest";
import { expectFirstPackets } from "./first-packets.ts";

it(
  "an idle connection may begin with any packet behind the new holder's stateful firewall (X10)",
  { timeout: 180_000 },
  () => expectFirstPackets(4, "host"),
);
