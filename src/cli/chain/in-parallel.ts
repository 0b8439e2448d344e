/** Reads that run together. A provider that reports a rate limit gets them one at a time (see `HostQueue`). */
const AT_ONCE = 50;

/** Like `map`, with a bound on the work in progress. After a failure it begins no other item. */
export async function inParallel<Item, Result>(
  items: Iterable<Item>,
  work: (item: Item) => Promise<Result>,
): Promise<Result[]> {
  const results: Result[] = [];
  // The workers share one generator, which the first failure closes.
  const queue = (function* () {
    yield* [...items].entries();
  })();
  const worker = async (): Promise<void> => {
    for (const [index, item] of queue) results[index] = await work(item);
  };
  await Promise.all(Array.from({ length: AT_ONCE }, worker));
  return results;
}
