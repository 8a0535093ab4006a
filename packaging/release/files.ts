/** The files that baton installs. Every format has these. */
import { cpSync, mkdirSync, renameSync, rmSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import type { Architecture } from "./architectures.ts";
import { announce, checkout, filesIn, manifest, read, run, write } from "./checkout.ts";
import { allCommands, manualPages } from "./manual.ts";
import { componentList, natsComponents, notices, npmComponent } from "./notices.ts";
import { copyNpmPackages, removeUnusedFiles } from "./npm-packages.ts";

/** The directories in which distributions differ. */
export interface Places {
  readonly units: string;
  readonly zshFunctions: string;
}

export const home = "usr/lib/baton";
export const documents = "usr/share/doc/baton";

const fromCheckout = [
  ...["bin/baton", "bin/get-nats-server", "bin/start-nats-server", "dist", "proto", "schemas", "package.json"],
  ...[
    "docs",
    "examples",
    "README.md",
    "ARCHITECTURE.md",
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "PROTOCOL.md",
    "SECURITY.md",
    "SPEC.md",
    "test/README.md",
  ],
  "packaging/monitoring",
];
const onlyForImage = ["dist/package-lock.json"];
const systemd = "packaging/systemd";
/** The console's page contains these. */
const bundledPackages = ["preact", "uplot"];

const isUsedByUnit = (path: string): boolean => /\.(?:nft|sh)$/.test(path);
const completion = (shell: string): string => run("bin/baton", ["completion", shell]);

export async function writeCommonFiles(root: string, architecture: Architecture): Promise<void> {
  const lib = join(root, home);
  const used = filesIn(join(checkout, systemd)).filter(isUsedByUnit);
  for (const path of [...fromCheckout, ...used.map((name) => join(systemd, name))])
    cpSync(join(checkout, path), join(lib, path), { recursive: true });
  for (const path of onlyForImage) rmSync(join(lib, path), { recursive: true, force: true });
  for (const path of ["usr/bin", "etc/baton", `${home}/node`]) mkdirSync(join(root, path), { recursive: true });
  symlinkSync("../lib/baton/bin/baton", join(root, "usr/bin/baton"));

  announce(`getting nats-server for ${architecture.name}`);
  run("sh", ["bin/get-nats-server", "--for-package", architecture.name, join(lib, "nats")]);
  announce("copying Node.js and the npm packages");
  const bundled = bundledPackages.map((name) => join(checkout, "node_modules", name));
  const components = [
    ...natsComponents(join(lib, "nats")),
    ...[...copyNpmPackages(lib, architecture), ...bundled].map(npmComponent),
  ];
  removeUnusedFiles(lib, architecture);
  const node = join(lib, `node_modules/node-linux-${architecture.npm}`);
  for (const name of ["bin", "LICENSE"]) renameSync(join(node, name), join(lib, "node", name));
  rmSync(node, { recursive: true });

  announce("writing licences, manual pages and completions");
  write(join(root, documents, "copyright"), notices(components));
  write(join(root, documents, "components.json"), componentList(components));
  write(join(root, documents, "changelog.gz"), gzipSync(read("CHANGELOG.md")));
  for (const [name, page] of manualPages(await allCommands(), manifest.version))
    write(join(root, `usr/share/man/man1/${name}.1.gz`), gzipSync(page));
  write(join(root, "usr/share/bash-completion/completions/baton"), completion("bash"));
  write(join(root, "usr/share/fish/vendor_completions.d/baton.fish"), completion("fish"));
  write(join(root, "etc/needrestart/conf.d/baton.conf"), read("packaging/needrestart.conf"));
  run("chmod", ["-R", "u+w,go-w,a+rX", root]);
}

export function writePlacedFiles(root: string, { units, zshFunctions }: Places): void {
  for (const name of filesIn(join(checkout, systemd)).filter((path) => !isUsedByUnit(path)))
    write(join(root, units, name), read(systemd, name).replaceAll("/opt/baton", `/${home}`));
  write(join(root, zshFunctions, "_baton"), completion("zsh"));
}
