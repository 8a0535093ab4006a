/** The binomial distribution, by which the judge of clients tells a change from chance. */

/** Larger samples are scaled down to this size. It still tells any change that matters. */
const drawsMax = 400;

/** The chance of at most `hits` in `draws`, if each draw hits with the chance `share`. */
export function chanceOfAtMost(hits: number, draws: number, share: number): number {
  if (hits >= draws || share <= 0) return 1;
  if (share >= 1) return 0;
  if (draws > drawsMax) return chanceOfAtMost(Math.ceil((hits * drawsMax) / draws), drawsMax, share);
  let sum = 0;
  let logChance = draws * Math.log(1 - share);
  for (let count = 0; count <= hits; count++) {
    sum += Math.exp(logChance);
    logChance += Math.log(((draws - count) / (count + 1)) * (share / (1 - share)));
  }
  return sum;
}

export function chanceOfAtLeast(hits: number, draws: number, share: number): number {
  return chanceOfAtMost(draws - hits, draws, 1 - share);
}
