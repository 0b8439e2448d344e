// Helpers for all probes. They run in browsers too.

export const hex = (bytes) => Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join('');

export function same(what, found, wanted) {
  if (found !== wanted) throw new Error(`${what} is ${found}, and not ${wanted}`);
}

/** `attempt` must throw an error whose code and message, as "CODE: message", match the pattern. */
export async function fails(what, attempt, pattern) {
  try {
    await attempt();
  } catch (error) {
    if (pattern.test(`${error.code}: ${error.message}`)) return;
    throw new Error(`${what} fails with another error than ${pattern}`, { cause: error });
  }
  throw new Error(`${what} is accepted`);
}

/** Resolves to "ok", or to what the probe has thrown. */
export function outcome(probe, given) {
  const describe = (error) =>
    `${error.code}: ${error.message}\n${error.stack}\n${error.cause ? describe(error.cause) : ''}`;
  return probe(given).then(() => 'ok', describe);
}
