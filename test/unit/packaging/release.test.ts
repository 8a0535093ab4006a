/** The parts of `npm run package` that decide something. test/soak/packages/formats.test.ts installs the packages. */
import { describe, expect, it } from "vitest";
import { dependenciesOf } from "../../../packaging/release/libraries.ts";
import { allCommands, manualPages } from "../../../packaging/release/manual.ts";
import { componentList, npmComponent } from "../../../packaging/release/notices.ts";
import { repositoryRoot } from "../../check/files.ts";

const program = (symbolVersions: string[], libraries = ["libc.so.6"]) => ({
  path: "server",
  libraries,
  symbolVersions,
});

describe("a package", () => {
  it("depends on the newest glibc that one of its programs needs", () => {
    const programs = [program(["GLIBC_2.34", "GLIBC_2.4"]), program(["GLIBC_2.28"], ["libstdc++.so.6"])];
    expect(dependenciesOf(programs).slice(0, 2)).toMatchObject([{ versionMin: "2.34" }, { deb: "libstdc++6" }]);
  });

  it.each(["GLIBC_2.35", "GLIBC_ABI_DT_RELR", "GLIBCXX_3.4.30"])("is not built if a program needs %s", (name) => {
    expect(() => dependenciesOf([program([name])])).toThrow(`server needs ${name}, which RHEL 9 lacks`);
  });

  it("is not built if a program needs an unknown library", () => {
    expect(() => dependenciesOf([program([], ["libssl.so.3"])])).toThrow("server needs libssl.so.3");
  });

  it.each([
    ["classic-level", /LevelDB Authors.*snappy/s],
    ["@bufbuild/protobuf", /Buf Technologies.*Google Inc/s],
    ["connection-parse", /Permission is hereby granted/],
  ])("has the notices of %s", (name, notice) => {
    expect(npmComponent(`${repositoryRoot}/node_modules/${name}`).notice).toMatch(notice);
  });

  it("lists Node.js and nats-server under the names of their advisories", () => {
    const node = npmComponent(`${repositoryRoot}/node_modules/node-linux-${process.arch}`);
    const nats = { name: "nats-server", version: "2.15.1-1+b1", origin: "pkg:deb/debian/nats-server", notice: "" };
    expect(JSON.parse(componentList([node, nats])).components).toMatchObject([
      { name: node.name },
      { purl: `pkg:generic/node@${node.version}`, cpe: `cpe:2.3:a:nodejs:node.js:${node.version}:*:*:*:*:*:*:*` },
      { name: nats.name },
      { purl: "pkg:golang/github.com/nats-io/nats-server/v2@v2.15.1" },
    ]);
  });

  it("has a manual page for each command, with its options and examples", async () => {
    const pages = new Map(manualPages(await allCommands(), "1.0.0"));
    expect(pages.get("baton")).toContain("baton\\-floating(1)");
    expect(pages.get("baton-floating-add")).toMatch(
      /\.SH OPTIONS.*\\-\\-peer.*\.SH EXAMPLES\n\.TP\n\\fBbaton floating add/s,
    );
    for (const page of pages.values()) expect(page).not.toContain("Usage:");
  });
});
