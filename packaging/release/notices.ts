/** The other projects' software in a package: its versions and its licences. */
import { join } from "node:path";
import { filesIn, manifest, read } from "./checkout.ts";

export interface Component {
  readonly name: string;
  readonly version: string;
  /** A package URL without the version. */
  readonly origin: string;
  readonly notice: string;
}

const licenceFile = /(?:^|\/)(?:licen[cs]e|copying|notice|copyrightnotice)(?:-\w+)?(?:\.md|\.txt)?$/i;

const koffi = (): string => read("node_modules/koffi/LICENSE.txt");
const leadingComment = (path: string): string => /^(?:\/\/.*\n)*/.exec(read(path))?.[0].replace(/^\/\/ ?/gm, "") ?? "";

/** The notices of npm packages that have no licence file. */
const otherNotices: Readonly<Record<string, (directory: string) => string>> = {
  "@koromix/koffi-linux-x64": koffi,
  "@koromix/koffi-linux-arm64": koffi,
  "@bufbuild/protobuf": (directory) =>
    ["index.js", "wire/varint.js"].map((path) => leadingComment(join(directory, "dist/esm", path))).join("\n"),
  "connection-parse": (directory) => {
    const { author } = JSON.parse(read(directory, "package.json"));
    return `The package names ${author} as its author, and the MIT licence:\n\n${/Permission is.*/s.exec(koffi())?.[0]}`;
  },
};

/** The notice includes those of the libraries whose source is in the package. */
export function npmComponent(directory: string): Component {
  const { name, version }: Record<"name" | "version", string> = JSON.parse(read(directory, "package.json"));
  const files = filesIn(directory).filter((path) => licenceFile.test(path) && !path.includes("node_modules/"));
  const notice =
    files.map((path) => `[${path}]\n${read(directory, path)}`).join("\n") || otherNotices[name]?.(directory);
  if (!notice?.trim()) throw new Error(`${name} has no licence file: add its notice to packaging/release/notices.ts`);
  return { name, version, origin: `pkg:npm/${name.replace("@", "%40")}`, notice };
}

/** nats-server, Go and the libraries that are linked in, from the files of `bin/get-nats-server --for-package`. */
export function natsComponents(prefix: string): Component[] {
  const lines = read(prefix, "share/doc/components").trim().split("\n");
  return lines.map((line) => {
    const [name = "", version = ""] = line.split(" ");
    return { name, version, origin: `pkg:deb/debian/${name}`, notice: read(prefix, "share/doc", name, "copyright") };
  });
}

export function notices(components: readonly Component[]): string {
  const own = { name: "baton", version: manifest.version, notice: read("LICENSE") };
  const rule = "=".repeat(79);
  return [own, ...components]
    .map(({ name, version, notice }) => `${rule}\n${name} ${version}\n${rule}\n${notice}\n`)
    .join("\n");
}

type Entry = Readonly<Record<"type" | "name" | "version" | "purl", string>> & { readonly cpe?: string };

/** Advisories name these programs as their makers do, not as the packages that baton takes them from. */
const programs = [
  { from: /^node-linux-/, name: "node", purl: "pkg:generic/node@", product: "nodejs:node.js" },
  {
    from: /^nats-server$/,
    name: "github.com/nats-io/nats-server/v2",
    purl: "pkg:golang/github.com/nats-io/nats-server/v2@v",
    product: "linuxfoundation:nats-server",
  },
] as const;

function entriesOf({ name, version, origin }: Component): Entry[] {
  const packaged = { type: "library", name, version, purl: `${origin}@${encodeURIComponent(version)}` };
  const program = programs.find(({ from }) => from.test(name));
  if (program === undefined) return [packaged];
  const upstream = version.replace(/^\d+:|[-+~].*/g, "");
  const cpe = `cpe:2.3:a:${program.product}:${upstream}:*:*:*:*:*:*:*`;
  return [packaged, { type: "application", name: program.name, version: upstream, purl: program.purl + upstream, cpe }];
}

/** In the format CycloneDX, which scanners for vulnerabilities read. */
export function componentList(components: readonly Component[]): string {
  const entries = components.flatMap(entriesOf).map((entry) => [entry.purl, entry] as const);
  const metadata = { component: { type: "application", name: "baton", version: manifest.version } };
  const list = { bomFormat: "CycloneDX", specVersion: "1.5", metadata, components: [...new Map(entries).values()] };
  return `${JSON.stringify(list, undefined, 2)}\n`;
}
