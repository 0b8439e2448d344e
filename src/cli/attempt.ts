/** The result, or null after any error. It is for looking into folders that the user has not named, where anything may lie. */
export function attempt<T>(read: () => T): T | null {
  try {
    return read();
  } catch {
    return null;
  }
}
