import { expect, it } from "vitest";
import { catalogue } from "../../../services/cli/catalogue.ts";
import { passagesOf } from "../../../services/console/model/advice.ts";

it.each([
  ["baton backup FILE  until then", "[baton backup FILE] until then"],
  [
    "baton instances  and  baton gateways  list all troubles",
    "[baton instances] and [baton gateways] list all troubles",
  ],
  ["If it is gone:  baton nodes revoke first.", "If it is gone: [baton nodes revoke first]."],
  ["with baton gateways rm or baton instances rm only if", "with [baton gateways rm] or [baton instances rm] only if"],
  ['run "baton remaps list" to see all', "run [baton remaps list] to see all"],
  ["ended: `baton status` says why", "ended: [baton status] says why"],
  [
    "first: baton remap 2001:db8:: --port tcp/1,tcp/2 --to a.b.",
    "first: [baton remap 2001:db8:: --port tcp/1,tcp/2 --to a.b].",
  ],
  ["run baton addresses take there", "run [baton addresses take] there"],
  [
    "run  baton floating  there; it needs  ct state untracked accept",
    "run [baton floating] there; it needs [ct state untracked accept]",
  ],
  ["baton has no rules, so start baton's agent", "baton has no rules, so start baton's agent"],
  ["baton restores nothing", "baton restores nothing"],
])("finds the commands in: %s", (message, marked) => {
  const passages = passagesOf(message, Object.keys(catalogue));
  expect(passages.map(({ text, isCommand }) => (isCommand ? `[${text}]` : text)).join("")).toBe(marked);
});
