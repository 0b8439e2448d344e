/** Judges each case with the library given, Node's or the browser's. Runs in both. */
export async function runCases({ judgeEvidence, recordedSources }, cases) {
  const results = [];
  for (const { name, evidence, collateral, roots, at, accept, expected } of cases) {
    const options = { at: new Date(at * 1000), roots: roots.map(bytes), accept, expected };
    const sources = collateral === null ? {} : { sources: recordedSources(collateral) };
    const verdict = await judgeEvidence(bytes(evidence), { ...options, ...sources }).catch((error) => ({ error }));
    results.push({ name, verdict: JSON.parse(JSON.stringify(verdict, readable)) });
  }
  return results;
}

const bytes = (base64) => Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));

const readable = (_key, value) =>
  value instanceof Error ? { name: value.name, code: value.code, message: value.message } : value;
