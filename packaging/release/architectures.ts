/** The processors for which baton is packaged, with their names in Debian, npm and RPM. */

export interface Architecture {
  readonly name: string;
  readonly npm: string;
  readonly rpm: string;
}

export const architectures: readonly Architecture[] = [
  { name: "amd64", npm: "x64", rpm: "x86_64" },
  { name: "arm64", npm: "arm64", rpm: "aarch64" },
];

export function ownArchitecture(): Architecture {
  const own = architectures.find(({ npm }) => npm === process.arch);
  if (own === undefined) throw new Error(`baton has no package for ${process.arch}`);
  return own;
}
