/** The servers with one writer. A client that stays at the old primary of such a pair loses its writes. */

export interface DatabaseKind {
  readonly name: string;
  /** As in /proc/PID/comm. */
  readonly programs: readonly string[];
  readonly defaultPort: number;
  /** With such a command line the program stores no data. */
  readonly unless?: RegExp;
}

const sentinel = /(?:^| )(?:--sentinel|\[sentinel\])(?: |$)/;

const kinds: readonly DatabaseKind[] = [
  { name: "PostgreSQL", programs: ["postgres", "postmaster"], defaultPort: 5432 },
  { name: "MySQL", programs: ["mysqld"], defaultPort: 3306 },
  { name: "MariaDB", programs: ["mariadbd"], defaultPort: 3306 },
  { name: "Redis", programs: ["redis-server"], defaultPort: 6379, unless: sentinel },
  { name: "Valkey", programs: ["valkey-server"], defaultPort: 6379, unless: sentinel },
  { name: "MongoDB", programs: ["mongod"], defaultPort: 27_017 },
];

export function kindOf(program: string, commandLine: () => string): DatabaseKind | undefined {
  return kinds.find(({ programs, unless }) => programs.includes(program) && !unless?.test(commandLine()));
}

/** Chooses among ports that may belong to the server or to another program. In doubt it chooses all. */
export function likelyPorts(kind: DatabaseKind, commandLine: string, ports: readonly number[]): readonly number[] {
  const words = commandLine.split(/[ :=]/);
  const named = ports.filter((port) => words.includes(String(port)));
  if (named.length > 0) return named;
  return ports.includes(kind.defaultPort) ? [kind.defaultPort] : ports;
}
