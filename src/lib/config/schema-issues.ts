import type { z } from 'zod';

type Issue = z.core.$ZodIssue;

/** One text for each mistake that a schema found, after the dotted key that has it. */
export function describeIssues(issues: readonly Issue[], parent: readonly PropertyKey[] = []): string[] {
  return issues.flatMap((issue) => {
    const path = [...parent, ...issue.path];
    const meant = isBareUnion(issue) ? issue.errors.find((branch) => !branch.every(isOtherShape)) : undefined;
    if (meant !== undefined) return describeIssues(meant, path);
    return [path.length === 0 ? issue.message : `${path.map(String).join('.')}: ${messageOf(issue)}`];
  });
}

function messageOf(issue: Issue): string {
  if (isBareUnion(issue)) return `must be ${issue.errors.flat().flatMap(expectedBy).join(' or ')}`;
  if (issue.code === 'invalid_value') return `must be one of ${issue.values.join(', ')}`;
  if (
    issue.code === 'unrecognized_keys' &&
    issue.keys.some((key) => ['core', 'default', 'rpc', 'listeners'].includes(key))
  )
    return `${issue.message} (in TOML a key belongs to the last [table] above it)`;
  return issue.message;
}

/** Without a message of its own, a union says only "Invalid input". */
function isBareUnion(issue: Issue): issue is Issue & { readonly errors: Issue[][]; readonly message: 'Invalid input' } {
  return issue.code === 'invalid_union' && issue.message === 'Invalid input';
}

function isOtherShape(issue: Issue): boolean {
  return issue.path.length === 0 && expectedBy(issue).length > 0;
}

function expectedBy(issue: Issue): string[] {
  if (issue.code === 'invalid_type') return [issue.expected === 'array' ? 'a list' : `a ${issue.expected}`];
  return issue.code === 'invalid_value' ? issue.values.map((value) => JSON.stringify(value)) : [];
}
