import { expect, it } from "vitest";
import { parseLogin } from "../../../src/host/connections/own-logins.ts";

it.each([
  ["10.0.2.50 40000 10.0.1.100 22", "10.0.1.100"],
  ["::ffff:10.0.2.50 40000 ::ffff:10.0.1.100 22", "10.0.1.100"],
  ["2001:db8::5 40000 2001:DB8:0:0::100 22", "2001:db8::100"],
  ["fe80::5%eth0 40000 fe80::1%eth0 22", undefined],
  ["UNKNOWN 65535 UNKNOWN 65535", undefined],
  ["", undefined],
])("the login %j is at the address %s", (text, local) => {
  expect(parseLogin(text)?.local).toBe(local);
});
