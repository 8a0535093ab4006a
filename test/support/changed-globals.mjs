/** For `node -e`: imports the modules that its arguments name, and prints which globals and which of their members have changed. */
const iterators = Object.getPrototypeOf(Object.getPrototypeOf([].values()));

function snapshot() {
  const owners = new Map([
    ["globalThis", globalThis],
    ["iterators", iterators],
  ]);
  for (const name of Object.getOwnPropertyNames(globalThis).filter((one) => /^[A-Z]/.test(one)))
    owners.set(name, globalThis[name]).set(`${name}.prototype`, globalThis[name]?.prototype);
  const members = new Map();
  for (const [name, owner] of owners)
    for (const key of Reflect.ownKeys(Object(owner))) {
      const { get, value } = Object.getOwnPropertyDescriptor(owner, key);
      members.set(`${name}.${String(key)}`, get ?? value);
    }
  return members;
}

const before = snapshot();
for (const name of process.argv.slice(1)) await import(name);
const after = snapshot();
const names = [...new Set([...before.keys(), ...after.keys()])];
process.stdout.write(JSON.stringify(names.filter((name) => !Object.is(before.get(name), after.get(name)))));
