/** A mutex: each task starts when the previous one has settled. */
export function oneAtATime(): <T>(task: () => Promise<T>) => Promise<T> {
  let previous: Promise<unknown> = Promise.resolve();
  return (task) => {
    const result = previous.then(task);
    // Without the result, which would stay in memory until the next task.
    previous = result.then(
      () => undefined,
      () => undefined,
    );
    return result;
  };
}
