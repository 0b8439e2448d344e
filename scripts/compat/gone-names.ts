// A name of the last release may go, or change its meaning, only if the changelog has its step.

/** A fact begins with what it is about. These words begin what it says of that. */
const CLAIM = /: | (?:exists$|accepts |defaults to |may be |requires |has label |derives |= )| <value>$/;
const VALUE = /^ (?:accepts "|may be |has label )([\w-]+)"?$/;

const wordsOf = (text: string): string[] => text.match(/[\w-]+/g) ?? [];
const subjectOf = (fact: string): string => fact.slice(0, CLAIM.exec(fact)?.index);

/** The words between backticks in the changelog's section for a version. */
export function namesInChangelog(changelog: string, version: string): ReadonlySet<string> {
  const section = changelog.split(/^## /m).find((one) => one.startsWith(`${version}\n`)) ?? '';
  const spans = section.replaceAll(/^\s*```.*$/gm, '').match(/`[^`]+`/g) ?? [];
  return new Set(spans.flatMap(wordsOf));
}

/**
 * The lost facts for which the changelog has no step, each after the name that it lacks. That name is the first word of
 * the fact's subject that today's facts do not have there. If the subject still exists, it is its lost value or its last word.
 */
export function withoutStep(lost: readonly string[], current: readonly string[], named: ReadonlySet<string>): string[] {
  const beginnings = new Set(
    current
      .map((fact) => wordsOf(subjectOf(fact)))
      .flatMap((words) => words.map((_, at) => words.slice(0, at + 1).join())),
  );
  return lost.flatMap((fact) => {
    const subject = subjectOf(fact);
    const words = wordsOf(subject);
    const gone = words.find((_, at) => !beginnings.has(words.slice(0, at + 1).join()));
    const name = gone ?? VALUE.exec(fact.slice(subject.length))?.[1] ?? words.at(-1) ?? '';
    return named.has(name) ? [] : [`${name}, in: ${fact}`];
  });
}
