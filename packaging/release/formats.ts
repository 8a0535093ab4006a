/** The formats of packages. All run the scripts of packaging/scripts, with the arguments that dpkg gives them. */
import { dirname, join } from "node:path";
import type { Architecture } from "./architectures.ts";
import { filesIn, manifest, read, run, write } from "./checkout.ts";
import { documents, home, type Places } from "./files.ts";
import type { Dependency } from "./libraries.ts";

interface Job {
  /** The files as they are installed. */
  readonly root: string;
  /** The parent of `root`. It has nothing else. */
  readonly stage: string;
  readonly file: string;
  readonly architecture: Architecture;
  readonly dependencies: readonly Dependency[];
  readonly isQuick: boolean;
}

export interface Format {
  readonly places: Places;
  fileName(architecture: Architecture): string;
  write(job: Job): void;
}

const { version } = manifest;
const details = "It works beside keepalived, Pacemaker or a BGP daemon, or moves addresses itself.";
const scriptNames = ["postinst", "prerm", "postrm"] as const;
const script = (name: string): string => read("packaging/scripts", name);
const zstdLevel = (isQuick: boolean): number => (isQuick ? 1 : 9);
const outsideHome = (root: string): string[] => filesIn(root).filter((path) => !path.startsWith(`${home}/`));

const deb: Format = {
  places: { units: "lib/systemd/system", zshFunctions: "usr/share/zsh/vendor-completions" },
  fileName: ({ name }) => `baton_${version}_${name}.deb`,
  write({ root, file, architecture, dependencies, isQuick }) {
    const needed = dependencies.map(({ deb, versionMin }) => (versionMin ? `${deb} (>= ${versionMin})` : deb));
    // apt does not remove a suggested package by itself. On a host of version 0.2.0, its service may have the store.
    const control = `Package: baton
Version: ${version}
Architecture: ${architecture.name}
Maintainer: The baton project <baton@localhost>
Section: net
Priority: optional
Installed-Size: ${Number.parseInt(run("du", ["-sk", root]), 10)}
Depends: ${needed.join(", ")}
Suggests: nats-server
Description: ${manifest.description}
 ${details}
`;
    write(join(root, "DEBIAN/control"), control);
    for (const name of scriptNames) write(join(root, "DEBIAN", name), script(name), 0o755);
    // dpkg reads zstd in every release of Debian and Ubuntu that has glibc 2.34.
    run("dpkg-deb", ["--root-owner-group", "-Zzstd", `-z${zstdLevel(isQuick)}`, "--build", root, file]);
  },
};

const rpm: Format = {
  places: { units: "usr/lib/systemd/system", zshFunctions: "usr/share/zsh/site-functions" },
  fileName: (architecture) => `baton-${version}-1.${architecture.rpm}.rpm`,
  write(job) {
    const { root, stage, file, architecture, isQuick } = job;
    const macros = [
      ...[`_topdir ${stage}`, `_dbpath ${stage}/database`, `_rpmdir ${dirname(file)}`, "_buildhost localhost"],
      `_rpmfilename ${rpm.fileName(architecture)}`,
      `_binary_payload w${zstdLevel(isQuick)}.zstdio`,
      "_binary_filedigest_algorithm 8",
      // rpmbuild must neither strip the programs nor add links that another package of Node.js may have too.
      ...["__os_install_post %{nil}", "debug_package %{nil}", "_build_id_links none"],
    ];
    write(join(stage, "baton.spec"), rpmSpec(job));
    const options = [...macros, `files_root ${root}`].flatMap((macro) => ["--define", macro]);
    run("rpmbuild", ["-bb", "--quiet", "--target", `${architecture.rpm}-linux`, ...options, "baton.spec"], stage);
  },
};

/** rpm gives a script the number of baton's packages that remain installed. */
function rpmSpec({ root, dependencies }: Job): string {
  const needed = dependencies.map(({ rpm, versionMin }) => (versionMin ? `${rpm} >= ${versionMin}` : rpm));
  const embedded = (name: string): string => script(name).replaceAll("%", "%%");
  const ifRemoved = '[ "$1" -eq 0 ] || exit 0\nset -- remove';
  const files = outsideHome(root).map((path) => `${path.endsWith("/copyright") ? "%license " : ""}/${path}`);
  return `Name: baton
Version: ${version}
Release: 1
Summary: ${manifest.description}
License: ${manifest.license}
AutoReqProv: no
Requires: ${needed.join(", ")}
%description
${details}
%install
mkdir -p "%{buildroot}"
cp -al "%{files_root}/." "%{buildroot}"
%post
if [ "$1" -eq 1 ]; then set -- configure; else set -- configure earlier; fi
${embedded("postinst")}
%preun
${ifRemoved}
${embedded("prerm")}
%postun
${ifRemoved}
${embedded("postrm")}
%posttrans
# rpm removes the earlier version's files only after postinst.
if [ -d /run/systemd/system ]; then systemctl daemon-reload; fi
%files
%defattr(-,root,root,-)
%dir /etc/baton
%dir /${documents}
/${home}
${files.join("\n")}
`;
}

const tar: Format = {
  places: { units: "usr/lib/systemd/system", zshFunctions: "usr/local/share/zsh/site-functions" },
  fileName: ({ name }) => `baton-${version}-linux-${name}.tar.gz`,
  write({ root, stage, file, isQuick }) {
    write(join(root, home, "installed/files"), `${outsideHome(root).join("\n")}\n`);
    for (const name of scriptNames) write(join(root, home, "installed", name), script(name), 0o755);
    write(join(root, home, "uninstall"), script("uninstall"), 0o755);
    write(join(stage, "install"), script("install"), 0o755);
    const options = ["--owner=0", "--group=0", "--sort=name", `--transform=s,^,baton-${version}/,S`];
    run("tar", [...options, "-I", isQuick ? "gzip -1" : "gzip", "-cf", file, "install", "files"], stage);
  },
};

export const formats: Readonly<Record<"deb" | "rpm" | "tar", Format>> = { deb, rpm, tar };
