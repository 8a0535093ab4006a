/** Numbers peers or uplinks from 1. Each keeps the number that it has in the kernel, also over a restart of the agent. Pure. */
export function keepNumbers<T>(
  byLinkAddress: ReadonlyMap<string, T>,
  numberMax: number,
  linkAddressAt: (number: number) => string | undefined,
): Map<T, number> {
  const numbers = new Map<T, number>();
  const free: number[] = [];
  for (let number = numberMax; number > 0; number--) {
    const item = byLinkAddress.get(linkAddressAt(number) ?? "");
    if (item === undefined) free.push(number);
    else numbers.set(item, number);
  }
  for (const item of byLinkAddress.values()) {
    const number = numbers.get(item) ?? free.pop();
    if (number !== undefined) numbers.set(item, number);
  }
  return numbers;
}
