/**
 * Waits for all promises, but for no more than `graceMs` once `needed` of them are fulfilled.
 * @returns null in the place of each one that is late
 */
export function settledSoon<T>(
  promises: readonly Promise<T>[],
  needed: number,
  graceMs: number,
): Promise<readonly (PromiseSettledResult<T> | null)[]> {
  const results: (PromiseSettledResult<T> | null)[] = promises.map(() => null);
  let timer: NodeJS.Timeout | undefined;
  return new Promise((resolve) => {
    const end = (): void => {
      clearTimeout(timer);
      resolve([...results]);
    };
    const follow = async (index: number, promise: Promise<T>): Promise<void> => {
      [results[index]] = await Promise.allSettled([promise]);
      if (!results.includes(null)) end();
      else if (results.filter((one) => one?.status === 'fulfilled').length >= needed)
        timer ??= setTimeout(end, graceMs);
    };
    for (const [index, promise] of promises.entries()) void follow(index, promise);
  });
}
