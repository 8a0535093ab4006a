import { readdirSync } from "node:fs";
import { join } from "node:path";
import { expect, it } from "vitest";
import { repositoryRoot } from "../../check/files.ts";
import { Namespace } from "./namespace.ts";

const golden = join(repositoryRoot, "test/unit/host/dataplane/golden");
/** A table with an owner goes when nft exits. */
const rulesets = readdirSync(golden).filter((name) => name.endsWith(".nft") && !/guard|gatewayFastPath/.test(name));

it.each(rulesets)("nft loads its own listing of %s", (name) => {
  using namespace = new Namespace("saved");
  namespace.ip("link add eth0 type veth peer name eth1");
  const script =
    'nft -f "$0" && nft "table inet later { chain status { }; }" && saved=$(nft list ruleset) && nft flush ruleset && echo "$saved" | nft -f - && nft list tables';
  expect(namespace.exec("sh", "-c", script, join(golden, name))).toContain("baton");
});
