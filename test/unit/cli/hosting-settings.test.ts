import { chmodSync, lstatSync, readFileSync, statSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { parseDocument } from "yaml";
import { configuredName, hostFiles } from "../../../services/cli/setup/host-files.ts";
import { inheritHosting, setAgentHosting } from "../../../services/cli/setup/hosting.ts";
import { hostSettings } from "../../../src/runtime/host-settings.ts";
import { temporaryDirectory } from "../../support/tracker.ts";

const agent = '# Zürich\nname: vm-a\ncoordinators: ["[fd00::1]:7400"]\nprivateAddresses: ["fd00::2"]\n';
const section = { listen: ["[fd00::2]:7411"], gossip: { listen: "[fd00::2]:7422", seeds: ["[fd00::1]:7420"] } };

test.each([
  ["", true, section],
  ["hosting: false", true, section],
  ["hosting: closed", true, true],
  ["hosting: true", false, false],
  ["hosting: { dataDirectory: /d }", false, { dataDirectory: "/d", enabled: false }],
  ["hosting: { dataDirectory: /d, enabled: false }", true, { dataDirectory: "/d", enabled: true }],
])("an agent with %j gets hosting set to %s", (setting, isOn, expected) => {
  const document = parseDocument(`${agent}${setting}`);
  setAgentHosting(document, isOn);
  expect(document.toJS().hosting).toEqual(expected);
});

test.each([
  ["UTF-8", Buffer.from(agent)],
  ["UTF-16", Buffer.from(`\ufeff${agent}`, "utf16le")],
  ["CR", Buffer.from(agent.replaceAll("\n", "\r"))],
])("commands read a file with %s, and keep its comments, its mode and a link to it", async (_form, bytes) => {
  await using directory = await temporaryDirectory();
  const files = hostFiles(directory.path);
  const target = join(directory.path, "managed.yaml");
  const link = join(directory.path, "agent.yaml");
  writeFileSync(target, bytes);
  chmodSync(target, 0o640);
  symlinkSync(target, link);
  expect(configuredName(files, "agent")).toBe("vm-a");
  expect(hostSettings(directory.path).agent?.name).toBe("vm-a");
  inheritHosting(files, "agent");
  expect(readFileSync(target, "utf8")).toMatch(/^# Zürich\n.*hosting:/s);
  expect(statSync(target).mode & 0o777).toBe(0o640);
  expect(lstatSync(link).isSymbolicLink()).toBe(true);
});

test("the check that precedes a join names the line of a file that is not YAML", async () => {
  await using directory = await temporaryDirectory();
  writeFileSync(join(directory.path, "agent.yaml"), `${agent}name: vm-b\n`);
  expect(() => configuredName(hostFiles(directory.path), "agent")).toThrow(/agent.yaml can't be read: line 5/);
});
